package sim

import "raftsman.dev/node/raft"

// injectTargetedFault injects faults at critical moments that random faults seldom hit: right after a member has voted
// or started a campaign, right after a membership has become joint, and during a leadership transfer.
func (h *host) injectTargetedFault(e raft.Event) {
	// maybeInject takes a probability in parts per million, and the maximum delay of the fault in microseconds.
	rate := h.w.plan.TargetedFault
	switch e := e.(type) {
	case raft.RoleChanged:
		h.maybeInject(rate, 400, "power lost at a vote", h.crash)
	case raft.ConfigChanged:
		if e.Membership.Joint() {
			h.w.maybeInject(3*rate, 5*millisecond, func() { h.w.injectJointFault(e.Membership) })
		}
	case raft.TransferStarted:
		h.w.maybeInject(2*rate, 2*millisecond, func() { h.injectTransferFault(e) })
	}
}

// injectJointFault injects a random fault during a joint membership change. Depending on timing, the fault hits before
// the joint entry is sent, before it is committed, or before the final membership is committed.
func (w *World) injectJointFault(m raft.Membership) {
	switch w.rng.IntN(4) {
	case 0:
		w.count("partition while joint")
		w.net.partition()
	case 1:
		if l := w.leader(); l != nil {
			w.count("leader crashes while joint")
			l.crash()
		}
	case 2:
		if x := w.host(pick(w, m.Members).ID); x.up() {
			w.count("member crashes while joint")
			x.crash()
		}
	default:
		w.count("transfer while joint")
		w.transfer("leadership transfer")
	}
}

// injectTransferFault crashes or pauses either the old leader or the target of a leadership transfer.
func (h *host) injectTransferFault(e raft.TransferStarted) {
	end := pick(h.w, []*host{h, h.w.host(e.To)})
	if !end.up() {
		return
	}
	h.w.count("member crashes or pauses in a transfer")
	if h.w.rng.IntN(2) == 0 {
		end.crash()
	} else {
		end.pause()
	}
}

// injectReadIndexFault may pause a leader in the middle of a ReadIndex request, either after it has sent the heartbeats
// that confirm its leadership, or as it replies to a follower.
func (h *host) injectReadIndexFault(msgs []raft.Message) {
	if h.w.noFaults || !h.w.chance(h.w.plan.PauseInRead) {
		return
	}
	for _, m := range msgs {
		beat, asks := m.Body.(raft.Heartbeat)
		_, grants := m.Body.(raft.ReadReply)
		if (asks && beat.Read > 0) || grants {
			h.w.count("paused in a ReadIndex")
			h.pause()
			return
		}
	}
}
