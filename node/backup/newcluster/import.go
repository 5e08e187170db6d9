package newcluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// Target describes the only member of a new cluster.
type Target struct {
	DataDir, Name string
	// PeerAddress is the host:port at which new members reach this member.
	PeerAddress string
	// Cluster is the ID of the new cluster. 0 generates a random ID.
	Cluster raft.ClusterID
	// Closed leaves the cluster closed to clients until the operator, a conversion or a migration opens it.
	Closed bool
	// Converts allows etcd's files in the data directory, because they are the source of the import.
	Converts bool `json:",omitzero"`
	// Version is the highest cluster version that the new cluster may get. 0 means this release's version.
	Version version.Version `json:",omitzero"` // a migration passes Target to its guard process as JSON
	// Bounds are the member's free-space thresholds, which the import also observes.
	Bounds storage.Bounds `json:",omitzero"`
}

// smallStore returns the options for a store that serves no clients, and must fit in any member's memory. Up to four
// memtables exist at a time, so together they take at most a tenth of the memory limit.
func smallStore() kv.Options {
	const minMemTableBytes, maxMemTableBytes = 1 << 20, 16 << 20
	memTableBytes := min(max(debug.SetMemoryLimit(-1)/40, minMemTableBytes), maxMemTableBytes)

	return kv.Options{CacheSlots: 1 << 16, MemTableBytes: uint64(memTableBytes), BlockCacheBytes: memTableBytes}
}

// UndoUnused reverts a finished import of t.Cluster, so that the import can be repeated with other data. It does
// nothing if the directory belongs to another cluster, or if the member has ever appended an entry to its log. It
// returns an error if the log cannot be read, or the directory cannot be changed.
func UndoUnused(t Target) error {
	if t.Cluster == 0 || datadir.PeekIdentity(vfs.OS(), t.DataDir).Cluster != t.Cluster {
		return nil
	}
	if _, err := datadir.Migrate(vfs.OS(), t.DataDir); err != nil {
		return err
	}

	dir, err := datadir.OpenStopped(vfs.OS(), t.DataDir)
	if err != nil {
		return nil // Import will accept the directory, or report the problem
	}
	defer dir.Close()
	if dir.Identity().Cluster != t.Cluster { // another process may have run before we got the lock
		return nil
	}

	log, found, err := wal.Open(vfs.OS(), dir.Log(), wal.Options{Salt: dir.LogSalt()})
	if err != nil {
		return err
	}
	if err := log.Close(); err != nil {
		return err
	}

	// An import leaves an empty log that starts after entry 1.
	used := found.LogStart.Position.Index != 1 || len(found.Entries) > 0
	if used {
		return nil
	}
	return dir.UndoImport()
}

// Importer fills a new member's store. Call Load first, then any of the Loader's methods, and Finish last. Each of
// these fails with a *SpaceError before the volume is full.
type Importer struct {
	*kv.Loader // nil before Load
	Store      *kv.Store
	// Member is the new member's ID. It is the same in every attempt on one data directory.
	Member raft.MemberID
	// Scratch is a directory on the same volume for temporary files. Import deletes it.
	Scratch string

	target   Target
	storeDir string
	start    raft.LogStart
	volume   *volume
	stuck    chan error // receives an error if the store has waited too long for disk space
	// used is set once Load has been called on the current store.
	used     bool
	finished bool
}

// Import creates the only member of a new cluster in an empty data directory, and calls fill to write its state. After
// an error or a crash, no member can start on the directory, and Import can be repeated.
//
// The error wraps datadir.ErrImported if an earlier call for the same cluster has succeeded. Import also fails if fill
// or the disk fails, if the peer address is invalid, or if the directory contains data or belongs to another user.
//
// If the store waits too long for disk space, Import returns a *SpaceError while fill is still blocked. The process
// must exit after that error, instead of importing into the same directory again.
func Import(t Target, fill func(*Importer) error) (datadir.Identity, error) {
	if err := checkPeerAddress(t.PeerAddress); err != nil {
		return datadir.Identity{}, err
	}
	// An import with Closed is run by the operator or by the member itself, so it already runs as the member's user.
	if !t.Closed {
		if err := checkOwner(t.DataDir); err != nil {
			return datadir.Identity{}, err
		}
	}
	if !t.Converts {
		if err := datadir.CheckNoEtcd(vfs.OS(), t.DataDir); err != nil {
			return datadir.Identity{}, err
		}
	}
	t.Cluster = cmp.Or(t.Cluster, raft.ClusterID(datadir.RandomID()))

	dir, err := datadir.BeginImport(vfs.OS(), t.DataDir, t.Name, t.Cluster)
	if err != nil {
		return datadir.Identity{}, err
	}
	err = importInto(dir, t, fill)
	return dir.Identity(), errors.Join(err, dir.Close())
}

// importInto writes the log and the store, and then finishes or aborts the import.
func importInto(dir *datadir.Dir, t Target, fill func(*Importer) error) error {
	self := raft.Member{
		ID:          dir.Identity().Member,
		Name:        t.Name,
		PeerAddress: t.PeerAddress,
		Suffrage:    raft.SuffrageVoter,
	}
	// The imported state counts as entry 1. The log starts after that entry, so that new members receive the state as a
	// snapshot.
	start := raft.LogStart{
		Position:   raft.Position{Index: 1, Term: 1},
		Config:     1,
		Membership: raft.Membership{Members: []raft.Member{self}},
	}
	if err := createLog(dir, start); err != nil {
		return errors.Join(err, dir.AbortImport())
	}

	in := &Importer{
		Member:   self.ID,
		Scratch:  dir.Scratch(),
		target:   t,
		storeDir: dir.Store(),
		start:    start,
		stuck:    make(chan error, 1),
	}

	filled := make(chan error, 1)
	go func() {
		err := errors.New("the import was interrupted") // if fill calls runtime.Goexit, as a failed test does
		defer func() { filled <- err }()
		err = in.fillStore(fill)
	}()

	select {
	case err := <-filled:
		if err != nil {
			return errors.Join(err, dir.AbortImport())
		}
		return dir.FinishImport(t.Cluster)

	case err := <-in.stuck:
		// Pebble cannot be interrupted or closed while it waits for space, so abandon it and its files, as if the
		// process had been killed. The next import deletes the files.
		return err
	}
}

// fillStore opens the store, runs fill, and closes the store.
func (in *Importer) fillStore(fill func(*Importer) error) error {
	if err := in.openStore(); err != nil {
		return err
	}

	err := fill(in)
	if err == nil && !in.finished {
		err = errors.New("the import has ended without Finish")
	}
	return errors.Join(err, in.closeStore())
}

func (in *Importer) openStore() (err error) {
	if in.volume, err = openVolume(in.target, in.storeDir, in.stuck); err != nil {
		return err
	}
	in.Store = in.volume.store
	return nil
}

// closeStore closes the store if it is open.
func (in *Importer) closeStore() error {
	if in.Loader != nil {
		in.Loader.Close()
		in.Loader = nil
	}
	if in.volume == nil {
		return nil
	}

	err := in.volume.close()
	in.volume = nil
	return err
}

// Load calls kv.Store.LoadWith. Calling it again starts over with a new Store, for example after the first source has
// turned out to be damaged.
func (in *Importer) Load(c kv.Contents) (err error) {
	if in.used {
		if err := in.replaceStore(); err != nil {
			return fmt.Errorf("discard the data that was loaded before: %w", err)
		}
	}

	in.used = true
	in.Loader, err = in.Store.LoadWith(c, appliedAt(in.start), in.volume.sorting(in.Scratch))
	return err
}

// replaceStore deletes the store, and opens an empty store. It deletes the old files first, so that the volume does not
// need room for both. A crash leaves an unfinished import, as at any other point.
func (in *Importer) replaceStore() error {
	if err := in.closeStore(); err != nil {
		return err
	}
	if err := os.RemoveAll(in.storeDir); err != nil {
		return err
	}
	return in.openStore()
}

// Commit calls kv.Loader.Commit. If the volume is low on space, it also compacts the history, because the source may
// have used less space by compacting more often.
func (in *Importer) Commit() error {
	if err := in.Loader.Commit(); err != nil || !in.volume.isLow() {
		return err
	}
	return in.Compact(in.Revision())
}

// Finish calls kv.Loader.Finish. Target.Closed determines whether the store is open to clients.
func (in *Importer) Finish(c kv.Completion) error {
	c.Open = !in.target.Closed
	err := in.Loader.Finish(c)
	in.finished = err == nil
	return err
}

// Require returns a *SpaceError unless the volume has room for the given number of bytes, plus a safety margin. It
// returns other errors if the free space cannot be measured, or if the store has failed.
func (in *Importer) Require(bytes int64) error { return in.volume.makeRoom(bytes) }

// appliedAt returns the applied position of a store that contains everything before start.
func appliedAt(start raft.LogStart) kv.Applied {
	return kv.Applied{
		Index:       uint64(start.Position.Index),
		Term:        uint64(start.Position.Term),
		ConfigIndex: uint64(start.Config),
		Membership:  start.Membership.AppendTo(nil),
	}
}

// createLog creates an empty log that begins after start.
func createLog(dir *datadir.Dir, start raft.LogStart) error {
	_, volumeBytes, err := vfs.OS().Free(filepath.Dir(dir.Log()))
	if err != nil {
		return err
	}

	options := wal.Options{Create: true, Salt: dir.LogSalt(), SegmentBytes: storage.SegmentBytes(volumeBytes)}
	log, _, err := wal.Open(vfs.OS(), dir.Log(), options)
	if err != nil {
		return err
	}
	return errors.Join(restartLog(log, start), log.Close())
}

// restartLog resets the log to begin after start, and records that the cluster's only member has voted for itself.
func restartLog(log *wal.Log, start raft.LogStart) error {
	hard := raft.HardState{
		Term:   start.Position.Term,
		Vote:   start.Membership.Members[0].ID,
		Commit: start.Position.Index,
	}
	return log.Append([]raft.Batch{{Seq: 1, LogStart: &start, Hard: &hard}})
}
