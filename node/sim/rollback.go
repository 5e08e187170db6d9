package sim

import (
	"errors"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// errRollbackUnknown is the error of a start on a rolled-back volume if no peer can detect the rollback.
var errRollbackUnknown = errors.New("no reachable peer has seen a later state of this member")

// peerRecord is what a member has learned about another one since its own process started. record is the
// transport's. incarnation is the newest incarnation, which defines when a rollback must be detected.
type peerRecord struct {
	record      transport.PeerRecord
	incarnation raft.Incarnation
}

// recordPeer records what a message reveals about its sender.
func (h *host) recordPeer(from transport.Identity, m raft.Message) {
	s, history := h.peers[from.Member], h.peerHistory[from.Member]
	b := h.replica.BasicStatus()
	for _, seen := range []*transport.PeerRecord{&s.record, &history} {
		seen.RecordRun(from.Incarnation, from.RunID)
		if m.FromIncarnation == from.Incarnation {
			seen.RecordMessage(&m, b.Commit, b.Term)
		}
	}
	s.incarnation = max(s.incarnation, from.Incarnation)
	h.peers[from.Member], h.peerHistory[from.Member] = s, history
}

// checkWithPeers collects what the reachable peers have seen of this member.
// reason is the error of the handshake; promised reports that a rollback must be detected.
func (h *host) checkWithPeers(held transport.DiskState) (promised bool, reason error) {
	for _, p := range h.w.runningHosts() {
		if p == h || h.w.now < p.pausedUntil || !h.w.net.connects(h, p) {
			continue
		}
		s := p.peers[h.id]
		promised = promised || s.incarnation > held.Incarnation
		if reason == nil {
			reason = s.record.CheckRollback(h.identity(), held)
		}
	}
	return promised, reason
}

// checkRollback is the last step of a start. If a peer has seen a later state of this member, the volume is an older
// copy. A volume that was not rolled back must never be rejected, whatever any member has ever seen.
func (h *host) checkRollback(restored raft.Restored) error {
	held := transport.DiskStateOf(h.dir.LastIncarnation(), restored)
	promised, reason := h.checkWithPeers(held)
	switch {
	case promised && reason == nil:
		h.w.fail("member %d incarnation %d runs on a rolled-back volume although a peer has seen a later incarnation", h.id, h.incarnation)
	case h.diskFault.rolledBack && reason != nil:
		h.diskFault.damaged = true
		return reason
	case h.diskFault.rolledBack:
		return errRollbackUnknown
	}

	for _, p := range h.w.hosts {
		if err := p.peerHistory[h.id].CheckRollback(h.identity(), held); err != nil {
			h.w.fail("member %d incarnation %d is reported as rolled back by member %d, but its volume is the newest: %w",
				h.id, h.incarnation, p.id, err)
		}
	}

	return nil
}

// saveVolume saves a copy of the volume now and then, while the process is down.
func (h *host) saveVolume() {
	if !h.isStoreDamaged() && h.w.rng.IntN(4) == 0 {
		h.olderVolume = &volume{h.disk.Clone(), h.crashBackends(h.w), h.backendName}
	}
}

// rollBack restarts a member on an older copy of its volume. It must be rejected if a reachable peer has seen a later
// state. If no peer has, nothing is promised, and the newer volume is put back.
func (h *host) rollBack() {
	w := h.w
	if h.olderVolume == nil || h.diskFault.kind != "" || h.isStoreDamaged() || !w.canDestroy(h) {
		return
	}

	h.kill()
	newer := h.volume
	h.volume, h.olderVolume = *h.olderVolume, nil
	h.diskFault = diskFault{kind: "volume rolled back", rolledBack: true}
	h.start()
	if !h.diskFault.dataLost {
		w.countFault("volume rolled back: no peer can detect it, skipped")
		h.volume, h.diskFault = newer, diskFault{}
		return
	}

	w.countFault("volume rolled back: rejected")
}
