package raft

import (
	"cmp"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/quorum"
)

// This file detects stores that have diverged. Raft keeps the logs identical, but the stores are identical only if
// applying entries is deterministic and correct, which Raft cannot verify. The leader therefore specifies an index in
// its heartbeats, and each member replies with its store's checksum at that index:
//
//	A    B    C
//	x    x    y    C has diverged, even if it is the leader
//	x    y    z    no majority: divergence is suspected, but no member is marked

// StateHash is a checksum of the effects of all commands up to Index on one member's store. If two members have
// different checksums at the same index, their states differ. The zero StateHash means none.
type StateHash struct {
	Index Index
	Sum   uint32
}

// Divergence records that a member has the checksum Own at Index, while a majority has the checksum Majority. The zero
// value means that there is no divergence.
type Divergence struct {
	Index         Index
	Own, Majority uint32
}

// Diverged is the event for a member, Affected, whose state differs from the majority's state. It is emitted both by
// that member, which stops serving, and by the leader that found the difference.
type Diverged struct {
	Affected   MemberID
	Divergence Divergence
}

// String describes the event. Golden tests depend on the exact text.
func (e Diverged) String() string {
	d := e.Divergence
	return fmt.Sprintf("the state of %v differs at index %d: its checksum is %08x, the majority has %08x",
		e.Affected, d.Index, d.Own, d.Majority)
}

// DivergenceSuspected reports that the members' states differ and that no majority agrees on one.
type DivergenceSuspected struct{ Index Index }

// String describes the event. Golden tests depend on the exact text.
func (e DivergenceSuspected) String() string {
	return fmt.Sprintf("the members' states differ at index %d, and no majority agrees on one", e.Index)
}

// maxStateHashes is the number of recent checksums that a member keeps, so that members at slightly different indexes
// can still be compared. There is one checksum per entry, and together they take 1 MiB.
const maxStateHashes = 1 << 16

// stateCheck holds the checksums of this member's own state and, on a leader, the checksums of its peers.
type stateCheck struct {
	hashes   []StateHash // this member's newest checksums, in order
	diverged Divergence  // set if this member's own state has diverged

	// The remaining fields are used only on the leader. It compares one index at a time, until all peers have replied
	// or an election timeout has passed. requested is the leader's own checksum at that index, requestedAt is the tick
	// at which the comparison began, and sums holds the answers so far.
	requested   StateHash
	requestedAt uint64
	sums        map[MemberID]uint32
	agreed      StateHash // the newest checksum on which a majority agrees
	suspected   Index     // the newest index at which no majority can agree
	differing   int       // number of peers that differ, as of the last heartbeat
}

// add adds checksums that the store has computed.
func (sc *stateCheck) add(hashes []StateHash) {
	sc.hashes = append(sc.hashes, hashes...)
	sc.hashes = sc.hashes[max(0, len(sc.hashes)-maxStateHashes):]
}

// at returns this member's own checksum at index i, or the zero StateHash if it has none.
func (sc *stateCheck) at(i Index) StateHash {
	n, found := slices.BinarySearchFunc(sc.hashes, i, func(p StateHash, i Index) int { return cmp.Compare(p.Index, i) })
	if !found {
		return StateHash{}
	}
	return sc.hashes[n]
}

// reset drops all checksums, because the store has switched to another state.
func (sc *stateCheck) reset() { sc.hashes, sc.diverged = nil, Divergence{} }

// beginTerm resets the leader-only fields when this member becomes the leader.
func (sc *stateCheck) beginTerm() {
	sc.requested = StateHash{}
	sc.sums = nil
	sc.differing = 0
}

// tickStateCheck starts the next comparison once the previous one has ended. If this leader's own state has diverged,
// it also transfers leadership, because it must not serve clients even though its log is intact.
func (c *Core) tickStateCheck() {
	sc := &c.stateCheck
	sc.differing = 0
	for _, p := range c.peers {
		if p.differs() {
			sc.differing++
		}
	}

	if n := len(sc.hashes); n > 0 && sc.hashes[n-1] != sc.requested && !c.comparisonIsRunning() {
		c.startComparison(sc.hashes[n-1]) // the newest checksum, which has not been compared yet
	}

	// A diverged leader hands over to a peer that has not diverged.
	if sc.diverged.Index == 0 || c.transferTarget != 0 {
		return
	}
	if target := c.bestTransferTarget(); target != nil && target.ready() && !target.differs() {
		c.startTransfer(target, "its state differs from the majority's")
	}
}

// comparisonIsRunning reports whether this leader is still waiting for a peer's checksum. It waits for at most one
// election timeout, so that a silent peer does not stop all further comparisons.
func (c *Core) comparisonIsRunning() bool {
	sc := &c.stateCheck
	if sc.requested.Index == 0 || c.now-sc.requestedAt >= uint64(c.cfg.ElectionTicks) {
		return false
	}
	return slices.ContainsFunc(c.peers, func(p *progress) bool {
		_, answered := sc.sums[p.id]
		return !answered
	})
}

// startComparison makes the next heartbeats ask for the peers' checksums at the index of own, the leader's checksum.
func (c *Core) startComparison(own StateHash) {
	sc := &c.stateCheck
	sc.requested, sc.requestedAt = own, c.now
	sc.sums = map[MemberID]uint32{c.cfg.ID: own.Sum}
	c.findMajorityHash() // the leader may be a quorum by itself
}

// hashToCompare returns the checksum to send in a heartbeat to the peer. This is the checksum currently being compared
// or, if the peer has diverged, the majority's checksum at the index where it diverged.
func (c *Core) hashToCompare(p *progress) (at StateHash, diverged bool) {
	if p.differs() {
		return StateHash{p.divergence.Index, p.divergence.Majority}, true
	}
	return c.stateCheck.requested, false
}

// compareState runs on a follower, and returns its checksum for the heartbeat reply. If the leader reports that this
// member has diverged, compareState also records that. It first verifies the report against its own checksum, because
// the report may refer to a state that has since been replaced.
func (c *Core) compareState(b Heartbeat) StateHash {
	own := c.stateCheck.at(b.StateHash.Index)
	if b.Diverged && own.Index != 0 && own.Sum != b.StateHash.Sum {
		c.markDiverged(Divergence{Index: own.Index, Own: own.Sum, Majority: b.StateHash.Sum})
	}
	return own
}

// markDiverged records that this member's own state has diverged. The record stays until the state is replaced or
// ClearDivergence is called.
func (c *Core) markDiverged(d Divergence) {
	if c.stateCheck.diverged.Index == 0 {
		c.stateCheck.diverged = d
		c.out.Events = append(c.out.Events, Diverged{Affected: c.cfg.ID, Divergence: d})
	}
}

// ClearDivergence notifies the core that a quorum has the same state as this member, so the reported divergence was
// false.
func (c *Core) ClearDivergence() { c.stateCheck.diverged = Divergence{} }

// handleStateHash processes the checksum in a peer's heartbeat reply. If a diverged peer no longer has a checksum at
// the index in question, its state may have been replaced, so it takes part in the regular comparison again.
func (c *Core) handleStateHash(p *progress, r HeartbeatReply) {
	sc := &c.stateCheck
	if p.differs() && r.StateHash.Index == 0 {
		p.divergence = Divergence{}
	}
	if r.StateHash.Index == 0 || r.StateHash.Index != sc.requested.Index {
		return
	}
	if _, known := sc.sums[p.id]; !known {
		sc.sums[p.id] = r.StateHash.Sum
		c.findMajorityHash()
	}
}

// findMajorityHash looks for a checksum on which a quorum of the voters agrees. Every member with a different checksum,
// voter or not, has diverged. If no checksum can reach a quorum, divergence is only suspected, because it is unknown
// which members are wrong.
func (c *Core) findMajorityHash() {
	sc := &c.stateCheck
	for _, sum := range sc.sums { // map order is irrelevant: once one checksum wins, all others have lost
		switch c.voteOn(sum) {
		case quorum.Won:
			sc.agreed = StateHash{sc.requested.Index, sum}
			c.compareWithMajority(sc.agreed)
			return
		case quorum.Pending:
			return
		}
	}

	// Every checksum has lost. Once stores differ, all their later checksums differ too, so emit the event only if this
	// is the first suspicion since a majority last agreed.
	reported := sc.suspected > sc.agreed.Index
	sc.suspected = sc.requested.Index
	if !reported {
		c.out.Events = append(c.out.Events, DivergenceSuspected{Index: sc.suspected})
	}
}

// voteOn counts the checksums received so far as votes for or against sum.
func (c *Core) voteOn(sum uint32) quorum.Outcome {
	agrees := map[MemberID]bool{}
	for id, got := range c.stateCheck.sums {
		agrees[id] = got == sum
	}
	return quorum.Vote(c.voters, agrees)
}

// compareWithMajority checks every answer against the majority's checksum.
func (c *Core) compareWithMajority(agreed StateHash) {
	if own := c.stateCheck.requested.Sum; own != agreed.Sum {
		c.markDiverged(Divergence{Index: agreed.Index, Own: own, Majority: agreed.Sum})
	}
	for _, p := range c.peers {
		sum, ok := c.stateCheck.sums[p.id]
		switch {
		// A peer that has not answered keeps its previous status.
		case !ok:
		case sum == agreed.Sum:
			p.divergence = Divergence{}
		case !p.differs():
			p.divergence = Divergence{Index: agreed.Index, Own: sum, Majority: agreed.Sum}
			c.out.Events = append(c.out.Events, Diverged{Affected: p.id, Divergence: p.divergence})
		}
	}
}
