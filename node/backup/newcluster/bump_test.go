package newcluster

import (
	"testing"
	"time"
)

// A restored cluster starts above every revision that an earlier restored cluster can have reached by then, regardless
// of which snapshots the two clusters started from.
func TestBumpByClock(t *testing.T) {
	const writesPerSecond = 500_000
	start := time.Date(2027, time.March, 1, 0, 0, 0, 0, time.UTC)
	raise := func(known int64, now time.Time) int64 {
		raised, err := BumpByClock.Raise(known, now)
		if err != nil || raised <= known {
			t.Fatalf("revision %d is raised to %d: %v", known, raised, err)
		}
		return raised
	}

	for _, known := range []int64{1, 5_000_000, 1 << 50} {
		first := raise(known, start)
		for _, seconds := range []int64{1, 999, 86400} {
			later := start.Add(time.Duration(seconds) * time.Second)
			used := first + seconds*writesPerSecond

			sameSnapshot := raise(known, later)
			ownSnapshot := raise(first+1, later)
			if min(sameSnapshot, ownSnapshot) <= used {
				t.Errorf("%d s after %d became %d: %d and %d", seconds, known, first, sameSnapshot, ownSnapshot)
			}
		}
	}

	if raised := raise(7, time.Unix(0, 0)); raised < margin {
		t.Errorf("with a clock that is not set: %d", raised)
	}
}

func TestBumpLimit(t *testing.T) {
	for _, bump := range []Bump{BumpByClock, 2, 1<<63 - 1} {
		if raised, err := bump.Raise(MaxRevision-1, time.Now()); err == nil {
			t.Errorf("by %d: %d", bump, raised)
		}
	}
}
