package raft

// BasicStatus is the part of Status that is cheap to read.
type BasicStatus struct {
	Role        Role
	Term        Term
	Leader      MemberID
	Commit      Index
	Durable     Index // entries up to here are durable in this member's own log
	First, Last Index
	Config      Index
	// Lost counts the entries of the log whose content is not durable here, Repaired those whose content was restored
	// since the start. Rebuilding is set while the store waits for a snapshot.
	Lost       int
	Repaired   uint64
	Rebuilding bool
	// Rereading is set while entries to be applied are read from the log. More follow once these are applied.
	Rereading bool
	// WriteTicks is for how long the oldest batch has been waiting for the log writer; 0 if none waits.
	WriteTicks int
	// Space is the state of the cluster's free disk space, as this member knows it.
	Space Space
	// Diverged is set if this member's own state differs from the majority's. It must not serve clients then.
	Diverged Divergence
	// Agreed is the newest index at which this leader has found the same state on a majority. DivergenceSuspected is
	// the newest index at which states differ and no majority agrees. Differing counts the other members whose states
	// differ.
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
	LastTerm    Term      // of the last entry in the log
	StateHash   StateHash // the newest checksum of this member
	Membership  Membership
	// ConfigCommitted is set if the entry of the membership in force is known to be committed.
	ConfigCommitted    bool
	Progress           []Progress // of each other member; leader only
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

// BasicStatus returns what the caller needs after every Take.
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

// Membership returns the membership in force.
func (c *Core) Membership() Membership { return c.log.config().membership }

// LogStartAt returns the start of a log that begins after i, to compact it there. It returns false if i is not in the
// log.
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
