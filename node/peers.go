package node

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/repair"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/version"
)

// peerIdentity returns the identity that this member sends in a peer handshake.
func (m *Member) peerIdentity() transport.Identity {
	return transport.Identity{
		Member:      m.identity.Member,
		Cluster:     m.membership.Local.Cluster(),
		Incarnation: m.identity.Incarnation,
		RunID:       m.runID,
		Name:        m.identity.Name,
		Address:     m.cfg.AdvertisePeer,
		ClientURLs:  strings.Join(m.cfg.AdvertiseClient, ","),
	}
}

// peerVersions returns the range of cluster versions in which this member can work with a peer.
func (m *Member) peerVersions() version.Range {
	return version.Range{Lowest: m.disk.Store.Version(), Highest: m.cfg.ClusterVersions.Highest}
}

// dialPeer connects to a peer, with TLS if it is configured.
func (m *Member) dialPeer(ctx context.Context, address string) (net.Conn, error) {
	return m.servers.certs.DialPeer(ctx, m.connectTCP, address)
}

// connectTCP opens a TCP connection with a short timeout, because the address may be stale. Once the peer has answered,
// the TLS handshake may use the rest of ctx's time. The timeout grows with the election timeout so that slow links can
// connect, but the transport allows at most 5 s for TCP and TLS together.
func (m *Member) connectTCP(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*max(time.Second, m.cfg.ElectionTimeout))
	defer cancel()
	return m.cfg.Dial(ctx, network, address)
}

// handler implements transport.Handler by combining several components. runner.Peers receives messages and snapshots,
// membership.Local joins a cluster, and membership.Reports handles what peers report about this member.
type handler struct {
	runner.Peers
	*membership.Local
	membership.Reports
	repair *repair.Service
}

// Answer routes a peer's question to the component that can answer it.
func (h handler) Answer(ctx context.Context, from raft.MemberID, q raft.Question) (raft.Answer, error) {
	if q.Report == raft.ReportStoreReplaceable {
		return h.repair.Answer(from, q), nil
	}
	return h.Peers.Answer(ctx, from, q)
}

// reports returns the handler for what peers report about this member, for example that it has been removed.
func (m *Member) reports() membership.Reports {
	return membership.Reports{
		Service:       m.membership,
		Incarnation:   m.identity.Incarnation,
		Program:       m.cfg.Program,
		DataDir:       m.cfg.DataDir,
		StorageFailed: m.storageFailed,
		RejectClients: func() {
			m.readiness.Disable()
			m.endStreams()
			m.runner.RejectRequests()
		},
		RemovalRecorded: func() {
			// Like etcd, exit after being removed. Under the operator, keep running instead: the operator needs to read
			// the member's status, and then deletes the Pod itself.
			if !m.cfg.Managed {
				close(m.removed)
			}
		},
		Fail: func(err error) {
			m.cancel() // an isolated member has nothing to drain
			m.fail(err)
		},
	}
}

// environment implements runner.Env, through which the runner calls the member's other components.
type environment struct{ *Member }

// StorageFailed stops the member.
func (env environment) StorageFailed(err error) { env.storageFailed(err) }

// OthersHold asks the other members whether they hold the state up to index, so that this member's store can be
// discarded.
func (env environment) OthersHold(ctx context.Context, index raft.Index) bool {
	return env.repair.OthersHold(ctx, index)
}

// DiscardStore makes Run restart the member without its store.
func (env environment) DiscardStore() { env.fail(storage.ErrOutdated) }

// Send sends messages to peers.
func (env environment) Send(msgs []raft.Message) { env.transport.Send(msgs) }

// SendSnapshot opens a separate connection to a peer, and runs the snapshot protocol on it.
func (env environment) SendSnapshot(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error {
	err := env.transport.SendSnapshot(ctx, to, protocol)
	if errors.Is(err, transport.ErrRejected) {
		err = errors.Join(err, snapshot.ErrRejected)
	}
	return err
}

// KeepsHistory implements runner.Env.
func (env environment) KeepsHistory() bool { return env.watch.KeepsHistory() }

// MembershipChanged updates the peers of the clock and of the transport. A member that has not joined a cluster has no
// peers, and waits for the leader to connect to it.
func (env environment) MembershipChanged(now raft.Membership) {
	if env.transport == nil {
		return // open calls this method again once the transport exists
	}

	env.clock.SetMembership(now)

	var all []transport.Peer
	for _, x := range now.Members {
		all = append(all, transport.Peer{ID: x.ID, Addresses: []string{x.PeerAddress}})
	}
	env.transport.SetPeers(all)
}

// Removed asks the other members to confirm that this member was removed.
func (env environment) Removed() { env.reports().Removed() }

// Events logs the Raft core's events, and handles those that were caused by a peer's message.
func (env environment) Events(events []raft.Event) {
	for _, e := range events {
		env.runner.LogEvent(e)
		switch e := e.(type) {
		case raft.Diverged:
			if e.Affected == env.identity.Member {
				env.confirmDivergence(e.Divergence)
			}
		case raft.CommittedConflict:
			env.reports().Conflict(e)
		case replica.MessageRejected:
			env.transport.Disconnect(e.From)
		}
	}
}

// confirmDivergence asks the other members whether this member's state has diverged, because a single peer may be
// wrong.
func (env environment) confirmDivergence(d raft.Divergence) {
	env.membership.PendingReports.Add(membership.PendingReport{
		Question:  raft.Question{Report: raft.ReportDiverged},
		Confirmed: func() { env.diverged(d) },
	})
}

// diverged marks the store as damaged because its state differs from the majority's, so that the next start replaces
// it. The member stops serving clients but continues to replicate the log, which does not depend on the store. Under
// the operator, the member restarts immediately.
func (env environment) diverged(d raft.Divergence) {
	reason, err := storage.RecordDivergence(env.dir, d)
	if err != nil || env.cfg.Managed {
		env.storageFailed(errors.Join(reason, err))
	}
}
