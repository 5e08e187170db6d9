package gate

import (
	"context"
	"errors"
	"time"

	"raftsman.dev/node/outcome"
)

// The length of a round of Away. The first rounds are short, because a load balancer may not have noticed the fault
// yet. Later rounds are longer, because each round costs two TLS handshakes for each client. They must stay below
// startTimeout.
const (
	minRound = 2 * time.Second
	maxRound = 8 * time.Second
)

// ErrReconnect means that a connection has waited for a whole round, and that its client should connect again without
// counting this attempt as a failure.
var ErrReconnect = errors.New("connect again")

// AwaitAccept waits until the member accepts a new gRPC connection. After an error, the caller must close the
// connection. Errors: ErrReconnect, outcome.ErrUseOtherMember, and those of AwaitStart.
func (g *Gate) AwaitAccept(ctx context.Context) error {
	if err := g.AwaitStart(ctx); err != nil {
		return err
	}

	g.mu.Lock()
	accepts := g.accepts.context()
	elapsed, left := roundAt(time.Since(g.mu.since))
	g.mu.Unlock()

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

// roundAt returns how much of the current round has elapsed and how much is left, once Away has lasted for the given
// time. The rounds begin after 0, 2, 4, 8, 16, 24, ... seconds.
func roundAt(lasted time.Duration) (elapsed, left time.Duration) {
	length := minRound
	for length < maxRound && 2*length <= lasted {
		length *= 2
	}

	elapsed = lasted % length
	return elapsed, length - elapsed
}
