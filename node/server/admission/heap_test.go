package admission

import (
	"runtime"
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

		fill(large, spareResponse)
		if large.used < limit/5 || large.used > limit/4+ConnectionBytes {
			t.Errorf("a user has got %d bytes, want nearly %d", large.used, limit/4)
		}
		if err := open(t, q, alice).Reserve(10 << 10); err != nil {
			t.Errorf("a small request of the same user: %v", err)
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

// TestDangerDisconnectsTheLargest: close to the limit, the identity that holds the most loses as many connections as it
// takes. Identities that hold little keep theirs, even if that is not enough.
func TestDangerDisconnectsTheLargest(t *testing.T) {
	const each = 1 << 20
	q := New(limit, 100)
	small := open(t, q, bob)
	for range 50 {
		if err := open(t, q, alice).Reserve(each - ConnectionBytes); err != nil {
			t.Fatal(err)
		}
	}

	q.observeHeap(goLimit/100*dangerPercent, goLimit)
	if got := q.dropped.Load(); got != 0 {
		t.Errorf("%d connections were closed at the mark", got)
	}

	q.observeHeap(goLimit/100*ceilingPercent+30*each, goLimit)
	if got := q.dropped.Load(); got != 30 {
		t.Errorf("%d connections were closed, want 30", got)
	}

	q.observeHeap(goLimit, goLimit)
	if small.closed || q.Used() > limit/minorShare+ConnectionBytes {
		t.Errorf("%d bytes are left; the small identity is disconnected: %v", q.Used(), small.closed)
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
		measured[q.mu.shortage.until] = true
		q.mu.Unlock()
	}
}
