package raft

// BasicStatus is the part of Status that is cheap to read.
type BasicStatus struct {
	Role        Role
	Term        Term
	Leader      MemberID
	Commit      Index
	Durable     Index // entries up to here are durable in this member's own log
	First, Last Index // the range of entries in the log
	Config      Index // the index of the entry that holds the current membership
	// Lost is the number of damaged log entries whose repair is not durable yet. Repaired is the number of entries
	// repaired since the member started. Rebuilding is set while the store is waiting for a snapshot.
	Lost       int
	Repaired   uint64
	Rebuilding bool
	// Rereading is set while committed entries are being read back from disk to be applied. More entries follow once
	// the current ones are applied.
	Rereading bool
	// WriteTicks is the age of the oldest batch that the log writer has not completed, or 0 if there is none.
	WriteTicks int
	// Space is the state of the cluster's free disk space, as this member knows it.
	Space Space
	// Diverged is set if this member's state differs from the majority's state. Such a member must not serve clients.
	Diverged Divergence
	// The leader compares checksums of the members' stores, and reports the results in the next three fields.
	//
	// Agreed is the newest index at which a majority had the same state. DivergenceSuspected is the newest index at
	// which states differed and no majority agreed. Differing is the number of other members that have diverged.
	Agreed, DivergenceSuspected Index
	Differing                   int
}

// Status is the complete status of a core.
type Status struct {
	BasicStatus
	ID          MemberID
	Incarnation Incarnation
	Vote        MemberID
	Applied     Index
	LastTerm    Term      // term of the last entry in the log
	StateHash   StateHash // this member's newest state checksum
	Membership  Membership
	// ConfigCommitted is set if Membership is known to be committed.
	ConfigCommitted    bool
	Progress           []Progress // one for each other member; set only on the leader
	StepDowns          uint64
	LastStepDownReason string
}

// Progress is the leader's view of one other member.
type Progress struct {
	ID          MemberID
	Match, Next Index
	Mode        Mode
	Active      bool
	CaughtUp    bool
	Space       Space
	Diverged    Divergence
}

// BasicStatus returns the part of the status that the caller needs after every Take.
func (c *Core) BasicStatus() BasicStatus {
	return BasicStatus{
		Role:                c.role,
		Term:                c.hard.Term,
		Leader:              c.leader,
		Commit:              c.commit,
		Durable:             c.writer.durable,
		First:               c.log.start.Position.Index + 1,
		Last:                c.log.last.Index,
		Config:              c.configIndex,
		Lost:                len(c.repair.lost),
		Repaired:            c.repair.repaired,
		Rebuilding:          c.rebuilding(),
		Rereading:           c.applying+1 < c.log.firstInMemory() && !c.rebuilding(),
		WriteTicks:          c.writer.waitTicks(c.now),
		Space:               c.clusterSpace,
		Diverged:            c.stateCheck.diverged,
		Agreed:              c.stateCheck.agreed.Index,
		DivergenceSuspected: c.stateCheck.suspected,
		Differing:           c.stateCheck.differing,
	}
}

// Membership returns the current membership, which is the newest one in the log, committed or not.
func (c *Core) Membership() Membership { return c.log.config().membership }

// LogStartAt returns the LogStart that the log would have if it were compacted up to i. It returns false if i is not in
// the log.
func (c *Core) LogStartAt(i Index) (LogStart, bool) { return c.log.startAt(i) }

// Status returns the complete status.
func (c *Core) Status() Status {
	s := Status{
		BasicStatus:        c.BasicStatus(),
		ID:                 c.cfg.ID,
		Incarnation:        c.cfg.Incarnation,
		Vote:               c.hard.Vote,
		Applied:            c.applied,
		LastTerm:           c.log.last.Term,
		Membership:         c.Membership(),
		ConfigCommitted:    c.configIndex <= c.commit,
		StepDowns:          c.stepDowns,
		LastStepDownReason: c.lastStepDownReason,
	}

	if hashes := c.stateCheck.hashes; len(hashes) > 0 {
		s.StateHash = hashes[len(hashes)-1]
	}

	for _, p := range c.peers {
		s.Progress = append(s.Progress, Progress{
			ID:       p.id,
			Match:    p.match,
			Next:     p.next,
			Mode:     p.mode,
			Active:   p.alive(),
			CaughtUp: c.caughtUp(p),
			Space:    p.space,
			Diverged: p.divergence,
		})
	}

	return s
}
