package fair

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/hack/seeds"
)

// This file checks the latency that a Queue provides under overload, on a fake clock. Hundreds of simulated clients
// keep the queue full with jobs of one size, and the test measures how long a single job of the other size takes. The
// queues are random variations of the three that package admission uses.

// partTime is how long a job holds the resource for each of its parts.
const partTime = time.Millisecond

// job is a piece of work that yields the resource between its parts.
type job struct {
	Request
	parts int
}

func (j job) run(ctx context.Context, q *Queue, user User) error {
	ticket := q.Ticket(user)
	defer ticket.Done()

	j.Timeout = time.Second
	err := ticket.Admit(ctx, j.Request)
	for left := j.parts; left > 0 && err == nil; left-- {
		<-time.After(partTime)
		if left > 1 {
			err = ticket.Yield(ctx, j.Request)
		}
	}
	return err
}

// resource describes one of package admission's queues, with a typical short job and a typical long job.
type resource struct {
	name        string
	capacity    int64
	short, long job
}

// randomResources returns the three queues with random sizes. For the processors, a long job has many parts. For memory
// and writes, it has a large cost of 1/24 to 1/2 of the capacity. A short job costs over 16 times less, which puts it
// into another size class, and so into another of its user's FIFO queues (flows).
func randomResources(random *rand.Rand) []resource {
	const bytes = 1 << 20
	large := int64(bytes / (2 + random.IntN(23)))
	small := large / int64(17+random.IntN(8))

	return []resource{{
		name:     "processors",
		capacity: 1 + random.Int64N(4),
		short:    job{Request{Cost: 1}, 1},
		long:     job{Request{Cost: 1, Length: Long}, 2 + random.IntN(20)},
	}, {
		name:     "memory",
		capacity: bytes,
		short:    job{Request{Cost: small, Headroom: 16}, 1},
		long:     job{Request{Cost: large, Headroom: 16}, 1},
	}, {
		name:     "writes",
		capacity: bytes,
		short:    job{Request{Cost: small}, 1},
		long:     job{Request{Cost: large}, 1},
	}}
}

// timeBehind returns how long the measured job of user "0" takes under load. The load consists of the given number of
// clients, which are spread over the given number of users, including "0", and run the repeated job in a loop.
func timeBehind(t *testing.T, r resource, measured, repeated job, users, clients int) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		q := New(r.name, r.capacity, "units")
		// Keep the queue full until all clients are waiting, so that the measured job arrives last.
		blocker := q.Ticket(User{})
		blocker.Add(r.capacity)

		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for ctx.Err() == nil {
					_ = repeated.run(ctx, q, User{fmt.Sprint(i % users), Normal})
				}
			})
		}
		synctest.Wait()

		began := time.Now()
		time.AfterFunc(partTime, blocker.Done)
		if err := measured.run(ctx, q, User{"0", Normal}); err != nil {
			t.Errorf("%+v: measured job: error = %v, want nil", r, err)
		}
		took = time.Since(began) - partTime

		cancel()
		all.Wait()
	})
	return took
}

// TestShortAndLongWork checks that short work does not wait for any user's backlog of long work, and that a flood of
// short work does not starve long work. The latency bounds depend on the number of users, but not on the number of
// requests.
func TestShortAndLongWork(t *testing.T) {
	for _, seed := range seeds.Of(t, 100) {
		random := rand.New(rand.NewPCG(seed, 0))
		for _, r := range randomResources(random) {
			users := 1 + random.IntN(3)
			clients := 200 + random.IntN(500)
			// round is the longest that one part of the measured job may take. Its flow has only half of user 0's
			// share, so every user may be served twice before it. The part itself takes one more partTime.
			round := time.Duration(2*users+1) * partTime

			if took := timeBehind(t, r, r.short, r.long, users, clients); took > round {
				t.Errorf("seed %d, %+v: short work took %v, want at most %v", seed, r, took, round)
			}

			// A queue with a strict capacity does not hold capacity back for a waiting request, because that would
			// delay short work. Limit the flood so that the long job still fits, with an eighth to spare for its
			// headroom.
			if r.long.Headroom > 0 {
				clients = min(clients, int((r.capacity*7/8-r.long.Cost)/r.short.Cost))
			}
			bound := time.Duration(r.long.parts) * round
			if took := timeBehind(t, r, r.long, r.short, users, clients); took > bound {
				t.Errorf("seed %d, %+v: long work took %v, want at most %v", seed, r, took, bound)
			}
		}
	}
}
