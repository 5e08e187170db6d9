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

// compactionPointWhenLow returns the index up to which the log is compacted while the disk is low on space, or 0. It
// goes by bytes, not by entries: so the log returns the space of every command, whatever its size. Every member, not
// only the leader, keeps what others still need, because they have no space for a snapshot.
func (r *Replica) compactionPointWhenLow() raft.Index {
	keep := 2
	if r.space.Out {
		keep = 1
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
