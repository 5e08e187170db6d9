package replica

import "raftsman.dev/node/raft"

// This file decides how far to compact the log when the disk is nearly full. The log is measured in segments (files),
// and the number that it may keep depends on the free space:
//
//	out of space (nearly full)          outOfSpaceSegments
//	low on space (an earlier warning)   lowSpaceSegments
//	otherwise                           logRoom, which is as many as fit without getting close to low
//
// If the log is within logRoom and space is not low, the normal policy in log_compaction.go applies.

// ReportSpace passes this member's disk space state to the Raft core. While space is low, the log keeps only its newest
// segments.
func (r *Replica) ReportSpace(s raft.Space) {
	s.Low = s.Low || s.Out
	r.space = s
	r.core.ReportSpace(s)
	if s.Low {
		r.maybeCompactLog()
	}
}

// ReportQuota tells the Raft core whether this member has reached its storage quota.
func (r *Replica) ReportQuota(reached bool) { r.core.ReportQuota(reached) }

// ReportLogRoom sets how many segments the log may use without bringing the disk close to being low on space. There is
// no limit until the first call.
//
// The owner calls it periodically, and each call may start a compaction. The log therefore also shrinks in an idle
// cluster once an absent member has caught up.
func (r *Replica) ReportLogRoom(segments int) {
	r.logRoom = segments
	r.maybeCompactLog()
}

// logHasRoom reports whether the disk has enough space for the log at its current size.
func (r *Replica) logHasRoom() bool { return !r.space.Low && r.log.Stats().Segments <= r.logRoom }

// The number of segments that the log keeps while the disk is low on space or out of space. The minimum is one, because
// the segment that is being written cannot be removed.
const (
	lowSpaceSegments   = 2
	outOfSpaceSegments = 1
)

// compactionPointWithoutRoom returns the index up to which to compact the log while logHasRoom is false, or 0 for no
// compaction. It counts segments instead of entries, so that the log frees space regardless of the size of the
// commands.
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

	// compactionLimit protects the entries that snapshots in transit depend on. Also keep the entries that a responsive
	// member still lacks, which are those after Replicated, unless that member is far behind. It would otherwise need a
	// snapshot, and on a full disk it would have to delete its store first. Followers keep these entries too, because
	// any of them may become the leader.
	limit := r.compactionLimit()
	if replicated := r.core.Replicated(); !r.lagsBeyondReserve(replicated) {
		limit = min(limit, replicated)
	}
	// Round down to the end of a segment, and spare the newest keep segments.
	return r.log.EndOfSegment(limit, keep)
}

// reserveSegments is how far a member may lag and still have the log kept for it while space is short. With the default
// sizes, the log gains fewer segments than this while the disk is low on space.
const reserveSegments = 10

// lagsBeyondReserve reports whether a member whose log ends at match is more than reserveSegments behind. Such a member
// must have fallen behind before space became low, and the log is not kept for it.
func (r *Replica) lagsBeyondReserve(match raft.Index) bool {
	// EndOfSegment returns the last index before the newest reserveSegments segments.
	return r.log.EndOfSegment(r.applied, reserveSegments) > match
}
