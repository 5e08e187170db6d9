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

// peerIdentity is this member's identity in a handshake.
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

// peerVersions is transport.Config.Versions.
func (m *Member) peerVersions() version.Range {
	return version.Range{Lowest: m.disk.Store.Version(), Highest: m.cfg.ClusterVersions.Highest}
}

// dialPeer is transport.Config.Dial.
func (m *Member) dialPeer(ctx context.Context, address string) (net.Conn, error) {
	return m.servers.certs.DialPeer(ctx, m.connectTCP, address)
}

// connectTCP gives TCP little time, because the address may be outdated. Once a machine has answered, TLS may take what
// ctx allows. The limit grows with the election timeout, so that a slow link also connects, up to the 5 s that the
// transport allows for TCP and TLS together.
func (m *Member) connectTCP(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*max(time.Second, m.cfg.ElectionTimeout))
	defer cancel()
	return m.cfg.Dial(ctx, network, address)
}

// handler is the transport.Handler. The runner receives messages and snapshots, and Local joins a cluster.
type handler struct {
	runner.Peers
	*membership.Local
	membership.Reports
	repair *repair.Service
}

// Answer answers the question of a peer.
func (h handler) Answer(ctx context.Context, from raft.MemberID, q raft.Question) (raft.Answer, error) {
	if q.Report == raft.ReportStoreReplaceable {
		return h.repair.Answer(from, q), nil
	}
	return h.Peers.Answer(ctx, from, q)
}

// reports returns the handler for the reports of peers about this member.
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
			// An etcd member exits when it is removed. The operator must see the member's report instead, and deletes
			// the Pod itself.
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

// environment is the runner.Env.
type environment struct{ *Member }

// StorageFailed stops the member.
func (env environment) StorageFailed(err error) { env.storageFailed(err) }

// OthersHold asks the other members whether they can do without this member's store.
func (env environment) OthersHold(ctx context.Context, index raft.Index) bool {
	return env.repair.OthersHold(ctx, index)
}

// DiscardStore makes Run start the member again without its store.
func (env environment) DiscardStore() { env.fail(storage.ErrOutdated) }

// Send sends messages to peers.
func (env environment) Send(msgs []raft.Message) { env.transport.Send(msgs) }

// SendSnapshot opens a separate connection for a snapshot.
func (env environment) SendSnapshot(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error {
	err := env.transport.SendSnapshot(ctx, to, protocol)
	if errors.Is(err, transport.ErrRejected) {
		err = errors.Join(err, snapshot.ErrRejected)
	}
	return err
}

// KeepsHistory implements runner.Env.
func (env environment) KeepsHistory() bool { return env.watch.KeepsHistory() }

// MembershipChanged connects the transport to the members. A member without a cluster has no peers: the leader connects
// to it.
func (env environment) MembershipChanged(now raft.Membership) {
	if env.transport == nil {
		return // open calls this method again once the transport exists
	}

	var all []transport.Peer
	for _, x := range now.Members {
		all = append(all, transport.Peer{ID: x.ID, Addresses: []string{x.PeerAddress}})
	}
	env.transport.SetPeers(all)
}

// Removed asks the other members to confirm that this member was removed.
func (env environment) Removed() { env.reports().Removed() }

// Events logs events of the core, and acts on those that are about the input of a peer.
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

// confirmDivergence asks the other members whether this member has diverged, because one peer's word is not enough.
func (env environment) confirmDivergence(d raft.Divergence) {
	env.membership.PendingReports.Add(membership.PendingReport{
		Question:  raft.Question{Report: raft.ReportDiverged},
		Confirmed: func() { env.diverged(d) },
	})
}

// diverged marks the store as damaged, because its state differs from the majority's, so that the next start replaces
// it. The member no longer serves clients, but continues to replicate the log, which does not depend on the store.
// Under an operator it restarts at once.
func (env environment) diverged(d raft.Divergence) {
	reason, err := storage.RecordDivergence(env.dir, d)
	if err != nil || env.cfg.Managed {
		env.storageFailed(errors.Join(reason, err))
	}
}
