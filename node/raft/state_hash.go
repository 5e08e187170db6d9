package raft

import (
	"cmp"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/quorum"
)

// Raft makes the logs equal. The stores are equal only if applying is deterministic and correct, which Raft cannot see.
// So the leader names an index in its heartbeats, and each member answers with its store's checksum at that index:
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

// Divergence reports that a member has the checksum Own at Index, and a majority has Majority. The zero Divergence
// means none.
type Divergence struct {
	Index         Index
	Own, Majority uint32
}

// Diverged reports that the state of member Affected differs from the majority's state. It is emitted by that member,
// which stops serving, and by the leader that has found the difference.
type Diverged struct {
	Affected   MemberID
	Divergence Divergence
}

// String is stable: golden scripts print it.
func (e Diverged) String() string {
	d := e.Divergence
	return fmt.Sprintf("the state of %v differs at index %d: its checksum is %08x, the majority has %08x",
		e.Affected, d.Index, d.Own, d.Majority)
}

// DivergenceSuspected reports that the members' states differ and that no majority agrees on one.
type DivergenceSuspected struct{ Index Index }

// String is stable: golden scripts print it.
func (e DivergenceSuspected) String() string {
	return fmt.Sprintf("the members' states differ at index %d, and no majority agrees on one", e.Index)
}

// maxStateHashes bounds the number of its own checksums that a member keeps, so that a member that lags a little can
// still be compared. There is a checksum for every entry, and they take 1 MiB.
const maxStateHashes = 1 << 16

// stateCheck holds the checksums of this member's own state and, on a leader, the checksums of its peers.
type stateCheck struct {
	hashes   []StateHash // this member's newest checksums, in order
	diverged Divergence  // of this member's own state

	// Leader only: one checksum at a time is requested from all peers, until all have answered or an election timeout
	// has passed.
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

// at returns this member's own checksum at index i, or none if it does not have one.
func (sc *stateCheck) at(i Index) StateHash {
	n, found := slices.BinarySearchFunc(sc.hashes, i, func(p StateHash, i Index) int { return cmp.Compare(p.Index, i) })
	if !found {
		return StateHash{}
	}
	return sc.hashes[n]
}

// reset drops all checksums, because the store has switched to another state.
func (sc *stateCheck) reset() { sc.hashes, sc.diverged = nil, Divergence{} }

// beginTerm resets the leader's part at the start of its term.
func (sc *stateCheck) beginTerm() {
	sc.requested = StateHash{}
	sc.sums = nil
	sc.differing = 0
}

// tickStateCheck requests the checksums at the next index. If this leader's own state differs, it transfers leadership:
// its log is intact, but it must not serve clients.
func (c *Core) tickStateCheck() {
	sc := &c.stateCheck
	sc.differing = 0
	for _, p := range c.peers {
		if p.differs() {
			sc.differing++
		}
	}

	missing := slices.ContainsFunc(c.peers, func(p *progress) bool {
		_, ok := sc.sums[p.id]
		return !ok
	})
	comparisonEnded := sc.requested.Index == 0 || !missing || c.now-sc.requestedAt >= uint64(c.cfg.ElectionTicks)
	if n := len(sc.hashes); n > 0 && sc.hashes[n-1] != sc.requested && comparisonEnded {
		sc.requested, sc.requestedAt = sc.hashes[n-1], c.now
		sc.sums = map[MemberID]uint32{c.cfg.ID: sc.requested.Sum}
		c.findMajorityHash()
	}

	if sc.diverged.Index == 0 || c.transferTarget != 0 {
		return
	}
	if target := c.bestTransferTarget(); target != nil && target.ready() && !target.differs() {
		c.startTransfer(target, "its state differs from the majority's")
	}
}

// hashToCompare returns the checksum that a heartbeat to a peer carries: the checksum being compared or, if the peer
// differs, the majority's.
func (c *Core) hashToCompare(p *progress) (at StateHash, diverged bool) {
	if p.differs() {
		return StateHash{p.divergence.Index, p.divergence.Majority}, true
	}
	return c.stateCheck.requested, false
}

// compareState returns this member's own checksum for the reply to a heartbeat. If the leader reports a divergence, the
// member compares the checksums itself: the report may be about a state that has been replaced.
func (c *Core) compareState(b Heartbeat) StateHash {
	own := c.stateCheck.at(b.StateHash.Index)
	if b.Diverged && own.Index != 0 && own.Sum != b.StateHash.Sum {
		c.markDiverged(Divergence{Index: own.Index, Own: own.Sum, Majority: b.StateHash.Sum})
	}
	return own
}

// markDiverged marks this member's own state as different. The mark stays until the state is replaced, or until
// ClearDivergence.
func (c *Core) markDiverged(d Divergence) {
	if c.stateCheck.diverged.Index == 0 {
		c.stateCheck.diverged = d
		c.out.Events = append(c.out.Events, Diverged{Affected: c.cfg.ID, Divergence: d})
	}
}

// ClearDivergence reports that a quorum has the same state as this member: the report of a divergence was false.
func (c *Core) ClearDivergence() { c.stateCheck.diverged = Divergence{} }

// handleStateHash handles a peer's answer. If the peer was found to differ and no longer has a checksum at that index,
// its state may have been replaced: it is compared like the others again.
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

// findMajorityHash looks for a checksum on which a majority of the voters agrees (of both halves while joint). A member
// with another checksum differs, voter or not. If all members have answered and no majority agrees, it is unknown which
// states are wrong.
func (c *Core) findMajorityHash() {
	sc := &c.stateCheck
	for _, sum := range sc.sums { // in any order: if a majority agrees on one checksum, all others have lost
		switch c.voteOn(sum) {
		case quorum.Won:
			sc.agreed = StateHash{sc.requested.Index, sum}
			c.compareWithMajority(sc.agreed)
			return
		case quorum.Pending:
			return
		}
	}

	reported := sc.suspected > sc.agreed.Index // every later checksum differs too
	sc.suspected = sc.requested.Index
	if !reported {
		c.out.Events = append(c.out.Events, DivergenceSuspected{Index: sc.suspected})
	}
}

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
		case !ok:
		case sum == agreed.Sum:
			p.divergence = Divergence{}
		case !p.differs():
			p.divergence = Divergence{Index: agreed.Index, Own: sum, Majority: agreed.Sum}
			c.out.Events = append(c.out.Events, Diverged{Affected: p.id, Divergence: p.divergence})
		}
	}
}
