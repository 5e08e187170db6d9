package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"raftsman.dev/node/datadir"
	"raftsman.dev/node/membership"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replica"
	"raftsman.dev/node/runner"
	"raftsman.dev/node/snapshot"
	"raftsman.dev/node/storage"
	"raftsman.dev/node/transport"
)

// peerIdentity is this member's identity in a handshake.
func (m *Member) peerIdentity() transport.Identity {
	return transport.Identity{
		Member: m.identity.Member, Cluster: m.membership.Local.Cluster(), Boot: m.identity.Boot, RunID: m.runID, Name: m.identity.Name,
		Address: m.cfg.AdvertisePeer, ClientURLs: strings.Join(m.cfg.AdvertiseClient, ","),
	}
}

// handler is the transport.Handler. The runner receives messages and snapshots, and Local joins a cluster.
type handler struct {
	runner.Peers
	*membership.Local
	member *Member
}

// RolledBack handles a peer's report of a newer state of this member. Once a quorum confirms it, the member stops, and a mark on
// disk makes later starts fail, too.
func (h handler) RolledBack(reason error) {
	m := h.member
	err := fmt.Errorf("member %s: the volume of data directory %s was rolled back to an older state and may lack votes and acknowledgements that the member has sent: %w; if the current volume still exists, attach it again; otherwise remove this member from the cluster and add a new one: %w", m.cfg.Name, m.cfg.DataDir, reason, datadir.ErrCorrupt)
	m.isolated(raft.ClaimRolledBack, err)
	m.membership.Claims.Add(membership.Claim{Question: raft.Question{Claim: raft.ClaimRolledBack}, Confirmed: func() {
		m.cancel()
		m.fail(errors.Join(err, m.dir.MarkRolledBack(err.Error())))
	}})
}

// Copied handles a peer's report that another process runs with this member's identity. Once a quorum confirms it, the member
// stops. Its volume is not marked: the other process may be the copy.
func (h handler) Copied(reason error) {
	m := h.member
	err := fmt.Errorf("member %s (%v) cannot join its cluster: %w; if this is the original, stop the other process and restart this one; if this is a copy, stop it and run `%s new-cluster --data-dir %s --advertise-peer %s` to make it a separate cluster: %w",
		m.cfg.Name, m.identity.Member, reason, m.cfg.Program, m.cfg.DataDir, m.cfg.AdvertisePeer, datadir.ErrCopy)
	m.isolated(raft.ClaimCopy, err)
	m.membership.Claims.Add(membership.Claim{Question: raft.Question{Claim: raft.ClaimCopy}, Confirmed: func() { m.fail(err) }})
}

// isolated makes a member whose transport is isolated reject clients, and report the problem on its admin port.
func (m *Member) isolated(claim raft.Claim, problem error) {
	if m.membership.Claims.Isolation.CompareAndSwap(nil, &membership.Isolation{Claim: claim, Problem: problem.Error()}) {
		m.readiness.Disable()
		m.endStreams()
		m.cfg.Log.Error(problem, "member is isolated: it serves neither peers nor clients until it is restarted", "claim", claim.String())
		if err := m.dir.RecordBootGap(m.identity.Boot); err != nil {
			m.cfg.Log.Error(err, "cannot record this start: the next one may not detect a rollback of the volume")
		}
	}
}

// environment is the runner.Env.
type environment struct{ *Member }

// StorageFailed stops the member.
func (m environment) StorageFailed(err error) { m.storageFailed(err) }

// Send sends messages to peers.
func (m environment) Send(msgs []raft.Message) { m.transport.Send(msgs) }

// SendSnapshot opens a separate connection for a snapshot.
func (m environment) SendSnapshot(ctx context.Context, to raft.MemberID, protocol func(io.ReadWriter) error) error {
	err := m.transport.SendSnapshot(ctx, to, protocol)
	if errors.Is(err, transport.ErrRejected) {
		err = errors.Join(err, snapshot.ErrRejected)
	}
	return err
}

// MembershipChanged connects the transport to the members. A member without a cluster has no peers: the leader connects to it.
func (m environment) MembershipChanged(now raft.Membership) {
	if m.transport == nil {
		return // open calls this method again once the transport exists
	}
	var all []transport.Peer
	for _, x := range now.Members {
		all = append(all, transport.Peer{ID: x.ID, Addresses: []string{x.PeerAddress}})
	}
	m.transport.SetPeers(all)
}

// Removed records that the cluster has removed this member, once a quorum confirms it, so that its ID is never used again.
func (m environment) Removed() {
	m.membership.Claims.Add(membership.Claim{Question: raft.Question{Claim: raft.ClaimRemoved}, Confirmed: func() {
		m.cfg.Log.Info("this member was removed from the cluster", "member", m.identity.Member.String(), "next", "restart the process: it archives its data and gets a new member ID")
		if err := m.membership.Local.MarkRemoved(); err != nil {
			m.storageFailed(err)
		}
		runner.Peers{Runner: m.runner}.ConfirmRemoval()
	}})
}

// Events logs events of the core, and acts on those that are about the input of a peer.
func (m environment) Events(events []raft.Event) {
	for _, e := range events {
		m.runner.LogEvent(e)
		switch e := e.(type) {
		case raft.Diverged:
			if e.Affected == m.identity.Member {
				m.membership.Claims.Add(membership.Claim{Question: raft.Question{Claim: raft.ClaimDiverged}, Confirmed: func() { m.diverged(e.Divergence) }})
			}
		case raft.CommittedConflict:
			m.conflicts(e)
		case replica.MessageRejected:
			m.transport.Disconnect(e.From)
		}
	}
}

// conflicts isolates this member if another one has committed the leader's entry, and stops it if a quorum has.
func (m environment) conflicts(e raft.CommittedConflict) {
	err := fmt.Errorf("member %s (%v): entry %d is committed here, but the leader %s has a different one: the volumes of some members were rolled back to an older state. If the other members still serve clients, remove this member from the cluster and add a new one. Otherwise decide which member's data to keep, stop all members, run `%s new-cluster` on that member's data directory, and start the others with empty data directories",
		m.cfg.Name, m.identity.Member, e.Index, m.runner.Status().Name(e.Leader), m.cfg.Program)
	m.membership.Claims.Add(membership.Claim{
		Question: raft.Question{Claim: raft.ClaimConflict, Index: e.Index, Term: e.Term, Sum: e.Sum},
		Supported: func() {
			m.transport.Isolate()
			m.isolated(raft.ClaimConflict, err)
		},
		Confirmed: func() { m.fail(err) },
	})
}

// diverged marks the store as damaged, because its state differs from the majority's, so that the next start replaces it. The
// member no longer serves clients, but continues to replicate the log, which does not depend on the store. Under an operator it
// restarts at once.
func (m environment) diverged(d raft.Divergence) {
	reason, err := storage.RecordDivergence(m.dir, d)
	if err != nil || m.cfg.Managed {
		m.storageFailed(errors.Join(reason, err))
	}
}
