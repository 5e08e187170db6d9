// Package membership bootstraps clusters and changes their membership: it adds, promotes, moves and removes members.
//
// The leader makes every change through the log. A change may name the configuration index on which it was planned. The
// leader rejects it if another configuration is in force (raft.Change.ExpectedConfig). A change with a joint
// configuration is complete once the final configuration is committed.
//
// A member does not believe a single peer that it was removed, or that its data cannot be used: see Claims.
package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

// requestTimeout is how long a change waits for another one that is in progress. It is etcd's request timeout.
const requestTimeout = 5 * time.Second

// Local holds the cluster that this member belongs to, and records changes on disk. It is safe for concurrent use.
type Local struct {
	dir     *datadir.Dir
	logger  logr.Logger
	joining sync.Mutex // held while the identity on disk changes
	cluster atomic.Uint64
	joined  wait.Signal
}

// NewLocal reads the cluster from the data directory's identity.
func NewLocal(dir *datadir.Dir, logger logr.Logger) *Local {
	l := &Local{dir: dir, logger: logger}
	l.cluster.Store(uint64(dir.Identity().Cluster))
	return l
}

// Cluster returns the cluster that the member belongs to, or 0 for none.
func (l *Local) Cluster() raft.ClusterID { return raft.ClusterID(l.cluster.Load()) }

// Join makes this member join a cluster, and records that on disk. The error matches datadir.ErrForeign if the member
// belongs to another cluster.
func (l *Local) Join(cluster raft.ClusterID) error {
	l.joining.Lock()
	defer l.joining.Unlock()
	if err := l.dir.Join(cluster); err != nil {
		return err
	}
	if l.cluster.Swap(uint64(cluster)) == 0 {
		l.logger.Info("joined a cluster", "cluster", cluster.String())
		l.joined.Notify()
	}
	return nil
}

// awaitCluster returns once the member belongs to a cluster. Errors: the context's.
func (l *Local) awaitCluster(ctx context.Context) error {
	return l.joined.Until(ctx, func() bool { return l.Cluster() != 0 })
}

// MarkRemoved records that the cluster has removed this member, so that the next start creates a new identity.
func (l *Local) MarkRemoved() error {
	l.joining.Lock()
	defer l.joining.Unlock()
	return l.dir.MarkRemoved()
}

// Config configures a Service.
type Config struct {
	Local     *Local
	Runner    *runner.Runner
	Transport *transport.Transport
	// Self describes this member in the membership of a new cluster.
	Self raft.Member
	// Peers are the host:port of other members, as hints to find them.
	Peers []string
	// Managed says that an operator manages the membership.
	Managed         bool
	ElectionTimeout time.Duration
	Logger          logr.Logger
}

// Service changes the membership. It is safe for concurrent use.
type Service struct {
	Config
	Claims        *Claims
	bootstrapping sync.Mutex
}

// New creates the service of a member.
func New(cfg Config) *Service { return &Service{Config: cfg, Claims: newClaims()} }

// Members returns the current membership.
func (s *Service) Members() raft.Membership { return s.Runner.Status().Membership }

// Change starts a membership change and returns the log position of its first entry. Errors: *replica.RefusedError,
// outcome.ErrStopped, or the context's.
func (s *Service) Change(ctx context.Context, c raft.Change) (raft.Position, error) {
	return s.Runner.ChangeMembership(ctx, c)
}

// changeAndWait makes a change. It returns once the change is committed and no joint configuration is in force.
func (s *Service) changeAndWait(ctx context.Context, c raft.Change) (raft.Membership, error) {
	at, err := s.changeWhenSettled(ctx, c)
	if err != nil {
		return raft.Membership{}, clientError(err)
	}

	now, err := s.Runner.AwaitStatus(ctx, func(now *runner.Status) bool {
		return now.Config >= at.Index && now.ConfigSettled()
	})
	if err != nil {
		return raft.Membership{}, err
	}
	return now.Membership, nil
}

// changeWhenSettled starts a change. While another change is in progress, it retries for at most requestTimeout: the
// leader itself makes changes when members have started with new client URLs, see PublishClientURLs.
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
// election timeouts.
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

	status := s.Runner.Status
	hasPeers := func() bool {
		voters, _ := status().Membership.Voters()
		return len(voters) > 1
	}

	for status().Leads() && hasPeers() && ctx.Err() == nil {
		term := status().Term
		if err := s.Runner.TransferLeadership(ctx, 0); errors.Is(err, outcome.ErrStopped) {
			return
		}
		s.awaitStatus(ctx, s.ElectionTimeout, func(now *runner.Status) bool { return !now.Leads() })
		s.awaitStatus(ctx, timeout, func(now *runner.Status) bool {
			electing := now.Term > term && !now.Leads() && now.OtherLeader() == 0
			return !electing
		})
	}
}

// OpenToClients opens the cluster to clients, on every member.
func (s *Service) OpenToClients(ctx context.Context) error {
	_, err := s.Runner.Propose(ctx, kv.Command{Open: true}, 0)
	return err
}

// Bootstrap makes this empty member the first member of a cluster. A repeated call for the same cluster has no effect.
func (s *Service) Bootstrap(ctx context.Context, cluster raft.ClusterID) error {
	s.bootstrapping.Lock()
	defer s.bootstrapping.Unlock()
	if err := s.Local.Join(cluster); err != nil {
		return err
	}
	if err := s.Runner.Bootstrap(ctx, s.Self); err != nil {
		return err
	}
	s.Logger.Info("bootstrapped a cluster", "cluster", cluster.String(), "member", s.Self.ID.String())
	return nil
}

// BootstrapAndOpen bootstraps a new cluster without an operator (--form) and opens it to clients at once. Before that,
// every known peer must report that it has no cluster: a member that has lost its disk must not bootstrap a second
// cluster.
func (s *Service) BootstrapAndOpen(ctx context.Context) error {
	for _, address := range s.Peers {
		if address == s.Self.PeerAddress {
			continue
		}
		if err := s.checkPeerIsNew(ctx, address); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	if err := s.Bootstrap(ctx, raft.ClusterID(datadir.RandomID())); err != nil {
		return fmt.Errorf("bootstrap a cluster: %w", err)
	}

	s.awaitStatus(ctx, 4*s.ElectionTimeout, (*runner.Status).Leads)
	if err := s.OpenToClients(ctx); err != nil {
		return fmt.Errorf("open the cluster to clients: %w", err)
	}
	return nil
}

// peerWaitTimeout is how long --form waits for a peer to start.
const peerWaitTimeout = 5 * time.Minute

func (s *Service) checkPeerIsNew(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, peerWaitTimeout)
	defer cancel()

	tick := time.NewTicker(time.Second)
	defer tick.Stop()

	for {
		peer, err := s.Transport.RequestIdentity(ctx, address)
		switch {
		case err == nil && peer.Member != s.Self.ID && peer.Cluster != 0:
			return fmt.Errorf("peer %s (%s, member %v) already belongs to cluster %v: "+
				"start this member without --form, and add it to that cluster with `etcdctl member add --learner`",
				address, peer.Name, peer.Member, peer.Cluster)
		case err == nil:
			return nil
		}

		s.Logger.Info("waiting for a peer before the bootstrap, because the peer may already have a cluster",
			"peer", address, "error", err.Error())
		select {
		case <-ctx.Done():
			return fmt.Errorf(
				"peer %s does not respond and may already have a cluster: start it, or remove it from --peers: %w",
				address, err)
		case <-tick.C:
		}
	}
}

// ExplainWaiting logs how a member gets into a cluster, if it still has none after five election timeouts.
func (s *Service) ExplainWaiting(ctx context.Context) {
	waiting, cancel := context.WithTimeout(ctx, 5*s.ElectionTimeout)
	defer cancel()

	if s.Local.awaitCluster(waiting) == nil || ctx.Err() != nil {
		return
	}
	if s.Managed {
		s.Logger.Info(
			"this member has no cluster yet: waiting for the operator to bootstrap one, or to add this member to one")
		return
	}

	s.Logger.Info("this member has no cluster yet: to create one, start this member once with --form; "+
		"to join an existing one, add this member with etcdctl member add",
		"peerURL", PeerURL(s.Self.PeerAddress))
}
