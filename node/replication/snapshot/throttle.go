package snapshot

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// burst is how far a throttle may exceed its rate after a pause.
const burst = 50 * time.Millisecond

// Throttle limits the total rate, in bytes per second, of all streams that share it.
type Throttle struct {
	limiter *rate.Limiter // nil for no limit
	now     func() time.Time
	mu      sync.Mutex // makes the reservations of one Take a single step
}

// NewThrottle returns a throttle; 0 bytes per second is no limit. now is the clock.
func NewThrottle(bytesPerSecond int64, now func() time.Time) *Throttle {
	if bytesPerSecond == 0 {
		return &Throttle{}
	}
	burstBytes := max(1, int(float64(bytesPerSecond)*burst.Seconds()))
	return &Throttle{limiter: rate.NewLimiter(rate.Limit(bytesPerSecond), burstBytes), now: now}
}

// Take reserves n bytes and returns how long to wait before sending them: until all earlier bytes are within the rate.
func (t *Throttle) Take(n int) time.Duration {
	if t.limiter == nil {
		return 0
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.now()
	wait := t.limiter.ReserveN(now, 0).DelayFrom(now)
	for most := t.limiter.Burst(); n > 0; n -= most { // the limiter rejects larger reservations
		t.limiter.ReserveN(now, min(n, most))
	}
	return wait
}
