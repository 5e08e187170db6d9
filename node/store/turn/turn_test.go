package turn

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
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
