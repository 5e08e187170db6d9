// Package turn shares a member's processors and its applier between users.
//
// The fixed limits bound one request, not a thousand of them at once. Go runs all goroutines in rotation, so a thousand
// scans would delay each step of Raft, and each request of another user, by a thousand time slices. And a write waits
// for all writes before it in the log. So each user has a Share, which the context of its requests carries, and
// requests wait for a turn in it before they scan the store, are decoded from many bytes, or give the applier much
// work. Users do not wait for each other here, and a small request for one key takes no turn.
//
// Small steps, such as a frame or a request for one key, add up as well. They are paced: after a few of them, the
// user's next steps wait until the other runnable goroutines have run (Share.Pace).
//
// The applier is one goroutine among those of all users, but every write and every linearizable read waits for it.
// While it lags, each user therefore gets only a small part of the time (Shares.SetLagging).
//
// Turns decide only when a request runs, and never its result. Without a Share in the context, nothing waits.
package turn

import (
	"cmp"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// MaxWriteWork is how much work the writes of one user may have in progress on a member, in the keys of limit.Work. To
// apply that much takes a few milliseconds.
const MaxWriteWork = 20_000

// Share holds the turns of one user. It is safe for concurrent use.
type Share struct {
	processors *semaphore.Weighted
	writes     *semaphore.Weighted
	lagging    *atomic.Bool

	pace struct {
		sync.Mutex
		steps int       // of the current round
		began time.Time // of the current round
	}
}

// NewShare returns a share with a turn for each processor, so that a user alone can keep all of them busy.
func NewShare() *Share {
	return &Share{
		processors: semaphore.NewWeighted(int64(max(runtime.GOMAXPROCS(0), 2))),
		writes:     semaphore.NewWeighted(MaxWriteWork),
		lagging:    new(atomic.Bool),
	}
}

const (
	// stepsPerRound is how many steps a user takes in one round of Go's scheduler: about a millisecond of work.
	stepsPerRound = 64
	// A user whose round has lasted longer than calmRound causes little work, and does not wait.
	calmRound = 100 * time.Millisecond
	// While the applier lags, a user pauses for laggingPause after each round. After a turn on a processor, that turn
	// stays unused for pauseFactor times as long as it took, and at most for maxPause.
	laggingPause = 10 * time.Millisecond
	pauseFactor  = 10
	maxPause     = 250 * time.Millisecond
)

// Pace precedes some small steps of the user, and waits briefly if the processors are busy. However many connections
// and streams the user has, it adds work no faster than the scheduler's queue drains, so that queue stays short for
// other users and for Raft. With an idle processor it waits only for a lagging applier.
func (s *Share) Pace(steps int) {
	s.pace.Lock() // here the user's other goroutines wait without being runnable
	defer s.pace.Unlock()

	if s.pace.steps == 0 {
		s.pace.began = time.Now()
	}
	s.pace.steps += steps
	if s.pace.steps < stepsPerRound {
		return
	}

	s.pace.steps = 0
	switch {
	case time.Since(s.pace.began) > calmRound:
	case s.lagging.Load():
		<-time.After(laggingPause)
	default:
		runtime.Gosched()
	}
}

// beginTurn waits for a turn on a processor. The error is the context's.
func (s *Share) beginTurn(ctx context.Context) error {
	if s.processors.TryAcquire(1) {
		return nil
	}
	if err := s.processors.Acquire(ctx, 1); err != nil {
		return err
	}

	// Go runs a goroutine that another one has woken before those that it has preempted. Requests that pass a turn on
	// to each other would keep the applier from its next time slice.
	runtime.Gosched()
	return nil
}

// endTurn ends a turn on a processor that began at a time.
func (s *Share) endTurn(began time.Time) {
	if !s.lagging.Load() {
		s.processors.Release(1)
		return
	}
	time.AfterFunc(min(pauseFactor*time.Since(began), maxPause), func() { s.processors.Release(1) })
}

// Shares holds the Share of each user for as long as anything uses it. A write keeps its turn after its client has
// left, and the user must not get a new share by connecting again. The zero value is empty. It is safe for concurrent
// use.
type Shares[User comparable] struct {
	mu     sync.Mutex
	byUser map[User]weak.Pointer[Share]

	lagging atomic.Bool
}

// SetLagging reports whether committed entries wait for the applier. Meanwhile all users pause between their turns and
// rounds. A user with few requests hardly notices that.
func (all *Shares[User]) SetLagging(lagging bool) { all.lagging.Store(lagging) }

// Lagging returns the last argument of SetLagging.
func (all *Shares[User]) Lagging() bool { return all.lagging.Load() }

// Of returns the share of a user.
func (all *Shares[User]) Of(user User) *Share {
	all.mu.Lock()
	defer all.mu.Unlock()

	if s := all.byUser[user].Value(); s != nil {
		return s
	}
	if all.byUser == nil {
		all.byUser = map[User]weak.Pointer[Share]{}
	}

	s := NewShare()
	s.lagging = &all.lagging
	all.byUser[user] = weak.Make(s)
	runtime.AddCleanup(s, all.forget, user)
	return s
}

func (all *Shares[User]) forget(user User) {
	all.mu.Lock()
	defer all.mu.Unlock()

	if all.byUser[user].Value() == nil {
		delete(all.byUser, user)
	}
}

type shareKey struct{}

// NewContext returns a context whose requests take their turns in s.
func NewContext(ctx context.Context, s *Share) context.Context {
	return context.WithValue(ctx, shareKey{}, s)
}

// Run waits for a turn on a processor, and runs work in it. work must not wait for a client, for another member or for
// another turn, except in Pause. The error is that of work or of the context.
func Run(ctx context.Context, work func() error) error {
	s, ok := ctx.Value(shareKey{}).(*Share)
	if !ok {
		return work()
	}

	if err := s.beginTurn(ctx); err != nil {
		return err
	}
	defer s.endTurn(time.Now())
	return work()
}

// GiveWay precedes some steps of long work in a turn, and paces them while the applier lags. The pause after the turn
// would come too late for the applier.
func GiveWay(ctx context.Context, steps int) {
	if s, ok := ctx.Value(shareKey{}).(*Share); ok && s.lagging.Load() {
		s.Pace(steps)
	}
}

// Spread calls step until it reports that no more work is left, on up to n goroutines at once: in the turn of the Run
// that calls it, and in other turns of the user. It keeps those only while no request waits for them and the applier
// does not lag. A step should take about a millisecond. Spread waits for all calls, and returns the first error.
func Spread(ctx context.Context, n int, step func() (more bool, err error)) (err error) {
	var others errgroup.Group
	if s, ok := ctx.Value(shareKey{}).(*Share); ok {
		for range n - 1 {
			others.Go(func() error { return s.runWhileFree(step) })
		}
	}

	for more := true; more && err == nil; {
		if more, err = step(); more {
			GiveWay(ctx, stepsPerRound)
		}
	}
	return cmp.Or(err, others.Wait())
}

// runWhileFree runs each step in a turn of its own, for as long as it gets one without waiting.
func (s *Share) runWhileFree(step func() (more bool, err error)) error {
	for !s.lagging.Load() && s.processors.TryAcquire(1) {
		more, err := step()
		s.processors.Release(1)
		if !more || err != nil {
			return err
		}
	}
	return nil
}

// Pause ends the turn of the Run that calls it, runs wait, and waits for a new turn. It returns the error of wait.
func Pause(ctx context.Context, wait func() error) error {
	s, ok := ctx.Value(shareKey{}).(*Share)
	if !ok {
		return wait()
	}

	s.processors.Release(1)
	err := wait()
	_ = s.beginTurn(context.Background()) // also after ctx has ended, because Run releases it
	return err
}

// Write waits until a write with that much work may be proposed, and returns the function that ends its turn. One with
// MaxWriteWork or more runs alone. The error is the context's.
func Write(ctx context.Context, work int) (end func(), err error) {
	s, ok := ctx.Value(shareKey{}).(*Share)
	if !ok {
		return func() {}, nil
	}

	amount := int64(min(work, MaxWriteWork))
	if err := s.writes.Acquire(ctx, amount); err != nil {
		return nil, err
	}
	return func() { s.writes.Release(amount) }, nil
}
