// Package membership bootstraps clusters and changes their membership: it adds, promotes, moves, replaces and removes
// members. Without an operator, a Bootstrapper creates the cluster. The package also finalizes upgrades.
//
// The leader makes every change through the log. A change may name the configuration index on which it was planned. The
// leader rejects it if another configuration is in force (raft.Change.ExpectedConfig). A change with a joint
// configuration is complete once the final configuration is committed.
//
// A member does not believe a single peer that it was removed, or that its data cannot be used: see PendingReports.
package membership

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/kv"
)

// requestTimeout is how long a change waits for another one that is in progress. It is etcd's request timeout.
const requestTimeout = 5 * time.Second

// Config configures a Service.
type Config struct {
	Local     *Local
	Runner    *runner.Runner
	Transport *transport.Transport
	Store     *kv.Store
	// Self describes this member in the membership of a new cluster.
	Self raft.Member
	// PeerTLS says that the members connect to each other with TLS.
	PeerTLS bool
	// Managed says that an operator manages the membership.
	Managed         bool
	ElectionTimeout time.Duration
	Logger          logr.Logger
}

// Service changes the membership. It is safe for concurrent use.
type Service struct {
	Config
	PendingReports *PendingReports
	bootstrapping  sync.Mutex
}

// New creates the service of a member.
func New(cfg Config) *Service { return &Service{Config: cfg, PendingReports: newPendingReports()} }

// Members returns the current membership.
func (s *Service) Members() raft.Membership { return s.Runner.Status().Membership }

// SettledMembers returns a committed membership that is not joint and holds every change that was committed before the
// call. It waits at most requestTimeout. Errors: from runner.Runner.Barrier.
func (s *Service) SettledMembers(ctx context.Context) (raft.Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	if err := s.Runner.Barrier(ctx); err != nil {
		return raft.Membership{}, err
	}
	now, err := s.Runner.AwaitStatus(ctx, (*runner.Status).ConfigSettled)
	if err != nil {
		return raft.Membership{}, err
	}
	return now.Membership, nil
}

// Change starts a membership change and returns the log position of its first entry. Errors: *replica.RefusedError,
// outcome.ErrStopped, or the context's.
func (s *Service) Change(ctx context.Context, c raft.Change) (raft.Position, error) {
	return s.Runner.ChangeMembership(ctx, c)
}

// changeAndWait makes a change. It returns once the change is committed and no joint configuration is in force, or with
// outcome.ErrLeaderChanged once a later leader's log turns out to lack it.
func (s *Service) changeAndWait(ctx context.Context, c raft.Change) (raft.Membership, error) {
	at, err := s.changeWhenSettled(ctx, c)
	if err != nil {
		return raft.Membership{}, clientError(err)
	}

	now, err := s.Runner.AwaitStatus(ctx, func(now *runner.Status) bool {
		if now.Config < at.Index {
			return now.Term > at.Term // the entry was removed from the log
		}
		return now.ConfigSettled()
	})
	if err != nil {
		return raft.Membership{}, err
	}

	// A later leader may have replaced the entry by a change of its own, so the index alone proves nothing then.
	inForce := now.ConfigSettled() && hasEffect(now.Membership, c)
	if now.Term > at.Term && !inForce {
		return raft.Membership{}, outcome.ErrLeaderChanged
	}
	return now.Membership, nil
}

// hasEffect reports whether a membership is one that a client's change asks for.
func hasEffect(m raft.Membership, c raft.Change) bool {
	for _, added := range c.AddLearners {
		if _, ok := m.Find(added.ID); !ok {
			return false
		}
	}

	for _, moved := range c.UpdateAddresses {
		if x, _ := m.Find(moved.ID); x.PeerAddress != moved.PeerAddress {
			return false
		}
	}

	for _, id := range c.Promote {
		if x, _ := m.Find(id); x.Suffrage != raft.SuffrageVoter {
			return false
		}
	}

	for _, id := range c.Remove {
		if _, ok := m.Find(id); ok {
			return false
		}
	}

	return true
}

// changeWhenSettled starts a change. While another change is in progress, it retries for at most requestTimeout: the
// leader itself makes changes when members have started with new client URLs, see Maintain.
func (s *Service) changeWhenSettled(ctx context.Context, c raft.Change) (raft.Position, error) {
	retrying, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	for {
		before := s.Runner.Status()
		at, err := s.Change(ctx, c)
		var refused *replica.RefusedError
		if !errors.As(err, &refused) || refused.Reason != raft.RefusedInFlight {
			return at, err
		}

		// The leader's answer changes only with a commit, or with the end of its leadership.
		_, err = s.Runner.AwaitStatus(retrying, func(now *runner.Status) bool {
			settled := now.Commit > before.Commit && now.ConfigSettled()
			return settled || now.LeaderTerm() != before.LeaderTerm()
		})
		if errors.Is(err, outcome.ErrStopped) {
			return raft.Position{}, err
		}
		if err != nil {
			return raft.Position{}, refused
		}
	}
}

// awaitStatus reports whether the status has met a condition before the timeout, the end of ctx and the runner's stop.
func (s *Service) awaitStatus(ctx context.Context, timeout time.Duration, condition func(*runner.Status) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	_, err := s.Runner.AwaitStatus(ctx, condition)
	return err == nil
}

// clientError translates a refusal of the core to an error of package outcome.
func clientError(err error) error {
	var refused *replica.RefusedError
	if !errors.As(err, &refused) {
		return err
	}

	known := map[raft.Refusal]error{
		raft.RefusedNoLeader:      outcome.ErrNotLeader,
		raft.RefusedUnknownMember: outcome.ErrMemberNotFound,
		raft.RefusedExists:        outcome.ErrMemberExists,
		raft.RefusedLagging:       outcome.ErrLearnerNotReady,
		raft.RefusedInvalid:       outcome.ErrLastVoter,
		raft.RefusedNoSpace:       outcome.ErrNoSpace,
	}

	return cmp.Or(known[refused.Reason], outcome.ErrUnhealthy)
}

// Transfer transfers leadership to a voter, or to any voter if to is 0. It waits for the new leader, at most two
// election timeouts. Errors: outcome.ErrTransferFailed if no such voter leads by then, and the errors of Change.
func (s *Service) Transfer(ctx context.Context, to raft.MemberID) error {
	if err := s.Runner.TransferLeadership(ctx, to); err != nil {
		return err
	}

	moved := func(now *runner.Status) bool {
		leader := now.OtherLeader()
		return leader != 0 && (to == 0 || leader == to)
	}
	if !s.awaitStatus(ctx, 2*s.ElectionTimeout, moved) {
		return outcome.ErrTransferFailed
	}
	return nil
}

// GiveUpLeadership transfers leadership before this member stops. It waits until another member leads, at most for the
// timeout. This member must run until then, because the next leader may need its vote. If this member only steps down
// because it has lost its quorum, GiveUpLeadership does not wait for another leader.
func (s *Service) GiveUpLeadership(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for ctx.Err() == nil {
		before := s.Runner.Status()
		voters, _ := before.Membership.Voters()
		if !before.Leads() || len(voters) <= 1 {
			return
		}

		// A transfer that is refused or fails is repeated after an election timeout.
		if err := s.Runner.TransferLeadership(ctx, 0); errors.Is(err, outcome.ErrStopped) {
			return
		}
		s.awaitStatus(ctx, s.ElectionTimeout, func(now *runner.Status) bool { return !now.Leads() })

		s.awaitStatus(ctx, timeout, func(now *runner.Status) bool {
			electing := now.Term > before.Term && !now.Leads() && now.OtherLeader() == 0
			return !electing
		})
	}
}
