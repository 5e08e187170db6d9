package replica

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
)

// Every byte of the log takes disk space on each member, and is read at each start. So the log keeps applied entries
// only for members that may lack them. These are the bounds with the default settings and segments of 64 MiB:
//
//	all members are up to date             10,000 to 20,000 entries, but at most 256 MiB
//	a member lags or receives a snapshot   what it lacks, up to 2 GiB or the size of the store, whichever is more
//	a member is down                       the same, but more than 10,000 entries only up to the size of the store
//	the disk is short of space             see disk_space.go

// ordinarySegments is how many segments the log keeps at most while no member is known to need them. The newest one may
// be almost empty, and the other three cover a few seconds of the heaviest load: the time that a new leader needs to
// find out where its followers are.
const ordinarySegments = 4

// maybeCompactLog starts a compaction of the log if one is due.
func (r *Replica) maybeCompactLog() {
	// Only one operation at a time moves the start of the log, and a snapshot moves it too. A compaction must also not
	// overtake a queued repair: the log rejects the repair of an entry that it no longer has.
	if r.compacting || r.switching() || r.pendingCompaction != nil || r.written < r.repaired {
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

// attemptsPerKeepEntries is how often a compaction is tried while KeepEntries entries are applied. A compaction that a
// lagging follower or the store holds back stays due, and would otherwise be tried after every applied batch.
const attemptsPerKeepEntries = 4

// compactionPoint returns the index up to which the log is compacted now, or an index below first if nothing is to be
// compacted. With enough disk space that happens once twice KeepEntries have been applied since the start of the log,
// and whenever there are excess segments: few large entries can fill those.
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

// endOfExcessSegments returns the last index of the applied segments that the log does not keep, or 0. These are the
// segments beyond keepSegments, and the segments beyond ordinarySegments that no member needs.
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

// snapshotPeer is a peer that receives a snapshot, and from where on it will need the log.
type snapshotPeer struct {
	from      raft.Index // the index of the snapshot is at least this
	streams   int        // streams in progress
	untilTick uint64     // tick at which the log is no longer kept for the peer, if no stream is in progress
}

// trackSnapshot records that a snapshot is about to be sent. A second stream may continue the first, with the same old
// state.
func (r *Replica) trackSnapshot(to raft.MemberID) {
	peer := r.snapshotPeers[to]
	if peer == nil {
		peer = &snapshotPeer{from: r.applied}
		r.snapshotPeers[to] = peer
	}
	peer.streams++
}

// SnapshotSent reports the result of Env.SendSnapshot: the peer now holds the state at that position, or the stream
// failed.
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

// compactionLimit returns the highest index up to which no follower needs the log. A peer that receives a snapshot
// needs the entries after it: while the stream is in progress, while it may be resumed after a break, and until the
// peer has acknowledged the snapshot. If the log were compacted up to 800 while a snapshot at 500 is on its way, the
// peer would need the next snapshot as soon as it has installed the first.
//
// Beyond keepSegments nothing is kept for others, and little if the log has no room: one follower must not make the
// whole cluster refuse writes. It gets a snapshot then.
func (r *Replica) compactionLimit() raft.Index {
	lowest := r.applied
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

// keepsLogFor reports whether the leader keeps the entries that a follower lacks.
//
// For a follower that is down it keeps KeepEntries entries, and more while the log is smaller than the store: until
// then the entries are less to send than a snapshot. With a store of 10 GB, a follower that has missed a million small
// writes gets 100 MB.
func (r *Replica) keepsLogFor(p raft.Progress) bool {
	if p.Mode == raft.ModeSnapshot {
		return false
	}
	if p.Active {
		return r.logHasRoom() || !r.lagsBeyondReserve(p.Match)
	}

	compacted := r.core.BasicStatus().First - 1
	needsSnapshot := p.Match != 0 && p.Match < compacted // 0: unknown to this leader
	lacksFewEntries := r.applied <= max(p.Match, compacted)+raft.Index(r.tuning.KeepEntries)
	smallerThanStore := r.log.Stats().Segments <= r.storeSegments()
	return !needsSnapshot && r.logHasRoom() && (lacksFewEntries || smallerThanStore)
}

// keepSegments returns how many segments the log keeps for other members at most: KeepSegments, or the size of the
// store if that is more. With a fixed bound, the writes during the transfer of a large snapshot would exceed it every
// time, and the receiver would never catch up. With the store's size as the bound, it catches up if the snapshot is
// sent faster than the log grows.
func (r *Replica) keepSegments() int {
	return max(r.tuning.KeepSegments, r.storeSegments())
}

// storeSegments returns the size of the store, in segments of the log.
func (r *Replica) storeSegments() int { return int(r.storeBytes / r.log.SegmentBytes()) }

// ReportStoreSize reports the size of the store on disk, in bytes. The owner does not measure it itself, because that
// may wait for the disk.
func (r *Replica) ReportStoreSize(bytes int64) { r.storeBytes = bytes }

// LogCompacted reports the result of Env.CompactLog: the log now begins after start, or err says why it could not be
// compacted. ErrNotDurable is not a failure: the log is compacted later, when more entries have been applied. It
// returns any other error, after which the member must stop.
func (r *Replica) LogCompacted(start raft.LogStart, err error) error {
	r.compacting = false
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
