package storage

import (
	"fmt"
	"slices"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// IsWhole reports whether a log has all entries since the first one, so that it can rebuild a store by itself.
func IsWhole(log raft.Restored) bool {
	return log.LogStart.Position.Index == 0 && !slices.ContainsFunc(log.Entries, raft.Entry.Lost)
}

// HasWholeLog is IsWhole for the open log. It reads all entries from the disk.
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

// isAlone reports whether this member is the only one of its cluster.
func (d *Disk) isAlone(log raft.Restored) bool {
	membership, err := log.Membership()
	_, isMember := membership.Find(d.cfg.Dir.Identity().Member)
	return err == nil && isMember && len(membership.Members) == 1
}

// CheckSelfSufficient returns an error if the only member of a cluster lacks data that only a peer could send: it would
// wait for ever. The error matches wal.ErrCorrupt or kv.ErrCorrupt.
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
