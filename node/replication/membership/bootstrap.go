package membership

import (
	"context"
	"fmt"
	"time"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

// OpenToClients opens the cluster to clients, on every member. Errors as for runner.Runner.Propose.
func (s *Service) OpenToClients(ctx context.Context) error {
	_, err := s.Runner.Propose(ctx, kv.Command{Open: true}, 0)
	return err
}

// Bootstrap makes this empty member the first member of a cluster. A repeated call for the same cluster has no effect.
// Errors: one that matches datadir.ErrForeign if the member belongs to another cluster, and those of
// runner.Runner.Bootstrap.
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
// cluster. Errors: a peer has a cluster or does not respond, and those of Bootstrap and OpenToClients.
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

// checkPeerIsNew returns an error if another member at this address has a cluster.
func (s *Service) checkPeerIsNew(ctx context.Context, address string) error {
	peer, err := s.awaitPeer(ctx, address)
	if err != nil {
		return fmt.Errorf("peer %s does not respond and may already have a cluster: "+
			"start it, or remove it from --peers: %w", address, err)
	}

	if peer.Member != s.Self.ID && peer.Cluster != 0 {
		return fmt.Errorf("peer %s (%s, member %v) already belongs to cluster %v: "+
			"start this member without --form, and add it to that cluster with `etcdctl member add --learner`",
			address, peer.Name, peer.Member, peer.Cluster)
	}
	return nil
}

// awaitPeer requests the identity of the member at an address once a second, for at most peerWaitTimeout. It returns
// the error of the last request.
func (s *Service) awaitPeer(ctx context.Context, address string) (transport.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, peerWaitTimeout)
	defer cancel()

	for {
		next := time.Now().Add(time.Second)
		peer, err := s.Transport.RequestIdentity(ctx, address)
		if err == nil {
			return peer, nil
		}

		s.Logger.Info("waiting for a peer before the bootstrap, because the peer may already have a cluster",
			"peer", address, "error", err.Error())
		if wait.Sleep(ctx, time.Until(next)) != nil {
			return transport.Identity{}, err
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
