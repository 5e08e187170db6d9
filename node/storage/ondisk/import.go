package ondisk

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"syscall"

	"raftsman.dev/node/datadir"
	"raftsman.dev/node/kv"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/storage"
	"raftsman.dev/node/vfs"
	"raftsman.dev/node/wal"
)

// Import creates, in an empty data directory, the only member of a new cluster with the given contents. peerAddress is the
// host:port at which new members reach it. After an error or a crash no member starts on the directory, and Import can be
// repeated.
func Import(dataDir, name, peerAddress string, contents kv.Contents) (datadir.Identity, error) {
	if err := checkPeerAddress(peerAddress); err != nil {
		return datadir.Identity{}, err
	}
	id := datadir.Identity{Member: raft.MemberID(datadir.RandomID()), Cluster: raft.ClusterID(datadir.RandomID()), Name: name}
	dir, err := datadir.BeginImport(vfs.OS(), dataDir, id)
	if err != nil {
		return datadir.Identity{}, err
	}
	// The contents take the place of the first entry. The log begins after it, so that new members receive them as a snapshot.
	self := raft.Member{ID: id.Member, Name: name, PeerAddress: peerAddress, Suffrage: raft.SuffrageVoter}
	start := raft.LogStart{Position: raft.Position{Index: 1, Term: 1}, Config: 1, Membership: raft.Membership{Members: []raft.Member{self}}}
	contents.Versions = whileSpaceIsLeft(dataDir, contents.Versions)
	if err = createLog(dir, start); err == nil {
		err = createStore(dir, start, contents)
	}
	if err == nil {
		err = dir.FinishImport()
	} else {
		err = errors.Join(err, dir.AbortImport())
	}
	if err := errors.Join(err, dir.Close()); err != nil {
		return datadir.Identity{}, fmt.Errorf("import into data directory %s: %w", dataDir, err)
	}
	return id, nil
}

// importReserve is the free space, in bytes, below which an import stops: room for the batch, the memtables and a compaction.
// Pebble would wait forever on a full disk.
const importReserve = 192 << 20

// whileSpaceIsLeft ends the versions with an error if the volume gets low on space. It measures after every MiB.
func whileSpaceIsLeft(dir string, versions iter.Seq2[kv.KeyValue, error]) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		untilMeasurement := 0 // bytes
		for v, err := range versions {
			if untilMeasurement -= len(v.Key) + len(v.Value); untilMeasurement <= 0 && err == nil {
				untilMeasurement, err = 1<<20, checkImportSpace(dir)
			}
			if !yield(v, err) {
				return
			}
		}
	}
}

func checkImportSpace(dir string) error {
	free, _, err := vfs.OS().Free(dir)
	if err == nil && free < importReserve {
		err = fmt.Errorf("only %d MiB are left on the volume: use one with twice the size of the snapshot and another %d MiB free: %w", free>>20, 2*importReserve>>20, syscall.ENOSPC)
	}
	return err
}

func createStore(dir *datadir.Dir, start raft.LogStart, contents kv.Contents) error {
	store, err := kv.Open(dir.Store(), kv.Options{})
	if err != nil {
		return err
	}
	at := kv.Applied{
		Index: uint64(start.Position.Index), Term: uint64(start.Position.Term),
		ConfigIndex: uint64(start.Config), Membership: start.Membership.AppendTo(nil),
	}
	return errors.Join(store.Restore(contents, at), store.Close())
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
	hard := raft.HardState{Term: start.Position.Term, Vote: dir.Identity().Member, Commit: start.Position.Index}
	return errors.Join(log.Append([]raft.Batch{{Seq: 1, LogStart: &start, Hard: &hard}}), log.Close())
}
