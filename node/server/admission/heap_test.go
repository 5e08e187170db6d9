package admission

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// goLimit is Go's memory limit in these tests.
const goLimit = 200 << 20

// TestShortageDelaysLargeReservations: memory that the rest of the process has taken is missing in the quota, but only
// for the large reservations of an identity that holds much, and only until the measurement is old.
func TestShortageDelaysLargeReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(limit, 10)
		large := open(t, q, alice)
		q.observeHeap(goLimit/100*ceilingPercent-limit/4, goLimit)

		if !large.take(limit/8*3, spareResponse, false) {
			t.Error("a single response may not use the headroom")
		}
		large.Release(limit / 8 * 3)

		for range 1024 {
			large.take(limit/1024, spareResponse, false)
		}
		if large.used < limit/5 || large.used > limit/4+ConnectionBytes {
			t.Errorf("a user has got %d bytes, want nearly %d", large.used, limit/4)
		}
		if err := open(t, q, alice).Reserve(10 << 10); err != nil {
			t.Errorf("a small request of the same user: %v", err)
		}
		if err := large.Reserve(quietBytes); err != nil {
			t.Errorf("a small request on the connection of the responses: %v", err)
		}
		if err := large.Reserve(4 * quietBytes); err == nil {
			t.Error("large requests on that connection are not refused")
		}
		if err := open(t, q, bob).Reserve(2 << 20); err != nil {
			t.Errorf("a large request of another user: %v", err)
		}

		began := time.Now()
		if err := large.Await(t.Context(), limit/4, ResponseTimeout); err != nil || time.Since(began) < shortageLasts {
			t.Errorf("a large response after %v: %v", time.Since(began), err)
		}
	})
}

// TestSuddenReservations: a reservation that is large by itself waits for a new measurement, however old the last one
// is. A second one waits although the first is not allocated when the next measurement is taken.
func TestSuddenReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = limit / 3
		const others = goLimit/100*fullPercent - size*3/2 // memory outside the quota, such as that of leases
		q := New(limit, 10)
		q.setRuntime(&fakeRuntime{collected: func() { q.observeHeap(others, goLimit) }})

		first, second := open(t, q, alice), open(t, q, alice)
		if err := first.Await(t.Context(), size, time.Second); err != nil {
			t.Fatal(err)
		}

		q.observeHeap(others, goLimit)
		if err := second.Await(t.Context(), size, time.Second/2); !errors.Is(err, ErrFull) {
			t.Errorf("before the first is allocated: %v", err)
		}

		q.setRuntime(&fakeRuntime{collected: func() { q.observeHeap(others+q.Used(), goLimit) }})
		if err := second.Await(t.Context(), size, ResponseTimeout); !errors.Is(err, ErrFull) {
			t.Errorf("after the measurement has expired: %v", err)
		}

		first.Release(size)
		if err := second.Await(t.Context(), size, 2*shortageLasts); err != nil {
			t.Errorf("after the first is released: %v", err)
		}
	})
}

// TestPlannedAllocations: requests that wait for a turn with their reservations get the room of the heap once, and not
// again after each collection.
func TestPlannedAllocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const room, size = limit / 4, limit / 128
		const live = goLimit/100*ceilingPercent - room
		q := New(limit, 10)
		a := open(t, q, alice)

		var waiting []func()
		for range 5 {
			q.observeHeap(live, goLimit)
			for a.Reserve(size) == nil {
				waiting = append(waiting, q.PlanAllocation(size))
			}
		}
		if reserved := len(waiting) * size; reserved < room/2 || reserved > room {
			t.Errorf("%d bytes are reserved, want nearly %d", reserved, room)
		}

		for _, done := range waiting {
			done()
		}
		q.observeHeap(live, goLimit)
		if err := a.Reserve(size); err != nil {
			t.Errorf("after the requests have needed less than they reserved: %v", err)
		}
	})
}

// TestExceededLimit: while the process exceeds its limit, an identity that holds much gets no memory for responses and
// reads slowly, although the quota has room. Others do not wait.
func TestExceededLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(limit, 10)
		large, small := open(t, q, alice), open(t, q, bob)
		if err := large.Reserve(limit / minorShare); err != nil {
			t.Fatal(err)
		}

		process := &fakeRuntime{exceeds: true, collected: func() {}}
		q.setRuntime(process)
		if err := large.Await(t.Context(), 1<<20, time.Second); !errors.Is(err, ErrFull) {
			t.Errorf("a response that waits: %v", err)
		}
		if err := (&Reservation{Account: large, Copies: 1}).Add(10 << 10); !errors.Is(err, ErrFull) {
			t.Errorf("a response that grows: %v", err)
		}

		began := time.Now()
		large.delayRead(16 << 10)
		small.delayRead(16 << 10)
		if err := small.Await(t.Context(), 1<<20, time.Second); err != nil || time.Since(began) != maxReadDelay {
			t.Errorf("one read of each and a response of the other user took %v: %v", time.Since(began), err)
		}

		process.exceeds = false
		if err := large.Await(t.Context(), 1<<20, 0); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}

// TestShortageOutlastsItsMeasurement: a process that allocates nothing has no collections. The requests that wait must
// not take that for the end of the shortage, because together they would fill the quota before the next measurement.
func TestShortageOutlastsItsMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(limit, 10)
		a := open(t, q, alice)
		process := &fakeRuntime{}
		process.collected = func() { q.observeHeap(goLimit/100*ceilingPercent-limit/2+q.Used(), goLimit) }
		process.collected()
		q.setRuntime(process)

		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { _ = a.Await(t.Context(), limit/100, 5*shortageLasts) })
		}
		all.Wait()

		if used := q.Used(); used < limit/3 || used > limit/2 {
			t.Errorf("%d bytes are reserved, and the heap has room for %d", used, limit/2)
		}
	})
}

// TestManyWaitersRetryRarely: each attempt takes the quota's lock and may measure the process. Thousands of waiting
// requests of one identity make no more attempts than a hundred do.
func TestManyWaitersRetryRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiters = 2000
		const timeout = 10 * time.Second

		q := New(limit, 10)
		a := open(t, q, alice)
		fill(a, spareResponse)
		process := &fakeRuntime{}
		q.setRuntime(process)

		var all sync.WaitGroup
		for range waiters {
			all.Go(func() {
				if err := a.Await(t.Context(), checkEvery, timeout); !errors.Is(err, ErrFull) {
					t.Errorf("a request for which there is no room has got %v", err)
				}
			})
		}
		all.Wait()

		if want := 2 * int(timeout/sharedRetryInterval); process.checks < waiters || process.checks > want {
			t.Errorf("%d attempts, want %d to %d", process.checks, waiters, want)
		}
	})
}

// fakeRuntime calls collected after each collection.
type fakeRuntime struct {
	exceeds   bool
	checks    int
	collected func()
}

func (r *fakeRuntime) exceedsLimit() bool {
	r.checks++
	return r.exceeds
}

func (r *fakeRuntime) collect(bool) { go r.collected() }

// TestDangerDisconnectsTheLargest: close to the limit, the identity that holds the most loses as many connections as it
// takes. Identities that hold little keep theirs, even if that is not enough.
func TestDangerDisconnectsTheLargest(t *testing.T) {
	const each = 1 << 20
	q := New(2*limit, 100)
	small := open(t, q, bob)
	for range 90 {
		if err := open(t, q, alice).Reserve(each - ConnectionBytes); err != nil {
			t.Fatal(err)
		}
	}

	q.observeHeap(goLimit/100*dangerPercent, goLimit)
	if got := q.dropped.Load(); got != 0 {
		t.Errorf("%d connections were closed at the mark", got)
	}

	q.observeHeap(goLimit/100*ceilingPercent+63*each, goLimit)
	if got := q.dropped.Load(); got != 63 {
		t.Errorf("%d connections were closed, want 63", got)
	}

	q.observeHeap(goLimit, goLimit)
	if small.closed || q.Used() > q.limit/minorShare+ConnectionBytes {
		t.Errorf("%d bytes are left; the small identity is disconnected: %v", q.Used(), small.closed)
	}
}

// TestStarvedApplier: the identity that holds the most loses half of its connections if the collector lacks room and
// the applier lags. One of the two is no reason.
func TestStarvedApplier(t *testing.T) {
	q := New(limit, 100)
	small := open(t, q, bob)
	for range 40 {
		if err := open(t, q, alice).Reserve(1 << 20); err != nil {
			t.Fatal(err)
		}
	}

	const scanned = 60 << 20
	q.observeCollector(scanned/10, scanned)
	q.SetApplierLagging(true)
	q.observeCollector(scanned/2, scanned)
	if got := q.dropped.Load(); got != 0 {
		t.Errorf("%d connections were closed too early", got)
	}

	q.observeCollector(scanned/10, scanned)
	if got := q.dropped.Load(); got != 21 || small.closed {
		t.Errorf("%d connections were closed, want 21; that of the small identity: %t", got, small.closed)
	}
}

// TestFollowHeap: the quota learns of one garbage collection after the other.
func TestFollowHeap(t *testing.T) {
	q := New(limit, 1)
	q.FollowHeap(t.Context())

	measured := map[time.Time]bool{}
	for collections := 0; len(measured) < 4; collections++ {
		if collections == 10_000 {
			t.Fatalf("%d measurements after %d collections", len(measured), collections)
		}

		runtime.GC()
		q.mu.Lock()
		measured[q.mu.heap.shortage.until] = true
		q.mu.Unlock()
	}
}
