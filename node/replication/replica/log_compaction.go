package replica

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
)

// This file decides how much of the log to retain. The log consists of files called segments, and a compaction drops
// its oldest entries. Every byte of the log takes disk space on each member and is read at each start, so applied
// entries are kept only for members that could still need them.
//
// Three things make a compaction due. The sizes are for the default settings and 64 MiB segments:
//
//	trigger                                   compacts down to        if a follower needs the entries
//	2 * KeepEntries applied entries           KeepEntries (10,000)    they are kept
//	more than ordinarySegments (soft limit)   256 MiB                 they are kept
//	more than keepSegments (hard limit)       max(2 GiB, store)       they are dropped; the follower gets a snapshot
//
// keepsLogFor decides whether a follower counts as needing entries. If the disk is short of space (logHasRoom is
// false), compactionPointWithoutRoom replaces these triggers.

// ordinarySegments is the maximum number of segments that the log keeps while no member is known to need them. The
// newest segment may be almost empty. The other three cover a few seconds of peak load, which is the time that a new
// leader needs to learn its followers' positions.
const ordinarySegments = 4

// maybeCompactLog starts a log compaction if one is due.
func (r *Replica) maybeCompactLog() {
	// Only one operation at a time is allowed to move the start of the log. That is a running or pending compaction, or
	// the switch to a snapshot.
	if r.compacting || r.switching() || r.pendingCompaction != nil {
		return
	}

	// The log rejects the repair of a damaged entry that it no longer has, so a compaction must not overtake a queued
	// repair. Log writes are numbered: written is the newest durable write, and repaired is the newest repair.
	if repairIsQueued := r.written < r.repaired; repairIsQueued {
		return
	}

	first := r.core.BasicStatus().First
	at := r.compactionPoint(first)
	if at < first {
		return
	}

	start, ok := r.core.LogStartAt(at)
	if !ok {
		return
	}

	r.compacting = true
	r.env.CompactLog(start)
}

// attemptsPerKeepEntries is the number of compaction attempts per KeepEntries applied entries. A compaction that is
// blocked by a lagging follower or by the store remains due, and would otherwise be attempted after every applied
// batch.
const attemptsPerKeepEntries = 4

// compactionPoint returns the index up to which the log should be compacted now. first is the log's first index, and a
// result below first means that nothing should be compacted. If compactionPoint uses the entry count as the trigger, it
// records the attempt in r.lastCompactionAttempt.
func (r *Replica) compactionPoint(first raft.Index) raft.Index {
	if !r.logHasRoom() {
		return r.compactionPointWithoutRoom()
	}

	keep := raft.Index(r.tuning.KeepEntries)
	due := r.applied >= first+2*keep
	triedRecently := r.applied < r.lastCompactionAttempt+keep/attemptsPerKeepEntries
	if !due || triedRecently {
		return r.endOfExcessSegments()
	}

	r.lastCompactionAttempt = r.applied
	return min(r.applied-keep, r.compactionLimit())
}

// endOfExcessSegments returns the last index in the applied segments that the log should drop, or 0. There are two
// limits. Segments beyond keepSegments, the hard limit, are dropped even if a member needs them. Segments beyond
// ordinarySegments, the soft limit, are dropped only if no member needs them.
func (r *Replica) endOfExcessSegments() raft.Index {
	segments := r.log.Stats().Segments
	if most := r.keepSegments(); segments > most {
		return r.log.EndOfSegment(r.applied, most)
	}
	if segments <= ordinarySegments {
		return 0
	}

	// Only the leader knows what the other members need, so a follower keeps what the leader keeps.
	limit := r.compactionLimit()
	if r.core.BasicStatus().Role != raft.RoleLeader {
		limit = min(limit, r.core.CompactedByLeader())
	}
	return r.log.EndOfSegment(limit, ordinarySegments)
}

// snapshotPeer tracks a peer that is receiving a snapshot, and the part of the log that it will need afterwards.
type snapshotPeer struct {
	from      raft.Index // a lower bound for the snapshot's index
	streams   int        // streams in progress
	untilTick uint64     // once no stream is in progress, the log is kept for the peer until this tick
}

// trackSnapshot records that a snapshot is about to be sent. It keeps an existing lower bound, because a second stream
// may resume the first one with the same old state.
func (r *Replica) trackSnapshot(to raft.MemberID) {
	peer := r.snapshotPeers[to]
	if peer == nil {
		peer = &snapshotPeer{from: r.applied}
		r.snapshotPeers[to] = peer
	}
	peer.streams++
}

// SnapshotSent reports the result of Env.SendSnapshot. If ok is true, the peer now holds the state at position at.
// Otherwise the stream failed.
func (r *Replica) SnapshotSent(to raft.MemberID, at raft.Position, ok bool) {
	if peer := r.snapshotPeers[to]; peer != nil {
		peer.streams--
		peer.untilTick = r.now + r.tuning.SnapshotTicks
		if ok {
			peer.from = at.Index
		}
	}
	r.core.SnapshotSent(to, at, ok)
}

// compactionLimit returns the highest index up to which no follower needs the log. As a side effect, it removes the
// snapshots that are acknowledged or expired from r.snapshotPeers.
//
// A peer that receives a snapshot needs the entries after the snapshot. They are kept while the stream is in progress,
// while an interrupted stream can be resumed, and until the peer has acknowledged the snapshot. If the log were
// compacted up to 800 while a snapshot at 500 is in transit, the peer would need another snapshot right after
// installing the first.
//
// One follower must not fill the disk and make the whole cluster reject writes. The needs of other members are
// therefore ignored once the log exceeds keepSegments. If the disk is short of space, the needs of snapshot receivers
// are ignored too.
func (r *Replica) compactionLimit() raft.Index {
	lowest := r.applied

	// Keep the log for each follower, unless a snapshot is on its way to it. Forget a snapshot once it is acknowledged.
	for _, p := range r.core.Status().Progress {
		peer := r.snapshotPeers[p.ID]
		if peer != nil && peer.streams == 0 && p.Match >= peer.from {
			delete(r.snapshotPeers, p.ID)
			peer = nil
		}
		if peer == nil && r.keepsLogFor(p) {
			lowest = min(lowest, p.Match)
		}
	}

	// Keep the log after each remaining snapshot, until that snapshot expires.
	for to, peer := range r.snapshotPeers {
		if peer.streams == 0 && r.now >= peer.untilTick {
			delete(r.snapshotPeers, to)
		} else if r.logHasRoom() {
			lowest = min(lowest, peer.from)
		}
	}

	if r.log.Stats().Segments > r.keepSegments() {
		return r.applied
	}
	return lowest
}

// keepsLogFor reports whether the leader keeps the entries that follower p lacks:
//
//	follower                  the disk has room                  the disk is short of space
//	needs a snapshot anyway   no                                 no
//	is up (Active)            yes                                only if it is at most reserveSegments behind
//	is down                   while entries beat a snapshot      no
//
// For a follower that is down, entries beat a snapshot if it lacks at most KeepEntries of them, or if the log is no
// larger than the store. For example, with a 10 GB store, a follower that has missed a million small writes receives
// only 100 MB.
func (r *Replica) keepsLogFor(p raft.Progress) bool {
	if p.Mode == raft.ModeSnapshot {
		return false
	}
	if p.Active {
		return r.logHasRoom() || !r.lagsBeyondReserve(p.Match)
	}

	if !r.logHasRoom() {
		return false
	}

	// Match is 0 if the follower has not answered this leader yet. Assume then that it needs the whole log.
	compacted := r.core.BasicStatus().First - 1
	if needsSnapshot := p.Match != 0 && p.Match < compacted; needsSnapshot {
		return false
	}

	lacksFewEntries := r.applied <= max(p.Match, compacted)+raft.Index(r.tuning.KeepEntries)
	smallerThanStore := r.log.Stats().Segments <= r.storeSegments()
	return lacksFewEntries || smallerThanStore
}

// keepSegments returns the maximum number of segments that the log keeps for other members: KeepSegments, or the store
// size if that is larger. With a fixed limit, the writes during a large snapshot transfer would exceed the limit every
// time, and the receiver would never catch up. With the store size as the limit, the receiver catches up as long as the
// snapshot is sent faster than the log grows.
func (r *Replica) keepSegments() int {
	return max(r.tuning.KeepSegments, r.storeSegments())
}

// storeSegments returns the store size, expressed as a number of log segments.
func (r *Replica) storeSegments() int { return int(r.storeBytes / r.log.SegmentBytes()) }

// ReportStoreSize sets the store's size on disk, in bytes. The size is measured elsewhere, because the goroutine that
// runs the Replica must not wait for the disk.
func (r *Replica) ReportStoreSize(bytes int64) { r.storeBytes = bytes }

// LogCompacted reports the result of Env.CompactLog. If err is nil, the log now begins after start. ErrNotDurable is
// not a failure, and the compaction is retried after more entries have been applied. LogCompacted returns any other
// error, after which the member must stop.
func (r *Replica) LogCompacted(start raft.LogStart, err error) error {
	r.compacting = false
	// A pending compaction is one that was decided earlier, and has been waiting for a log write or for this
	// compaction.
	defer r.startPendingCompaction()
	switch {
	case errors.Is(err, ErrNotDurable):
		return nil
	case err != nil:
		return fmt.Errorf("compact the log up to %v: %w", start.Position, err)
	}
	r.core.Compacted(start)
	return nil
}
