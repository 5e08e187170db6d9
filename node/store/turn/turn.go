// Package turn shares a member's processors and its applier between users.
//
// The fixed limits bound one request, not a thousand of them at once. Go runs all goroutines in rotation, so a thousand
// scans would delay each step of Raft, and each request of another user, by a thousand time slices. And a write waits
// for all writes before it in the log. So each user has a Share, which the context of its requests carries, and
// requests wait for a turn in it before they scan the store, are decoded from many bytes, or give the applier much
// work. Users do not wait for each other here, and a small request for one key takes no turn.
//
// Turns decide only when a request runs, and never its result. Without a Share in the context, nothing waits.
package turn

import (
	"context"
	"runtime"
	"sync"
	"weak"

	"golang.org/x/sync/semaphore"
)

// MaxWriteWork is how much work the writes of one user may have in progress on a member, in the keys of limit.Work. To
// apply that much takes a few milliseconds.
const MaxWriteWork = 20_000

// Share holds the turns of one user. It is safe for concurrent use.
type Share struct {
	processors *semaphore.Weighted
	writes     *semaphore.Weighted
}

// NewShare returns a share with a turn for each processor, so that a user alone can keep all of them busy.
func NewShare() *Share {
	return &Share{
		processors: semaphore.NewWeighted(int64(max(runtime.GOMAXPROCS(0), 2))),
		writes:     semaphore.NewWeighted(MaxWriteWork),
	}
}

// Shares holds the Share of each user for as long as anything uses it. A write keeps its turn after its client has
// left, and the user must not get a new share by connecting again. The zero value is empty. It is safe for concurrent
// use.
type Shares[User comparable] struct {
	mu     sync.Mutex
	byUser map[User]weak.Pointer[Share]
}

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

	if err := s.processors.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.processors.Release(1)
	return work()
}

// Pause ends the turn of the Run that calls it, runs wait, and waits for a new turn. It returns the error of wait.
func Pause(ctx context.Context, wait func() error) error {
	s, ok := ctx.Value(shareKey{}).(*Share)
	if !ok {
		return wait()
	}

	s.processors.Release(1)
	err := wait()
	_ = s.processors.Acquire(context.Background(), 1) // also after ctx has ended, because Run releases it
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
