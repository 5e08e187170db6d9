package page

import (
	"math"
	"testing"
	"time"

	"raftsman.dev/api/admin"
)

// The charts of the live page show the write rate and the write latency. They are computed from one sample per member
// and second, which has the member's commit index and a latency histogram.
func TestCurves(t *testing.T) {
	now := time.Unix(1000, 0)

	// There are three latency buckets: up to 1 ms, 1 to 2 ms, and above 2 ms.
	bounds := []float64{0.001, 0.002}
	l := load{}
	add := func(unix int64, commit uint64, writes ...uint64) {
		l.add(admin.Sample{Time: time.Unix(unix, 0), Commit: commit, Writes: writes}, bounds)
	}

	// Two members report the same two seconds. Together they have 20, 60 and 20 writes in the three latency buckets.
	add(998, 500)
	add(999, 600, 0, 60, 0)
	add(998, 100) // the second member, which is catching up
	add(999, 590, 20, 0, 20)

	// The shortest time scale has 60 intervals of one second. Only the last interval, from 998 to 999, has data.
	c := l.curves(now)
	last := len(c.Writes) - 1
	if len(c.Writes) != 60 {
		t.Fatalf("len(Writes) = %d, want 60", len(c.Writes))
	}
	if got := c.Writes[last-1]; got != nil {
		t.Fatalf("Writes up to the first sample = %v, want nil", *got)
	}
	if got := c.Median[last-1]; got != nil {
		t.Fatalf("Median up to the first sample = %v, want nil", *got)
	}

	// The highest commit index has risen from 500 to 600.
	if got := *c.Writes[last]; got != 100 {
		t.Errorf("Writes = %v per second, want 100", got)
	}

	// The 50th of the 100 writes is the 30th of the 60 in the second bucket, which is interpolated to 1.5 ms.
	if got := *c.Median[last]; math.Abs(got-0.0015) > 1e-9 {
		t.Errorf("Median = %v, want 0.0015", got)
	}

	// The 99th write is in the last bucket, which has no upper bound and is reported at its lower bound.
	if got := *c.P99[last]; got != 0.002 {
		t.Errorf("P99 = %v, want 0.002", got)
	}

	// An old sample makes the charts zoom out to the full window.
	add(200, 1)
	if c := l.curves(now); int64(len(c.Writes))*c.StepSeconds != int64(window.Seconds()) {
		t.Errorf("with an old sample: %d values of %d s each, want a total of %v", len(c.Writes), c.StepSeconds, window)
	}
}
