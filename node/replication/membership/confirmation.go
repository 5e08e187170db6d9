package membership

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/replication/wait"
)

// Claim is a peer's statement about this member that would stop the member or change its data directory.
type Claim struct {
	// Question is sent to the other members. For a removal and a divergence only its Claim must be set.
	Question raft.Question
	// Supported, if set, is called whenever at least one member at a known address agrees. Its effect must be
	// reversible.
	Supported func()
	// Confirmed is called when a quorum agrees, at most once for each kind of claim.
	Confirmed func()
}

// Isolation says why a member has closed its peer connections until its next start.
type Isolation struct {
	Claim   raft.Claim
	Problem string
}

// Claims holds claims until a quorum has confirmed or refuted them. It is safe for concurrent use.
type Claims struct {
	// Isolation is nil while the member takes part in its cluster.
	Isolation atomic.Pointer[Isolation]

	wake chan struct{}
	mu   struct {
		sync.Mutex
		added map[raft.Claim]Claim
	}
}

func newClaims() *Claims {
	c := &Claims{wake: make(chan struct{}, 1)}
	c.mu.added = map[raft.Claim]Claim{}
	return c
}

// Add adds a claim, which replaces an earlier one of its kind. It returns at once.
func (c *Claims) Add(claim Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.added[claim.Question.Claim] = claim
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *Claims) moveTo(open map[raft.Claim]Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(open, c.mu.added)
	clear(c.mu.added)
}

// CheckClaims polls the other members about the open claims until ctx ends: at once, and then twice per election
// timeout.
func (s *Service) CheckClaims(ctx context.Context) {
	open := map[raft.Claim]Claim{}
	confirmed := map[raft.Claim]bool{}
	for ctx.Err() == nil {
		if len(open) == 0 {
			select {
			case <-ctx.Done():
			case <-s.Claims.wake:
			}
		}
		s.Claims.moveTo(open)

		for kind, claim := range open {
			if confirmed[kind] {
				delete(open, kind)
				continue
			}

			result := s.checkClaim(ctx, claim)
			confirmed[kind] = result.Confirmed
			if result.Confirmed || result.Refuted {
				delete(open, kind)
			}
		}

		_ = wait.Sleep(ctx, s.ElectionTimeout/2)
	}
}

// checkClaim polls the other members about a claim once, and starts the effects of the result.
func (s *Service) checkClaim(ctx context.Context, claim Claim) transport.PollResult {
	result := s.poll(ctx, claim.Question)
	if result.Supported && claim.Supported != nil {
		claim.Supported()
	}
	if result.Confirmed {
		claim.Confirmed()
	}
	return result
}

// poll completes a question from this member's own state, and asks the other members.
func (s *Service) poll(ctx context.Context, q raft.Question) transport.PollResult {
	own, err := s.Runner.CoreStatus(ctx)
	if err != nil {
		return transport.PollResult{}
	}

	switch q.Claim {
	case raft.ClaimRemoved:
		if _, listed := own.Membership.Find(own.ID); !listed && own.ConfigCommitted {
			return transport.PollResult{Confirmed: true} // this member has seen a quorum commit its removal
		}
		q.Index = own.Config
	case raft.ClaimDiverged:
		if own.Diverged == (raft.Divergence{}) {
			return transport.PollResult{Refuted: true} // a snapshot has replaced the state
		}
		// A checksum covers all earlier commands, and the others keep only their newest ones.
		q.Index, q.Sum = own.StateHash.Index, own.StateHash.Sum
	}

	result := s.Transport.Poll(ctx, q, own.Membership)
	if result.Refuted {
		logging.Warn(s.Logger, "a quorum refutes the claim of a peer about this member", "claim", q.Claim.String())
		if q.Claim == raft.ClaimDiverged {
			runner.Peers{Runner: s.Runner}.ClearDivergence()
		}
	}

	return result
}
