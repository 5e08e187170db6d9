package gate

import (
	"context"
	"errors"
	"time"

	"raftsman.dev/node/outcome"
)

// In the state Away, a member is unhealthy, and its clients should use other members. Simply closing new connections
// would make gRPC clients back off for longer and longer, so that they would return late after a recovery. The member
// therefore handles new connections in repeating rounds:
//
//  1. For the first closingTime of a round, it closes them, so that clients with other endpoints move on.
//  2. For the rest of the round, it holds them unanswered.
//  3. At the end, it asks their clients to reconnect, which resets gRPC's backoff.

// The minimum and maximum length of a round. The first rounds are short, because a load balancer may not have noticed
// the fault yet. Later rounds are longer, because each round costs two TLS handshakes per client. A round must be
// shorter than startTimeout.
const (
	minRound = 2 * time.Second
	maxRound = 8 * time.Second
)

// ErrReconnect means that a connection was held until the end of a round. Its client should be asked to reconnect
// without counting this attempt as a failure.
var ErrReconnect = errors.New("connect again")

// AwaitAccept waits until the member accepts a new gRPC connection. On error, the caller must close the connection. The
// error is ErrReconnect, outcome.ErrUseOtherMember, or an error from AwaitStart.
func (g *Gate) AwaitAccept(ctx context.Context) error {
	if err := g.AwaitStart(ctx); err != nil {
		return err
	}

	g.mu.Lock()
	accepts := g.accepts.context()
	elapsed, left := roundAt(time.Since(g.mu.since))
	g.mu.Unlock()

	// accepts is a context that is canceled while the member accepts connections. An error therefore means success.
	if accepts.Err() != nil {
		return nil
	}
	if elapsed < closingTime {
		return outcome.ErrUseOtherMember
	}

	select {
	case <-accepts.Done():
		return nil
	case <-time.After(left):
		return ErrReconnect
	case <-ctx.Done():
		return ctx.Err()
	}
}

// roundAt returns how much of the current round has elapsed and how much is left, given how long the member has been in
// Away. Rounds begin after 0, 2, 4, 8, 16, 24, ... seconds.
func roundAt(lasted time.Duration) (elapsed, left time.Duration) {
	length := minRound
	for length < maxRound && 2*length <= lasted {
		length *= 2
	}

	elapsed = lasted % length
	return elapsed, length - elapsed
}
