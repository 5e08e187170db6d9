package newcluster

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/kv"
)

// Target describes the only member of a new cluster.
type Target struct {
	DataDir, Name string
	// PeerAddress is the host:port at which new members reach it.
	PeerAddress string
	// Cluster is the ID of the new cluster; 0 draws a random one.
	Cluster raft.ClusterID
	// Closed leaves the cluster closed to clients. The operator opens it.
	Closed bool
}

// smallStore returns the options of a store that serves no clients, and must fit into any member's memory.
func smallStore() kv.Options { return kv.Options{CacheSlots: 1 << 16, BlockCacheBytes: 16 << 20} }

// UndoUnused undoes a finished import of the target's cluster, so that it can be repeated with other data. It does nothing to another
// directory, or to a member that has ever added an entry to its log.
func UndoUnused(t Target) error {
	dir, err := datadir.OpenStopped(vfs.OS(), t.DataDir)
	if err != nil {
		return nil // Import accepts the directory, or reports why not
	}
	defer dir.Close()
	if dir.Identity().Cluster != t.Cluster {
		return nil
	}
	log, found, err := wal.Open(vfs.OS(), dir.Log(), wal.Options{})
	if err == nil {
		err = log.Close()
	}
	if err != nil || found.LogStart.Position.Index != 1 || len(found.Entries) > 0 {
		return err
	}
	return dir.UndoImport()
}

// Importer fills the store of a new member. Call Load, then any of the Loader's methods, and Finish last.
type Importer struct {
	*kv.Loader // nil before Load
	Store      *kv.Store
	// Member is the ID of the new member. It is the same in every attempt on one data directory.
	Member raft.MemberID
	// Scratch is a directory on the same volume for temporary files. Import deletes it.
	Scratch string

	target           Target
	start            raft.LogStart
	untilMeasurement int // bytes
	finished         bool
}

// Import creates the only member of a new cluster in a data directory without data. fill writes its state. After an error or a
// crash no member starts on the directory, and Import can be repeated. The error matches datadir.ErrImported if an earlier call for
// the same cluster has succeeded.
func Import(t Target, fill func(*Importer) error) (datadir.Identity, error) {
	if err := checkPeerAddress(t.PeerAddress); err != nil {
		return datadir.Identity{}, err
	}
	t.Cluster = cmp.Or(t.Cluster, raft.ClusterID(datadir.RandomID()))
	dir, err := datadir.BeginImport(vfs.OS(), t.DataDir, t.Name, t.Cluster)
	if err != nil {
		return datadir.Identity{}, err
	}
	// The state takes the place of the first entry. The log begins after it, so that new members receive it as a snapshot.
	self := raft.Member{ID: dir.Identity().Member, Name: t.Name, PeerAddress: t.PeerAddress, Suffrage: raft.SuffrageVoter}
	start := raft.LogStart{Position: raft.Position{Index: 1, Term: 1}, Config: 1, Membership: raft.Membership{Members: []raft.Member{self}}}
	if err = createLog(dir, start); err == nil {
		err = fillStore(dir, &Importer{Member: self.ID, Scratch: dir.Scratch(), target: t, start: start}, fill)
	}
	if err == nil {
		err = dir.FinishImport(t.Cluster)
	} else {
		err = errors.Join(err, dir.AbortImport())
	}
	return dir.Identity(), errors.Join(err, dir.Close())
}

func fillStore(dir *datadir.Dir, in *Importer, fill func(*Importer) error) (err error) {
	if in.Store, err = kv.Open(dir.Store(), smallStore()); err != nil {
		return err
	}
	if err = fill(in); err == nil && !in.finished {
		err = errors.New("the import has ended without Finish")
	}
	if in.Loader != nil {
		in.Loader.Close()
	}
	return errors.Join(err, in.Store.Close())
}

// Load is kv.Store.Load. Like Replay, it fails with ENOSPC before the volume is full.
func (in *Importer) Load(c kv.Contents) (err error) {
	versions := c.Versions
	c.Versions = func(yield func(kv.KeyValue, error) bool) {
		for v, err := range versions {
			if !yield(v, cmp.Or(err, in.checkSpace(v))) {
				return
			}
		}
	}
	in.Loader, err = in.Store.Load(c, appliedAt(in.start))
	return err
}

// Replay is kv.Loader.Replay.
func (in *Importer) Replay(event kv.KeyValue) error {
	if err := in.checkSpace(event); err != nil {
		return err
	}
	return in.Loader.Replay(event)
}

// Finish is kv.Loader.Finish. The Target decides whether the store is open to clients.
func (in *Importer) Finish(c kv.Completion) error {
	c.Open = !in.target.Closed
	err := in.Loader.Finish(c)
	in.finished = err == nil
	return err
}

// maxReserve is the free space, in bytes, below which an import stops: room for the batch, the memtables and a compaction. Pebble
// would wait forever on a full disk.
const maxReserve = 192 << 20

// checkSpace measures the free space after every MiB of versions.
func (in *Importer) checkSpace(v kv.KeyValue) error {
	if in.untilMeasurement -= len(v.Key) + len(v.Value); in.untilMeasurement > 0 {
		return nil
	}
	in.untilMeasurement = 1 << 20
	return in.Require(0)
}

// Require returns an error that matches ENOSPC unless the volume has room for that many bytes, and a reserve.
func (in *Importer) Require(bytes int64) error {
	free, size, err := vfs.OS().Free(in.target.DataDir)
	if need := bytes + min(maxReserve, size/2); err == nil && free < need {
		err = fmt.Errorf("the volume of %s has %d MiB free, and the import needs at least %d MiB more: use a larger volume: %w", in.target.DataDir, free>>20, (need-free)>>20+1, syscall.ENOSPC)
	}
	return err
}

// appliedAt returns the position of a store that holds everything before the start of a log.
func appliedAt(start raft.LogStart) kv.Applied {
	return kv.Applied{
		Index: uint64(start.Position.Index), Term: uint64(start.Position.Term),
		ConfigIndex: uint64(start.Config), Membership: start.Membership.AppendTo(nil),
	}
}

func createLog(dir *datadir.Dir, start raft.LogStart) error {
	_, volume, err := vfs.OS().Free(filepath.Dir(dir.Log()))
	if err != nil {
		return err
	}
	log, _, err := wal.Open(vfs.OS(), dir.Log(), wal.Options{Create: true, SegmentBytes: storage.SegmentBytes(volume)})
	if err != nil {
		return err
	}
	return errors.Join(restartLog(log, start), log.Close())
}

// restartLog empties the log of a cluster's only member, which has voted for itself.
func restartLog(log *wal.Log, start raft.LogStart) error {
	hard := raft.HardState{Term: start.Position.Term, Vote: start.Membership.Members[0].ID, Commit: start.Position.Index}
	return log.Append([]raft.Batch{{Seq: 1, LogStart: &start, Hard: &hard}})
}
