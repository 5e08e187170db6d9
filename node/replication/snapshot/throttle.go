package snapshot

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// burst is how much unused time a Throttle may make up for after a pause.
const burst = 50 * time.Millisecond

// Throttle limits the total rate, in bytes per second, of all streams that share it.
type Throttle struct {
	limiter *rate.Limiter // nil for no limit
	now     func() time.Time
	mu      sync.Mutex // makes the limiter calls of one Take atomic
}

// NewThrottle returns a Throttle that reads the time from now. A rate of 0 means no limit.
func NewThrottle(bytesPerSecond int64, now func() time.Time) *Throttle {
	if bytesPerSecond == 0 {
		return &Throttle{}
	}
	burstBytes := max(1, int(float64(bytesPerSecond)*burst.Seconds()))
	return &Throttle{limiter: rate.NewLimiter(rate.Limit(bytesPerSecond), burstBytes), now: now}
}

// Take accounts for n bytes, and returns how long to wait before sending them. The wait lasts until all earlier bytes
// are within the rate.
func (t *Throttle) Take(n int) time.Duration {
	if t.limiter == nil {
		return 0
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.now()
	wait := t.limiter.ReserveN(now, 0).DelayFrom(now)
	for most := t.limiter.Burst(); n > 0; n -= most { // the limiter rejects requests above its burst size
		t.limiter.ReserveN(now, min(n, most))
	}
	return wait
}
