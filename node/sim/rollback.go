package sim

import (
	"errors"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// This file simulates a member that restarts on an older copy of its volume, for example after a volume snapshot was
// restored. Such a member has forgotten votes and acks, so it must refuse to start if a peer has seen a later state. An
// incarnation is the increasing number that identifies one run of a member.

// errRollbackUnknown aborts a start on a rolled-back volume when no reachable peer can detect the rollback.
var errRollbackUnknown = errors.New("no reachable peer has seen a later state of this member")

// peerRecord is what a process has learned about another member since it started. record is maintained by the
// production code. incarnation is the newest incarnation seen, which the simulator tracks independently to decide
// whether a rollback must be detected.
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

// checkWithPeers compares the member's disk state with what the reachable peers have seen. reason is the rollback error
// that the handshake would return, or nil. mustDetect reports whether a peer has seen a later incarnation, in which
// case the rollback must not go unnoticed.
func (h *host) checkWithPeers(held transport.DiskState) (mustDetect bool, reason error) {
	for _, p := range h.w.runningHosts() {
		if p == h || h.w.now < p.pausedUntil || !h.w.net.connects(h, p) {
			continue
		}
		s := p.peers[h.id]
		mustDetect = mustDetect || s.incarnation > held.Incarnation
		if reason == nil {
			reason = s.record.CheckRollback(h.identity(), held)
		}
	}
	return mustDetect, reason
}

// checkRollback is the last step of a process start. It returns an error if the volume was rolled back, whether or not
// a peer has noticed. It also checks the production code's detection in both directions, and fails the run if:
//   - a peer has seen a later incarnation, but no peer reports a rollback;
//   - the volume was not rolled back, but some member would report a rollback on the basis of all it has ever seen.
func (h *host) checkRollback(restored raft.Restored) error {
	held := transport.DiskStateOf(h.dir.LastIncarnation(), restored)
	mustDetect, reason := h.checkWithPeers(held)
	switch {
	case mustDetect && reason == nil:
		h.w.fail("member %d incarnation %d runs on a rolled-back volume although a peer has seen a later incarnation",
			h.id, h.incarnation)
	case h.diskFault.rolledBack && reason != nil:
		h.diskFault.damaged = true
		return reason
	case h.diskFault.rolledBack:
		return errRollbackUnknown
	}

	for _, p := range h.w.hosts {
		if err := p.peerHistory[h.id].CheckRollback(h.identity(), held); err != nil {
			h.w.fail("member %d incarnation %d is reported as rolled back by member %d, "+
				"but its volume is the newest: %w", h.id, h.incarnation, p.id, err)
		}
	}

	return nil
}

// saveVolume occasionally saves a copy of the volume while the process is down, for a later rollBack.
func (h *host) saveVolume() {
	if !h.isStoreDamaged() && h.w.rng.IntN(4) == 0 {
		h.olderVolume = &volume{h.disk.Clone(), h.crashBackends(h.w), h.backendName}
	}
}

// rollBack restarts the member on an older copy of its volume. The start must be rejected if a reachable peer has seen
// a later state. Otherwise there is no guarantee, so the simulator restores the newer volume.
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
	// A detected rollback makes the failed start mark the data as lost.
	if !h.diskFault.dataLost {
		w.count("volume rolled back: no peer can detect it, skipped")
		h.volume, h.diskFault = newer, diskFault{}
		return
	}

	w.count("volume rolled back: rejected")
}
