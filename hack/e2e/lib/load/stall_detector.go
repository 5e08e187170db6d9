package load

import (
	"context"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
)

const (
	// beat is the interval of the timer. late is the delay of a tick that counts as a stall of the machine: much longer
	// than the delays of a busy scheduler, and much shorter than any gap that a test judges.
	beat = 10 * time.Millisecond
	late = 150 * time.Millisecond
)

// stallDetector measures the delay of its own timer ticks. It waits for nothing else, so only the machine can delay it.
type stallDetector struct {
	last   time.Duration
	stalls []history.Gap
}

// run measures until ctx ends.
func (d *stallDetector) run(ctx context.Context, began time.Time) {
	ticks := time.NewTicker(beat)
	defer ticks.Stop()
	d.last = time.Since(began)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
			d.tick(time.Since(began))
		}
	}
}

// tick records a stall if too much time has passed since the previous tick.
func (d *stallDetector) tick(now time.Duration) {
	if now-d.last > beat+late {
		d.stalls = append(d.stalls, history.Gap{From: d.last, To: now})
	}
	d.last = now
}
