package admission

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

// gateTimeout is how long a write waits at a Gate.
const gateTimeout = 5 * time.Second

// proposalBytes is what a write takes in the log's queues in addition to its request.
const proposalBytes = 256

// Gate bounds the bytes of the writes that are being replicated. Writes would also wait at the log's own bound, but
// in no fair order. At the gate, identities take turns.
type Gate struct {
	limit int64
	bytes *semaphore.Weighted
}

// NewGate returns a gate for the given bytes. A larger write passes alone.
func NewGate(limit int64) *Gate { return &Gate{limit: limit, bytes: semaphore.NewWeighted(limit)} }

// Enter waits until a write may be proposed. After a success the caller must call Leave with the same bytes. The error
// is ErrFull after 5 s, or the context's.
func (g *Gate) Enter(ctx context.Context, a *Account, bytes int64) error {
	bytes = g.weigh(bytes)
	if g.bytes.TryAcquire(bytes) { // it fails while others wait
		return nil
	}

	ctx, cancel := context.WithTimeoutCause(ctx, gateTimeout, ErrFull)
	defer cancel()

	// Only one write of each identity is in the semaphore's queue.
	turn := a.share.Load().writeTurn
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if g.bytes.Acquire(ctx, bytes) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// Leave ends a write.
func (g *Gate) Leave(bytes int64) { g.bytes.Release(g.weigh(bytes)) }

func (g *Gate) weigh(bytes int64) int64 { return min(bytes+proposalBytes, g.limit) }
