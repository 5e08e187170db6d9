package page

import (
	"math"
	"testing"
	"time"

	"raftsman.dev/api/admin"
)

func TestCurves(t *testing.T) {
	now := time.Unix(1000, 0)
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

	c := l.curves(now)
	last := len(c.Writes) - 1
	if len(c.Writes) != 60 || c.Writes[last-1] != nil || c.Median[last-1] != nil {
		t.Fatalf("%d values; before the first sample %v and %v", len(c.Writes), c.Writes[last-1], c.Median[last-1])
	}

	if *c.Writes[last] != 100 || math.Abs(*c.Median[last]-0.0015) > 1e-9 || *c.P99[last] != 0.002 {
		t.Errorf("%v writes/s, median %v, p99 %v", *c.Writes[last], *c.Median[last], *c.P99[last])
	}

	// An old sample makes the charts zoom out to the full window.
	add(200, 1)
	if c := l.curves(now); int64(len(c.Writes))*c.StepSeconds != int64(window.Seconds()) {
		t.Errorf("with old samples: %d values of %d s", len(c.Writes), c.StepSeconds)
	}
}
