package newcluster

import (
	"fmt"
	"time"
)

// MaxRevision is the greatest revision at which a new cluster may begin. Up to it, revisions are exact as numbers in
// JSON.
const MaxRevision = 1 << 53

// Bump is the number by which the revision of a new cluster is raised, or BumpByClock.
type Bump int64

// BumpByClock begins the cluster at the number of microseconds since 2026, plus a margin. No cluster writes a million
// revisions a second, so that is above every revision of every earlier cluster. A fixed number is not: two clusters
// from the same snapshot would use the same revisions.
const BumpByClock Bump = -1

// margin is the number of revisions that BumpByClock leaves for writes that are in no backup.
const margin = 1_000_000_000

// Raise returns the first revision of a new cluster. known is the greatest revision that earlier clusters are known to
// have had. It returns an error if the result would exceed MaxRevision.
func (b Bump) Raise(known int64, now time.Time) (int64, error) {
	if b == 0 {
		return known, nil
	}

	raised := known + int64(b)
	if b == BumpByClock {
		raised = margin + microsecondsSince2026(now)
	}
	if b == BumpByClock && raised <= known { // the clock is behind, or the revisions do not come from it
		raised += known
	}

	if raised > MaxRevision || raised < known {
		return 0, fmt.Errorf("revision %d cannot be raised that far, the limit is %d: "+
			"use a smaller increase or keep the revision, and restart all clients", known, int64(MaxRevision))
	}
	return raised, nil
}

// microsecondsSince2026 is bounded, so that a wrong clock does not exhaust the revisions.
func microsecondsSince2026(now time.Time) int64 {
	const century = 100 * 365 * 24 * time.Hour
	elapsed := now.Sub(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC))
	return min(max(elapsed, 0), century).Microseconds()
}
