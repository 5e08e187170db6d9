package turn

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestRun: a user has one turn for each processor. Work that pauses gives up its turn, also if its context has ended,
// and no turn is lost.
func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := int64(max(runtime.GOMAXPROCS(0), 2))
		share := NewShare()
		ctx, cancel := context.WithCancel(NewContext(t.Context(), share))
		pause, finish := make(chan struct{}), make(chan struct{})

		var begun, canceled atomic.Int64
		work := func() error {
			begun.Add(1)
			<-pause
			return Pause(ctx, func() error {
				<-finish
				return nil
			})
		}

		var all sync.WaitGroup
		for range turns + 3 {
			all.Go(func() {
				if errors.Is(Run(ctx, work), context.Canceled) {
					canceled.Add(1)
				}
			})
		}

		synctest.Wait()
		if begun.Load() != turns {
			t.Errorf("%d have begun, want %d", begun.Load(), turns)
		}

		pause <- struct{}{}
		synctest.Wait()
		if begun.Load() != turns+1 {
			t.Errorf("%d have begun after one has paused, want %d", begun.Load(), turns+1)
		}

		cancel()
		synctest.Wait()
		close(pause)
		close(finish)
		all.Wait()
		if free := share.processors.TryAcquire(turns); canceled.Load() != 2 || !free {
			t.Errorf("%d were canceled, want 2; all turns are free: %v", canceled.Load(), free)
		}
	})
}

// TestSpread: work uses the free turns of its user, but another request waits only for one step.
func TestSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := max(runtime.GOMAXPROCS(0), 2)
		ctx := NewContext(t.Context(), NewShare())
		failure := errors.New("the last step has failed")

		var steps atomic.Int64
		step := func() (bool, error) {
			number := int(steps.Add(1))
			<-time.After(time.Millisecond)
			if number == 10*turns {
				return false, failure
			}
			return number < 10*turns, nil
		}

		done := make(chan error)
		go func() { done <- Run(ctx, func() error { return Spread(ctx, turns+3, step) }) }()
		synctest.Wait()
		if int(steps.Load()) != turns {
			t.Errorf("%d steps run at once, want %d", steps.Load(), turns)
		}

		began := time.Now()
		if err := Run(ctx, ctx.Err); err != nil || time.Since(began) != time.Millisecond {
			t.Errorf("another request has waited for %v, with error %v", time.Since(began), err)
		}
		if err := <-done; !errors.Is(err, failure) {
			t.Errorf("got %v, want %v", err, failure)
		}
	})
}

// TestLaggingApplier: while the applier lags, a user with many steps or long turns gets a small part of the time. One
// with few steps does not wait, and no user does afterwards.
func TestLaggingApplier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Shares[string]
		busy, quiet := all.Of("busy"), all.Of("quiet")
		took := func(f func()) time.Duration {
			began := time.Now()
			f()
			return time.Since(began)
		}

		tenRounds := func() {
			for range 10 * stepsPerRound {
				busy.Pace(1)
			}
		}
		const work = time.Millisecond
		scan := func() error {
			<-time.After(work)
			return nil
		}
		twoTurnsInARow := func() {
			var turns sync.WaitGroup
			for range max(runtime.GOMAXPROCS(0), 2) + 1 {
				turns.Go(func() { _ = Run(NewContext(t.Context(), busy), scan) })
			}
			turns.Wait()
		}

		all.SetLagging(true)
		if got := took(tenRounds); got != 10*laggingPause {
			t.Errorf("ten rounds took %v", got)
		}
		if got := took(func() { quiet.Pace(4) }); got != 0 {
			t.Errorf("a few steps of another user took %v", got)
		}
		if got := took(twoTurnsInARow); got != (pauseFactor+2)*work {
			t.Errorf("two turns in a row took %v", got)
		}

		<-time.After(2 * calmRound)
		if got := took(func() { quiet.Pace(stepsPerRound) }); got != 0 {
			t.Errorf("the end of a slow round took %v", got)
		}

		all.SetLagging(false)
		<-time.After(maxPause)
		if got := took(tenRounds) + took(twoTurnsInARow); got != 2*work {
			t.Errorf("without a lag it took %v", got)
		}
	})
}

// TestSharesLastWhileUsed: a user gets the same share while a write has a turn in it. Then the share is forgotten.
func TestSharesLastWhileUsed(t *testing.T) {
	var all Shares[string]
	end, err := Write(NewContext(t.Context(), all.Of("a")), MaxWriteWork)
	if err != nil {
		t.Fatal(err)
	}

	runtime.GC()
	if all.Of("a").writes.TryAcquire(1) || !all.Of("b").writes.TryAcquire(1) {
		t.Error("the write does not count for its user, or counts for another")
	}
	end()

	for collections, left := 0, 1; left > 0; collections++ {
		if collections == 10_000 {
			t.Fatalf("%d shares are left", left)
		}

		runtime.GC()
		all.mu.Lock()
		left = len(all.byUser)
		all.mu.Unlock()
	}
}
