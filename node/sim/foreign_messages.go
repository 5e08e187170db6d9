package sim

import (
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// ourCluster is the ID of the simulated cluster. Its members must reject messages from otherCluster.
const (
	ourCluster   raft.ClusterID = 0x0a
	otherCluster raft.ClusterID = 0x0b
)

// receiveForeignMessage offers the host a harmful message that the handshake must reject, because it comes from another
// cluster or is addressed to another member. The sender may have the same ID as one of our members, as happens when a
// volume is copied.
func (h *host) receiveForeignMessage() {
	w := h.w
	if h.dir.Identity().Cluster == 0 {
		return // a member that has not joined yet accepts any cluster
	}

	b := h.replica.BasicStatus()
	// The high incarnation and term ensure that the core would not drop the message as stale.
	from := transport.Identity{Member: pick(w, w.hosts).id, Cluster: otherCluster, Incarnation: 1 << 20}
	intended := h.id
	if w.rng.IntN(4) == 0 { // from our cluster, but addressed to another member
		from.Cluster, intended = ourCluster, pick(w, w.hosts).id
	}
	// Skip the random choices that yield a message from the host itself, or a legitimate message.
	if from.Member == h.id || (from.Cluster == ourCluster && intended == h.id) {
		return
	}

	m := raft.Message{
		From:            from.Member,
		To:              h.id,
		FromIncarnation: from.Incarnation,
		Term:            b.Term + 100,
		Body:            w.harmfulMessage(b),
	}
	// If the handshake wrongly accepts the sender, deliver the message, so that the safety checks fail the run.
	if w.net.handshake(h, from, intended) {
		const newIncarnation = true
		h.receive(m, newIncarnation)
		return
	}

	if from.Cluster == otherCluster {
		w.count("rejected: of another cluster")
	} else {
		w.count("rejected: addressed to another member")
	}
}

// harmfulMessage returns a message that would do damage if it were accepted.
func (w *World) harmfulMessage(b raft.BasicStatus) raft.Body {
	e := raft.Entry{Index: b.Commit + 1, Term: b.Term + 100, Kind: raft.EntryNoop}
	e.Seal()
	return pick(w, []raft.Body{
		raft.VoteRequest{Campaign: 1, Transfer: true, Last: raft.Position{Index: b.Last + 100, Term: b.Term + 100}},
		raft.Append{Prev: raft.Position{Index: b.Commit, Term: b.Term}, Commit: b.Commit + 1, Entries: []raft.Entry{e}},
		raft.Heartbeat{Commit: b.Last},
		raft.TimeoutNow{},
	})
}
