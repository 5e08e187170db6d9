package raft

import "testing"

// These tests check how a leader chooses the target of a leadership transfer, and when a transfer ends. In
// Transfer(ref, to), ref is an arbitrary request ID, and a target of 0 lets the leader choose.
//
// They drive a single core through a harness (see harness_test.go) and play the role of its peers. h.ack makes peers
// acknowledge the leader's whole log, and h.step(from, term, body) delivers any other message.

// TestTransferOutlivesTheEndOfAJointMembership checks that a leadership transfer continues when a joint membership
// ends, provided that the target is in the final membership.
func TestTransferOutlivesTheEndOfAJointMembership(t *testing.T) {
	h := newHarness(t, 1, voters(4))
	h.winElection()
	h.ack(2, 3, 4)
	h.input(func(core *Core) { core.ChangeMembership(5, Change{Remove: []MemberID{4}}) })
	h.input(func(core *Core) { core.Transfer(6, 2) })
	h.ack(3, 4) // commits the joint membership and appends the final one
	requireEqual(t, "membership is joint", h.Membership().Joint(), false)
	requireEqual(t, "transfer target", h.transferTarget, 2)

	h.takeSent()
	h.ack(2)
	onlySent[TimeoutNow](h, 2)
}

// TestTransferEndsWhenItsTargetExits checks that a new transfer can start as soon as the target's process exits,
// without waiting for the election timeout.
func TestTransferEndsWhenItsTargetExits(t *testing.T) {
	h := newHarness(t, 1, voters(5))
	h.winElection()
	h.ack(2, 3, 4, 5)
	// With member 2 unreachable, the core chooses member 3. The exit of another member does not affect the transfer.
	h.Unreachable(2)

	h.Transfer(1, 0)
	h.PeerStopped(5)
	if h.transferTarget != 3 {
		t.Fatalf("the first target is %v, want 3", h.transferTarget)
	}

	// When the target exits, only member 4 is left.
	h.PeerStopped(3)
	h.Transfer(2, 0)
	if h.transferTarget != 4 {
		t.Errorf("the second target is %v, want 4", h.transferTarget)
	}
}

// A voter that did not take over after TimeoutNow is the last choice for the next transfer.
func TestTransferAvoidsFailedTarget(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.takeSent()
	h.input(func(core *Core) { core.Transfer(1, 0) })
	first := h.transferTarget
	// The transfer times out. The acks keep both followers alive, so only the failure distinguishes them.
	h.tick(h.cfg.ElectionTicks - 1)
	h.ack(2, 3)
	h.tick(1)
	h.takeSent()
	h.input(func(core *Core) { core.Transfer(2, 0) })
	if h.transferTarget == first || h.transferTarget == 0 {
		t.Errorf("second transfer target = %v, want a voter other than the failed target %v", h.transferTarget, first)
	}
}

// A voter whose state differs from the majority's may not serve clients, so another voter is preferred.
func TestTransferAvoidsDivergedTarget(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.peer(2).divergence = Divergence{Index: 1}

	h.input(func(core *Core) { core.Transfer(1, 0) })
	onlySent[TimeoutNow](h, 3)
}
