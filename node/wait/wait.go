package wait

import (
	"context"
	"iter"
	"sync/atomic"
	"time"
)

// Sleep waits for d, or until ctx is done. It returns ctx.Err().
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}

	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err()
}

// Backoff yields the attempts of a retry loop, numbered from 1. The first attempt starts at once. The pause before the
// second attempt is firstPause, and each further pause doubles, up to maxPause. The sequence ends only if ctx is done.
func Backoff(ctx context.Context, firstPause, maxPause time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		var pause time.Duration
		for attempt := 1; Sleep(ctx, pause) == nil; attempt++ {
			if !yield(attempt) {
				return
			}
			pause = min(max(2*pause, firstPause), maxPause)
		}
	}
}

// Aligned returns the time until the clock reaches the next multiple of interval. The result is greater than 0 and at
// most interval.
//
// An idle member spends most of its CPU time on waking up, and hardly any on the work that follows. Periodic tasks that
// use Aligned share their wake-ups, regardless of when they started and how long they take:
//
//	clock                  .000  .250  .500  .750  .000
//	health check           x     x     x     x     x
//	pings, health reads    x           x           x
//	disk space, watches    x                       x
//
// Raft ticks must not be aligned. If all members ticked together, their election timeouts would expire together more
// often and split the vote.
func Aligned(interval time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(interval).Add(interval).Sub(now)
}

// Wake wakes the loop that receives from c, unless a wake-up is already pending. c must have a capacity of one.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Signal wakes goroutines that are waiting for a condition on some shared state. Call Notify after changing that state.
// The zero value is ready for use, and a Signal is safe for concurrent use.
type Signal struct {
	// next is the channel that the next Notify closes. It is nil unless a goroutine has started to wait since the last
	// Notify.
	next atomic.Pointer[chan struct{}]
}

// Notify makes all waiting goroutines check their conditions again. It never blocks. Without waiters, it costs one
// atomic load.
func (s *Signal) Notify() {
	if s.next.Load() == nil {
		return
	}
	if next := s.next.Swap(nil); next != nil {
		close(*next)
	}
}

// Until waits until done returns true. It calls done immediately, and again after each Notify. Several Notify calls may
// result in a single call to done, so a short-lived state may be missed. Until returns ctx.Err() if ctx is done first.
func (s *Signal) Until(ctx context.Context, done func() bool) error {
	for {
		// Subscribe before checking, so that any change which the check misses closes this channel.
		notified := s.subscribe()
		if done() {
			return nil
		}

		select {
		case <-notified:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// subscribe returns a channel that is closed by the next Notify at the latest.
func (s *Signal) subscribe() <-chan struct{} {
	for {
		if next := s.next.Load(); next != nil {
			return *next
		}

		next := make(chan struct{})
		if s.next.CompareAndSwap(nil, &next) {
			return next
		}
	}
}
