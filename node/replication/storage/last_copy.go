package storage

import (
	"fmt"
	"slices"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// A member normally repairs damaged data from a peer. This file has the checks for when that is impossible, because the
// member holds the last copy of the data. An entry is "lost" if its position is known but its content is unreadable.

// IsWhole reports whether the log contains every entry from index 1 on, so that a store can be rebuilt from it alone.
func IsWhole(log raft.Restored) bool {
	return log.LogStart.Position.Index == 0 && !slices.ContainsFunc(log.Entries, raft.Entry.Lost)
}

// HasWholeLog is like IsWhole, but for the open log. It reads all entries from disk.
func (d *Disk) HasWholeLog() bool {
	const spanBytes = 1 << 20
	for next := raft.Index(1); ; {
		span, err := d.Log.Read(next, spanBytes)
		if err != nil || len(span.Entries) == 0 {
			return err == nil
		}
		next += raft.Index(len(span.Entries))
	}
}

// isAlone reports whether this member is the only member of its cluster.
func (d *Disk) isAlone(log raft.Restored) bool {
	membership, err := log.Membership()
	_, isMember := membership.Find(d.cfg.Dir.Identity().Member)
	return err == nil && isMember && len(membership.Members) == 1
}

// CheckSelfSufficient returns an error if this is the only member of its cluster and it lacks data that only a peer
// could send. Such a member would otherwise wait forever. The error matches wal.ErrCorrupt or kv.ErrCorrupt.
func (d *Disk) CheckSelfSufficient(log raft.Restored) error {
	if !d.isAlone(log) {
		return nil
	}

	if i := slices.IndexFunc(log.Entries, raft.Entry.Lost); i >= 0 {
		return fmt.Errorf("data directory %s has lost entry %v, and the cluster has no other member: %w",
			d.cfg.Path, log.Entries[i].Position(), wal.ErrCorrupt)
	}
	if d.Store.Applied().Index < uint64(log.LogStart.Position.Index) {
		return fmt.Errorf("the store of data directory %s is missing, and the cluster has no other member: %w",
			d.cfg.Path, kv.ErrCorrupt)
	}
	return nil
}
