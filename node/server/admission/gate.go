package admission

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// gateTimeout is how long a write waits at a Gate.
	gateTimeout = 5 * time.Second
	// proposalBytes is what a write takes in the log's queues in addition to its request.
	proposalBytes = 256
	// maxLaneWrites is how many writes a lane holds, however small they are. Later writes wait for them in the log.
	maxLaneWrites = 1024
	// A write is small if a lane holds minSmallWrites of its size.
	minSmallWrites = 16
)

// The lanes of a Gate.
const (
	smallLane = iota
	largeLane
	lanes
)

// Gate bounds the writes that are being replicated. Writes would also wait at the log's own bound, but in no fair
// order. At the gate, identities take turns.
//
// Small and large writes have separate lanes. In a common one, each large write would wait until the lane is empty, and
// the other identities could write only once in that time.
type Gate struct {
	laneBytes int64
	lanes     [lanes]*semaphore.Weighted
}

// NewGate returns a gate with two lanes of the given bytes. A larger write is alone in its lane.
func NewGate(laneBytes int64) *Gate {
	g := &Gate{laneBytes: laneBytes}
	for lane := range g.lanes {
		g.lanes[lane] = semaphore.NewWeighted(laneBytes)
	}
	return g
}

// Enter waits until a write may be proposed. After a success the caller must call Leave with the same bytes. The error
// is ErrFull after 5 s, or the context's.
func (g *Gate) Enter(ctx context.Context, a *Account, bytes int64) error {
	lane, weight := g.weigh(bytes)
	if g.lanes[lane].TryAcquire(weight) { // it fails while others wait
		return nil
	}

	ctx, cancel := context.WithTimeoutCause(ctx, gateTimeout, ErrFull)
	defer cancel()

	// Only one write of each identity is in the semaphore's queue.
	turn := a.share.Load().writeTurns[lane]
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if g.lanes[lane].Acquire(ctx, weight) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// Leave ends a write.
func (g *Gate) Leave(bytes int64) {
	lane, weight := g.weigh(bytes)
	g.lanes[lane].Release(weight)
}

// weigh returns the lane of a write, and how many of its bytes the write takes.
func (g *Gate) weigh(bytes int64) (lane int, weight int64) {
	weight = max(bytes+proposalBytes, g.laneBytes/maxLaneWrites)
	if weight <= g.laneBytes/minSmallWrites {
		return smallLane, weight
	}
	return largeLane, min(weight, g.laneBytes)
}
