package newcluster

import (
	"fmt"
	"time"
)

// MaxRevision is the highest revision at which a new cluster may start. Up to this value, revisions can be represented
// exactly as JSON numbers.
const MaxRevision = 1 << 53

// Bump is the amount by which a restored cluster's revision is raised, or BumpByClock. Raising the revision prevents
// the cluster from reusing revisions that clients have seen before the restore.
type Bump int64

// BumpByClock starts the cluster at the number of microseconds since 2026, plus a margin. No cluster writes a million
// revisions per second, so this exceeds every revision of every earlier cluster. A fixed increase would not, because
// two clusters from the same snapshot would use the same revisions.
const BumpByClock Bump = -1

// margin is the number of revisions that BumpByClock allows for writes that are not in any backup.
const margin = 1_000_000_000

// Raise returns the first revision for a new cluster. known is the highest revision that any earlier cluster is known
// to have had. A Bump of 0 keeps that revision. Raise returns an error if the result would exceed MaxRevision.
func (b Bump) Raise(known int64, now time.Time) (int64, error) {
	if b == 0 {
		return known, nil
	}

	raised := known + int64(b)
	if b == BumpByClock {
		raised = margin + microsecondsSince2026(now)
	}
	if b == BumpByClock && raised <= known { // the clock is behind, or known was not derived from a clock
		raised += known
	}

	if raised > MaxRevision || raised < known {
		return 0, fmt.Errorf("revision %d cannot be raised that far, the limit is %d: "+
			"use a smaller increase or keep the revision, and restart all clients", known, int64(MaxRevision))
	}
	return raised, nil
}

// microsecondsSince2026 is capped at a century, so that a wrong clock cannot exhaust the revisions.
func microsecondsSince2026(now time.Time) int64 {
	const century = 100 * 365 * 24 * time.Hour
	elapsed := now.Sub(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC))
	return min(max(elapsed, 0), century).Microseconds()
}
