package fair

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// batch describes count identical requests from one user.
type batch struct {
	user  User
	count int
	cost  int64
}

// admissionOrder adds the batches to a full queue, frees the queue, and returns the concatenated user names in the
// order in which the requests were admitted. The queue has a capacity of 1, so it admits one request at a time.
func admissionOrder(t *testing.T, batches ...batch) (names string) {
	synctest.Test(t, func(t *testing.T) {
		q := New("test", 1, "bytes")
		blocker := q.Ticket(User{})
		blocker.Add(1)

		var all sync.WaitGroup
		for _, b := range batches {
			for range b.count {
				all.Go(func() {
					ticket := q.Ticket(b.user)
					defer ticket.Done()
					if ticket.Admit(t.Context(), Request{Cost: b.cost, Timeout: time.Hour}) == nil {
						names += b.user.Name
					}
				})
				synctest.Wait()
			}
		}

		blocker.Done()
		all.Wait()
	})
	return names
}

// TestOrderFollowsCostAndClass checks that users are served in proportion to their class, and inversely to their costs.
// Ties go to the user who has queued first.
func TestOrderFollowsCostAndClass(t *testing.T) {
	a := User{"a", Normal}
	b := User{"b", Normal}
	system := User{"r", System}
	background := User{"z", Background}

	for name, c := range map[string]struct {
		batches []batch
		want    string // the user name of each admitted request, in order
	}{
		"users with equal costs alternate": {
			batches: []batch{{user: a, count: 5, cost: 1}, {user: b, count: 2, cost: 1}},
			want:    "ababaaa",
		},
		"a request of cost 4 counts as four requests of cost 1": {
			batches: []batch{{user: a, count: 3, cost: 4}, {user: b, count: 7, cost: 1}},
			want:    "bbbabbbbaa",
		},
		"a System user gets eight admissions for each one of a Normal user": {
			batches: []batch{{user: a, count: 2, cost: 1}, {user: system, count: 10, cost: 1}},
			want:    "rrrrrrrarrra",
		},
		"a Normal user gets eight admissions for each one of a Background user": {
			batches: []batch{{user: a, count: 12, cost: 1}, {user: background, count: 2, cost: 1}},
			want:    "aaaaaaaazaaaaz",
		},
	} {
		if got := admissionOrder(t, c.batches...); got != c.want {
			t.Errorf("%s: admission order = %s, want %s", name, got, c.want)
		}
	}
}

// TestFlowsDivideTheShare checks that a user cannot get a larger share by sending requests of several kinds. The costs
// 63 and 64 fall into different size classes, so user a waits in two FIFO queues (flows), and user b in one. User b
// must still get about half of the admissions, not a third.
func TestFlowsDivideTheShare(t *testing.T) {
	a, b := User{"a", Normal}, User{"b", Normal}
	got := admissionOrder(t, batch{a, 40, 63}, batch{a, 40, 64}, batch{b, 40, 64})
	if n := strings.Count(got[:40], "b"); n < 19 {
		t.Errorf("b got %d of the first 40 admissions, want at least 19 (order: %s)", n, got)
	}
}

// TestLargeRequestBlocksNoSmallerOne checks that a request which does not fit times out without holding up a smaller
// request of the same user.
func TestLargeRequestBlocksNoSmallerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Once 500 bytes are free, the request for 400 fits, but the earlier request for 600 never does. A headroom
		// makes the capacity a strict limit.
		q := New("test", 1000, "bytes")
		holder := q.Ticket(User{})
		holder.Add(1000)

		rejected := make(chan error)
		large := Request{Cost: 600, Headroom: 100, Timeout: time.Minute}
		go func() { rejected <- q.Ticket(User{"a", Normal}).Admit(t.Context(), large) }()
		synctest.Wait()
		time.AfterFunc(time.Second, func() { holder.Add(-500) })

		smaller := Request{Cost: 400, Headroom: 100, Timeout: 2 * time.Second}
		if err := q.Ticket(User{"a", Normal}).Admit(t.Context(), smaller); err != nil {
			t.Errorf("smaller request: error = %v, want nil", err)
		}
		if err := <-rejected; !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "900 of 1000") {
			t.Errorf("large request: error = %v, want ErrFull with 900 of 1000 bytes in use", err)
		}
		if _, waits := q.waits.Buckets(); waits != 2 {
			t.Errorf("counted %d waits, want 2", waits)
		}
		if got := q.rejected.Load(); got != 1 {
			t.Errorf("counted %d rejections, want 1", got)
		}
	})
}

// TestInvariants makes random calls on ten tickets, and checks the queue's bookkeeping after each call; see
// checkInvariants.
func TestInvariants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		q := New("test", 1000, "bytes")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		anyUser := func() User { return User{Class: Class(random.IntN(3))} }
		tickets := make([]*Ticket, 10)
		for i := range tickets {
			tickets[i] = q.Ticket(anyUser())
		}

		for range 5000 {
			i := random.IntN(len(tickets))
			r := Request{
				Cost:     random.Int64N(300),
				Headroom: 8 << random.IntN(2),
				// The timeout is in nanoseconds, and the fake clock advances by 1 ns per call.
				Timeout: time.Duration(random.IntN(100)),
			}
			switch random.IntN(6) {
			case 0:
				tickets[i].Done()
				tickets[i].Add(-7) // a release after Done must have no effect
				tickets[i] = q.Ticket(anyUser())
			case 1:
				tickets[i].Move(anyUser())
			case 2:
				tickets[i].Add(-tickets[i].Held() / 2)
			default:
				go tickets[i].Admit(ctx, r)
			}

			<-time.After(1)
			synctest.Wait()
			checkInvariants(t, q, tickets)
		}
	})
}

// checkInvariants checks that the total usage and each user's usage equal the sums of their tickets, that the capacity
// is not exceeded, and that no request that could be admitted next is waiting although it fits.
func checkInvariants(t *testing.T, q *Queue, tickets []*Ticket) {
	var total int64
	held := map[User]int64{}
	for _, ticket := range tickets {
		held[ticket.user] += ticket.Held()
		total += ticket.Held()
	}

	if q.Used() != total {
		t.Fatalf("Used = %d, want %d (the sum of all tickets)", q.Used(), total)
	}
	if total > q.Capacity() {
		t.Fatalf("the tickets hold %d, want at most the capacity %d", total, q.Capacity())
	}
	for user, want := range held {
		if got := q.Held(user); got != want {
			t.Fatalf("Held(%v) = %d, want %d (the sum of the user's tickets)", user, got, want)
		}
	}
	for _, s := range q.FlowHeads() {
		if q.Used() < q.Capacity() && q.Missing(s.User, s.Request) <= 0 {
			t.Fatalf("request %+v is still waiting although it fits", s)
		}
	}
}

// The ticket of an evicted connection is closed a moment before its socket. A request that fails in between must not
// get the code Canceled, because clients do not retry it.
func TestClosedTicketIsNoCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New("test", 1000, "bytes")
		q.Ticket(User{}).Add(1000)
		request := Request{Cost: 600, Headroom: 100, Timeout: time.Minute}

		evicted := q.Ticket(User{"a", Normal})
		time.AfterFunc(time.Second, evicted.Done)
		if err := evicted.Admit(t.Context(), request); !errors.Is(err, errClosed) {
			t.Errorf("closed ticket: error = %v, want %v", err, errClosed)
		}

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if err := q.Ticket(User{"a", Normal}).Admit(ctx, request); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled request: error = %v, want %v", err, context.Canceled)
		}
	})
}
