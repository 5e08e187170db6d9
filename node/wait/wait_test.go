package wait

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 15 * time.Second
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()

		began := time.Now()
		var attempts, seconds []int
		for attempt := range Backoff(ctx, time.Second, 5*time.Second) {
			attempts = append(attempts, attempt)
			seconds = append(seconds, int(time.Since(began).Seconds()))
		}
		if want := []int{1, 2, 3, 4, 5}; !slices.Equal(attempts, want) {
			t.Errorf("attempts = %v, want %v", attempts, want)
		}
		if want := []int{0, 1, 3, 7, 12}; !slices.Equal(seconds, want) {
			t.Errorf("the attempts began at the seconds %v, want %v", seconds, want)
		}
		if took := time.Since(began); took != timeout {
			t.Errorf("the sequence ended after %v, want %v", took, timeout)
		}

		for range Backoff(ctx, time.Second, time.Second) {
			t.Fatal("an attempt began although the context is done")
		}
	})
}

func TestSleep(t *testing.T) {
	tests := []struct {
		name     string
		duration time.Duration
		timeout  time.Duration
		takes    time.Duration
		want     error
	}{
		{name: "the time passes", duration: time.Second, timeout: time.Hour, takes: time.Second},
		{name: "negative duration", duration: -time.Second, timeout: time.Hour},
		{name: "the context has ended", want: context.DeadlineExceeded},
		{
			name:     "the context ends first",
			duration: time.Hour,
			timeout:  time.Second,
			takes:    time.Second,
			want:     context.DeadlineExceeded,
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()

				began := time.Now()
				err := Sleep(ctx, test.duration)
				if took := time.Since(began); !errors.Is(err, test.want) || took != test.takes {
					t.Errorf("returned %v after %v, want %v after %v", err, took, test.want, test.takes)
				}
			})
		})
	}
}

// Notify wakes every waiter, but only the waiters whose condition holds return.
func TestNotifyWakesAllWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var signal Signal
		var level, returned atomic.Int64
		for _, wanted := range []int64{1, 1, 2} {
			go func() {
				if signal.Until(t.Context(), func() bool { return level.Load() >= wanted }) == nil {
					returned.Add(1)
				}
			}()
		}
		synctest.Wait()

		for i, want := range []int64{0, 2, 3} {
			level.Store(int64(i))
			signal.Notify()
			synctest.Wait()
			if got := returned.Load(); got != want {
				t.Errorf("at level %d, %d waiters have returned, want %d", i, got, want)
			}
		}
	})
}

// Without Notify the condition is checked only once, however long the wait lasts.
func TestUntilDoesNotPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		var signal Signal
		checks := 0
		err := signal.Until(ctx, func() bool {
			checks++
			return false
		})
		if !errors.Is(err, context.DeadlineExceeded) || checks != 1 {
			t.Errorf("returned %v after %d checks, want the context's error after one", err, checks)
		}
	})
}

// A change that happens after the condition was checked, but before the wait begins, still wakes the waiter.
func TestChangeAfterTheCheckIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		var signal Signal
		changed := false
		err := signal.Until(ctx, func() bool {
			seen := changed
			changed = true
			signal.Notify()
			return seen
		})
		if err != nil {
			t.Errorf("Until = %v, want nil: the wake-up was lost", err)
		}
	})
}

// Several goroutines take turns. Each turn needs a wake-up, so a single lost wake-up stalls them all.
func TestConcurrentWaitersTakeTurns(t *testing.T) {
	const players, turns = 4, 20_000
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var signal Signal
	var turn atomic.Int64
	var group sync.WaitGroup
	for first := range int64(players) {
		group.Go(func() {
			for own := first; own < turns; own += players {
				if err := signal.Until(ctx, func() bool { return turn.Load() == own }); err != nil {
					t.Errorf("waiting for turn %d in turn %d: %v", own, turn.Load(), err)
					return
				}
				turn.Add(1)
				signal.Notify()
			}
		})
	}
	group.Wait()
}

func TestNotifyWithoutWaitersDoesNotAllocate(t *testing.T) {
	var signal Signal
	if allocations := testing.AllocsPerRun(100, signal.Notify); allocations != 0 {
		t.Errorf("Notify allocates %v times per call, want 0", allocations)
	}
}

// Tasks that start at different times wake at the same time, and the delay is never zero.
func TestAlignedTasksWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := time.Now().Add(time.Second) // virtual time begins at a full second
		for range 10 {
			if at := time.Now().Add(Aligned(time.Second)); !at.Equal(next) {
				t.Errorf("a task that begins at %v wakes at %v, want %v", time.Now(), at, next)
			}
			<-time.After(100 * time.Millisecond)
		}
	})
}
