package replica

import "raftsman.dev/node/raft"

// ReportSpace passes the free space of this member's disk to the core. While it is low, the log keeps only its newest
// segments.
func (r *Replica) ReportSpace(s raft.Space) {
	s.Low = s.Low || s.Out
	r.space = s
	r.core.ReportSpace(s)
	if s.Low {
		r.maybeCompactLog()
	}
}

// ReportLogRoom reports how many segments the log may have without bringing the disk close to being low on space. Until
// the first call there is no such bound.
//
// The owner calls it periodically. So the log also shrinks in an idle cluster, after an absent member has caught up.
func (r *Replica) ReportLogRoom(segments int) {
	r.logRoom = segments
	r.maybeCompactLog()
}

// logHasRoom reports whether the disk can afford the log at its present size.
func (r *Replica) logHasRoom() bool { return !r.space.Low && r.log.Stats().Segments <= r.logRoom }

// The segments that the log keeps while the disk is low on space, and out of space. The segment that is being written
// cannot be removed.
const (
	lowSpaceSegments   = 2
	outOfSpaceSegments = 1
)

// compactionPointWithoutRoom returns the index up to which the log is compacted while it has no room, or 0. It goes by
// bytes, not by entries: so the log returns the space of every command, whatever its size. Every member, not only the
// leader, keeps what others still need, because they could store a snapshot only in place of their stores.
func (r *Replica) compactionPointWithoutRoom() raft.Index {
	keep := r.logRoom
	if r.space.Low {
		keep = lowSpaceSegments
	}
	if r.space.Out {
		keep = outOfSpaceSegments
	}
	if r.log.Stats().Segments <= keep {
		return 0
	}

	limit := r.compactionLimit()
	if replicated := r.core.Replicated(); !r.lagsBeyondReserve(replicated) {
		limit = min(limit, replicated)
	}
	return r.log.EndOfSegment(limit, keep)
}

// reserveSegments is more than the log can grow while the disk is low on space, with the default sizes.
const reserveSegments = 10

// lagsBeyondReserve reports whether a member whose log ends at an index fell behind before space became low.
func (r *Replica) lagsBeyondReserve(match raft.Index) bool {
	return r.log.EndOfSegment(r.applied, reserveSegments) > match
}
