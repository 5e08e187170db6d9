package newcluster

import (
	"testing"
	"time"
)

// A restored cluster starts above every revision that an earlier restored cluster can have reached by then, regardless
// of which snapshots the two clusters started from.
func TestBumpByClockExceedsEarlierClusters(t *testing.T) {
	// The earlier cluster writes at half of the rate that BumpByClock allows for.
	const writesPerSecond = 500_000
	start := time.Date(2027, time.March, 1, 0, 0, 0, 0, time.UTC)
	raise := func(known int64, now time.Time) int64 {
		raised, err := BumpByClock.Raise(known, now)
		if err != nil || raised <= known {
			t.Fatalf("Raise(%d) = %d, %v, want a higher revision", known, raised, err)
		}
		return raised
	}

	for _, known := range []int64{1, 5_000_000, 1 << 50} {
		first := raise(known, start)
		for _, seconds := range []int64{1, 999, 86400} {
			later := start.Add(time.Duration(seconds) * time.Second)
			used := first + seconds*writesPerSecond

			// The later cluster starts either from the same snapshot as the first cluster, or from an early snapshot of
			// the first cluster. Neither snapshot shows how many revisions the first cluster has used.
			sameSnapshot := raise(known, later)
			ownSnapshot := raise(first+1, later)
			if min(sameSnapshot, ownSnapshot) <= used {
				t.Errorf("%d s after raising %d to %d: Raise = %d and %d, want both above %d",
					seconds, known, first, sameSnapshot, ownSnapshot, used)
			}
		}
	}

	// If the clock is unset, the revision is still raised by the margin.
	if raised := raise(7, time.Unix(0, 0)); raised < margin {
		t.Errorf("with an unset clock: Raise = %d, want at least %d", raised, margin)
	}
}

func TestBumpRejectsRevisionsAboveTheLimit(t *testing.T) {
	for _, bump := range []Bump{BumpByClock, 2, 1<<63 - 1} {
		if raised, err := bump.Raise(MaxRevision-1, time.Now()); err == nil {
			t.Errorf("Bump(%d).Raise(MaxRevision-1) = %d, want an error", bump, raised)
		}
	}
}
