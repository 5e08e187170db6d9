// Package wait has the ways in which a goroutine of a member waits: Sleep for a duration, Aligned for its next periodic
// task, and Signal for a condition.
package wait

import (
	"context"
	"sync/atomic"
	"time"
)

// Sleep waits for d, or until ctx ends. It returns the context's error, which is nil if ctx has not ended.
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

// Aligned returns the time until the clock reaches the next multiple of an interval: more than 0, and at most the
// interval.
//
// An idle member spends its CPU time on waking up, and hardly any on the work that follows. Periodic tasks that wait
// for this time share their wake-ups, whenever they began and however long they take:
//
//	clock                  .000  .250  .500  .750  .000
//	health check           x     x     x     x     x
//	pings, health reads    x           x           x
//	disk space, watches    x                       x
//
// Raft's ticks must not be aligned. If the members ticked together, their election timeouts would end together more
// often, and split the vote.
func Aligned(interval time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(interval).Add(interval).Sub(now)
}

// Signal wakes the goroutines that wait for a condition on some shared state. Code that changes it calls Notify
// afterwards. The zero value is ready for use. It is safe for concurrent use.
type Signal struct {
	// next is the channel that the next Notify closes. It is nil unless a goroutine has begun to wait since the last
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

// Until waits until done returns true. It calls done at once, and again after each Notify. Several calls of Notify may
// lead to one call of done, so a state that does not last may be missed. It returns the context's error if ctx ends
// first.
func (s *Signal) Until(ctx context.Context, done func() bool) error {
	for {
		// Subscribe before the check: a change that the check does not see then closes this channel.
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
