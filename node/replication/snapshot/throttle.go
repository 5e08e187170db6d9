package snapshot

import (
	"sync"
	"time"
)

// burst is how far a throttle may exceed its rate after a pause.
const burst = 50 * time.Millisecond

// Throttle limits the total rate, in bytes per second, of all streams that share it.
type Throttle struct {
	rate int64
	now  func() time.Time
	mu   struct {
		sync.Mutex
		sentAt time.Time // time at which all reserved bytes are sent at the given rate
	}
}

// NewThrottle returns a throttle of rate bytes per second, 0 for no limit. now is the clock.
func NewThrottle(rate int64, now func() time.Time) *Throttle {
	return &Throttle{rate: rate, now: now}
}

// Take reserves n bytes and returns how long to wait before sending them.
func (t *Throttle) Take(n int) time.Duration {
	if t.rate == 0 {
		return 0
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.now()
	if earliest := now.Add(-burst); t.mu.sentAt.Before(earliest) {
		t.mu.sentAt = earliest
	}
	wait := max(0, t.mu.sentAt.Sub(now))
	t.mu.sentAt = t.mu.sentAt.Add(time.Duration(float64(n) / float64(t.rate) * float64(time.Second)))
	return wait
}
