package raft

import (
	"fmt"
	"maps"

	"raftsman.dev/node/raft/quorum"
)

// Role is a member's current role in the Raft protocol. Whether it may vote depends not on its role, but on its
// Suffrage in the membership, such as voter or learner.
type Role uint8

const (
	// RoleFollower follows a leader, or waits for one.
	RoleFollower Role = iota
	// RolePreCandidate collects pre-votes: it asks whether it would win an election (thesis §9.6).
	RolePreCandidate
	// RoleCandidate collects votes.
	RoleCandidate
	// RoleLeader is the leader of the current term.
	RoleLeader
)

// String returns the name of the role.
func (r Role) String() string {
	return [...]string{"follower", "pre-candidate", "candidate", "leader"}[r]
}

// Core is the Raft state machine of one member. The caller feeds it inputs through methods such as Tick, Step and
// Propose, and collects the resulting work with Take. It is deterministic: the same inputs in the same order produce
// the same outputs.
//
// The membership "in force" is the newest membership in the log, whether or not it is committed. An entry is "lost" if
// disk corruption has destroyed its content, which the core then fetches from a peer. In examples, 7@3 is the entry
// with index 7 and term 3.
type Core struct {
	cfg         Config
	hard        HardState
	role        Role
	leader      MemberID
	log         memlog
	voters      quorum.Joint[MemberID] // voters of the membership in force
	configIndex Index                  // log index of the membership in force

	// An entry is first committed, then returned by Take to be applied, and then applied: applied <= applying <=
	// commit.
	commit      Index
	applied     Index
	applying    Index    // Take has returned the entries up to here in Output.Commit
	backlogged  bool     // the store is far behind, so appends from the leader are ignored; see Backlogged
	lastIgnored Position // the last entry of the last append that was ignored because of the backlog
	writer      logWriter

	// Time, in ticks.
	now     uint64 // since the core was created
	elapsed int    // since the election timer was reset; on a leader, since the last CheckQuorum
	timeout int    // the randomized election timeout

	// Campaigns are numbered because successive pre-votes use the same term, so the term does not identify them.
	campaign         uint64
	failoverCampaign uint64 // number of the last campaign started because the leader's process had exited
	votes            map[MemberID]bool
	leaderState

	readSeq            uint64   // number of the newest read round; never decreases in one incarnation
	remoteReads        []uint64 // IDs of reads that were sent to the leader and are not answered yet
	incarnations       map[MemberID]Incarnation
	stepDowns          uint64
	lastStepDownReason string

	space           Space // free space of this member's own disk
	quotaReached    bool  // this member's data has reached its storage quota
	clusterSpace    Space // the cluster's free space as the leader judges it, which limits the commands it accepts
	replicated      Index // the index that all responsive members hold, according to the last heartbeat
	leaderCompacted Index // the index up to which the leader has compacted, according to the last heartbeat

	stateCheck stateCheck // recent checksums of the store, which members compare to detect divergence
	placement  placement  // latency measurements, which steer the leadership to a fast member

	repair repair // lost entries, and the requests for their content
	out    Output // the work that the next Take returns
}

// leaderState holds the state that only a leader needs. It is zero on all other members.
type leaderState struct {
	peers          []*progress // sorted by ID
	noop           Index       // index of the no-op of this leader's term
	uncommitted    int         // payload bytes of the entries after commit
	sinceHeartbeat int         // in ticks
	transferTarget MemberID
	transferTicks  int
	yielding       bool // the transfer is to a faster member; see yieldLeadership
	rounds         []readRound
	newReads       []pendingRead // requested since the last Take
}

// New creates a core from the state that was restored from the member's log and store. If that state is inconsistent,
// the error matches ErrMalformed.
func New(cfg Config, r Restored) (*Core, error) {
	cfg.Default()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	log, err := newMemlog(r)
	if err != nil {
		return nil, err
	}
	if r.Applied > log.last.Index {
		return nil, fmt.Errorf("applied index %d is after the end of the log, %d: %w",
			r.Applied, log.last.Index, ErrMalformed)
	}
	if r.Hard.Term < log.last.Term {
		return nil, fmt.Errorf("hard state of term %d is older than the log's last entry %v: %w",
			r.Hard.Term, log.last, ErrMalformed)
	}

	c := &Core{
		cfg:      cfg,
		hard:     r.Hard,
		log:      log,
		applied:  r.Applied,
		applying: r.Applied,
		writer: logWriter{
			submitted:     log.last.Index,
			durable:       log.last.Index,
			submittedHard: r.Hard,
			durableHard:   r.Hard,
		},
		incarnations: map[MemberID]Incarnation{},
	}

	c.findLost(r.Entries)

	// The stored commit index may be out of date. Only committed entries are applied or compacted, so the applied index
	// and the log start are also lower bounds for the commit index.
	c.commit = max(r.Applied, r.LogStart.Position.Index, min(r.Hard.Commit, log.last.Index))
	c.hard.Commit = c.commit
	c.trim()
	c.switchToConfig()
	c.becomeFollower(r.Hard.Term, 0, "")
	return c, nil
}

// Tick advances time by one tick.
func (c *Core) Tick() {
	c.now++
	c.elapsed++
	c.tickRepair()
	c.trim() // drop entries from memory that the followers no longer need
	if c.role == RoleLeader {
		c.tickLeader()
		return
	}

	// A follower or candidate waits for its election timeout, and then campaigns. The only voter does not need to wait.
	// Two kinds of member wait longer, so that better candidates go first: a slow member (campaignExtension), and a
	// member with a full disk or a diverged store (defersCampaign).
	onlyVoter := c.isOnlyVoter()
	switch {
	case c.elapsed < c.timeout+c.campaignExtension() && !onlyVoter:
		c.repeatPreVote() // has an effect only in a campaign that began because the leader's process exited
	case c.canCampaignNow() && (onlyVoter || !c.defersCampaign()):
		c.becomePreCandidate()
	case c.leader != 0:
		// A member that does not campaign, such as a learner, must still stop following a silent leader. Otherwise it
		// would keep sending its reads to that leader.
		c.becomeFollower(c.hard.Term, 0, "")
	}
}

// canCampaignNow reports whether this member may campaign and its disk is keeping up. Vote requests are sent only after
// pending log writes complete, so with a stalled disk they would be stale by the time they are sent.
func (c *Core) canCampaignNow() bool {
	diskKeepsUp := c.writer.waitTicks(c.now) < maxWaitElections*c.cfg.ElectionTicks
	return c.mayCampaign() && c.hardStatePersisted() && diskKeepsUp
}

func (c *Core) tickLeader() {
	c.sinceHeartbeat++
	// Track which followers are faster than this leader, and advance any leadership transfer.
	c.compareDelays()
	c.tickTransfer()
	// The CheckQuorum period is extended if all possible successors are slow, because stepping down would not help.
	if c.elapsed >= c.cfg.ElectionTicks+c.checkQuorumExtension() {
		c.elapsed = 0
		if !c.quorumActive() {
			c.becomeFollower(c.hard.Term, 0, "lost contact with a quorum")
			return
		}
	}

	if c.sinceHeartbeat >= c.cfg.HeartbeatTicks {
		c.sinceHeartbeat = 0
		c.tickStateCheck()
		for _, p := range c.peers {
			c.heartbeat(p)
			c.detectLostAppends(p)
			c.maybeFinishTransfer(p)
		}
	}
}

// quorumActive implements CheckQuorum (thesis §6.2). It reports whether a quorum of the voters has replied since the
// last call.
//
// Safety does not depend on this check, because a partitioned leader cannot commit anything. Without the check,
// however, its clients would keep waiting, and followers that still receive its heartbeats would not elect a new
// leader.
func (c *Core) quorumActive() bool {
	active := map[MemberID]bool{c.cfg.ID: true}
	for _, p := range c.peers {
		active[p.id] = p.active
		p.activeBefore, p.active = p.active, false
	}
	return quorum.Vote(c.voters, active) == quorum.Won
}

// becomeFollower makes this member a follower, from any role. If the member was the leader, reason explains why it
// steps down.
func (c *Core) becomeFollower(term Term, leader MemberID, reason string) {
	if c.role == RoleLeader {
		c.stepDowns++
		c.lastStepDownReason = reason
		c.clearLeaderState()
	} else {
		reason = ""
	}

	if term < c.hard.Term {
		panic(fmt.Sprintf("raft: member %v would go back from term %d to %d", c.cfg.ID, c.hard.Term, term))
	}
	if term > c.hard.Term {
		// The vote is cleared only in a new term. Otherwise a candidate that steps down within its term could vote
		// twice in that term.
		c.hard.Term, c.hard.Vote = term, 0
	}

	c.role, c.votes = RoleFollower, nil
	c.setLeader(leader)
	c.resetElectionTimer()
	c.emitRoleChanged(reason)
}

func (c *Core) setLeader(leader MemberID) {
	if leader != c.leader {
		c.leader = leader
		c.refuseRemoteReads()
	}
}

func (c *Core) resetElectionTimer() {
	c.elapsed = 0
	c.timeout = c.cfg.ElectionTicks + c.cfg.Rand.IntN(c.cfg.ElectionTicks)
}

// emitRoleChanged emits the current role as an event.
func (c *Core) emitRoleChanged(reason string) {
	c.out.Events = append(c.out.Events, RoleChanged{Role: c.role, Term: c.hard.Term, Leader: c.leader, Reason: reason})
}

// switchToConfig activates the newest membership in the log. A membership takes effect as soon as it is appended, not
// when it is committed (thesis §4.1).
//
// As a result, a leader that has committed a membership knows that a quorum already uses it, and may append the next
// membership. The drawback is that truncating the log can reactivate the previous membership.
func (c *Core) switchToConfig() {
	in := c.log.config()
	c.configIndex = in.index
	c.voters.Incoming, c.voters.Outgoing = in.membership.Voters()
	if c.role == RoleLeader {
		c.updatePeers(in.membership)
	}
	c.out.Events = append(c.out.Events, ConfigChanged{Index: in.index, Membership: in.membership})
}

// updateConfig calls switchToConfig if the newest membership in the log has changed.
func (c *Core) updateConfig() {
	if c.log.config().index != c.configIndex {
		c.switchToConfig()
	}
}

// updatePeers rebuilds c.peers for membership m. Existing members keep their progress.
func (c *Core) updatePeers(m Membership) {
	var peers []*progress
	for _, x := range m.Members {
		if x.ID == c.cfg.ID {
			continue
		}
		p := c.peer(x.ID)
		if p == nil {
			// A new peer counts as active in the next CheckQuorum, which may come before it can answer.
			p = &progress{id: x.ID, next: c.log.last.Index + 1, active: true}
		}
		peers = append(peers, p)
	}
	c.peers = peers
}

func (c *Core) peer(id MemberID) *progress {
	for _, p := range c.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}

// Take returns the pending work, and returns each item only once. A zero Output means that there is nothing to do.
func (c *Core) Take() Output {
	if c.role == RoleLeader {
		// Read rounds and appends start here rather than in Read and Propose, so that all requests since the last Take
		// are batched together.
		c.startReadRound()
		for _, p := range c.peers {
			c.replicate(p)
		}
	}
	c.takeBatch()
	c.takeCommitted()
	out := c.out
	c.out = Output{}
	return out
}

// takeBatch puts everything that has not been submitted to the log writer yet into Output.Persist.
func (c *Core) takeBatch() {
	w := &c.writer
	b := Batch{LogStart: w.restart, Repairs: c.repair.repairs}
	w.restart, c.repair.repairs = nil, nil
	if w.submitted < c.log.last.Index {
		b.Entries = c.log.between(w.submitted+1, c.log.last.Index)
	}

	// The stored commit index covers only entries that are already durable. The log writes each batch atomically, but
	// the core does not rely on that. The hard state is written first, so without this limit it would be unsafe to lose
	// the end of a batch:
	//
	//	on disk           1@1 2@1
	//	batch             commit 2, and 2@2 in place of 2@1
	//	after a crash     1@1 2@1, commit 2: the member would apply 2@1, which was never committed
	hard := c.hard
	hard.Commit = min(c.commit, w.durable)

	// The term and the vote must be written (thesis §3.8). The commit index is only a hint, so it is written along with
	// other data and never causes an fsync by itself.
	changed := hard.Term != w.submittedHard.Term || hard.Vote != w.submittedHard.Vote
	carriesCommit := !b.Empty() && hard.Commit != w.submittedHard.Commit
	if changed || carriesCommit || b.LogStart != nil {
		b.Hard = &hard
		w.submittedHard = hard
	}
	if b.Empty() {
		return
	}

	w.submit(&b, c.log.last.Index, c.now)
	c.out.Persist = b
}

// maxCommitBytes limits the payload of Output.Commit. The next Take returns the remaining entries.
const maxCommitBytes = 4 << 20

// takeCommitted puts entries that are committed and locally durable into Output.Commit.
func (c *Core) takeCommitted() {
	upTo := c.applyLimit()
	if upTo <= c.applying || len(c.out.Commit) > 0 {
		return
	}
	if c.applying+1 < c.log.firstInMemory() {
		// The next entry to apply is no longer in memory, so ask the caller to read it from disk.
		c.reread()
		return
	}
	c.out.Commit = c.log.slice(c.applying+1, upTo, maxCommitBytes)
	c.applying += Index(len(c.out.Commit))
}

// Applied notifies the core that the store has applied all entries up to index. hashes are the state checksums that the
// store computed while applying them. If installed is set, the store has switched to a snapshot, and the checksums
// describe the new state.
func (c *Core) Applied(index Index, hashes []StateHash, installed bool) {
	c.applied = max(c.applied, index)
	if installed {
		// The checksums cannot be reset earlier, when the core accepts the snapshot. The old store keeps reporting
		// checksums until the switch, and they would be mistaken for checksums of the new state.
		c.stateCheck.reset()
	}
	c.stateCheck.add(hashes)
	c.trim()
}

// Persisted notifies the core that all batches up to seq are durable. This may advance the commit index, or let a
// candidate count its own vote.
func (c *Core) Persisted(seq uint64) {
	wasPersisted := c.hardStatePersisted()
	for _, repairs := range c.writer.acknowledge(seq, c.now) {
		c.countRepaired(repairs)
	}

	if c.appliesFromDisk() {
		// Entries that have just become durable can now be dropped from memory. Normally Applied does that, but this
		// store is waiting for older entries, and may apply nothing for a long time.
		c.trim()
	}
	if !wasPersisted && c.hardStatePersisted() && c.leader == 0 {
		c.elapsed = 0 // the vote is sent only now, so give the candidate a full timeout to win
		if c.role == RoleCandidate {
			// The voters' disks may be just as slow. Without the extension their votes would always arrive too late.
			c.timeout += c.extensionFor(c.writer.lastTicks)
		}
	}

	switch {
	case c.role == RoleLeader:
		c.maybeCommit()
	case c.role == RoleCandidate && c.hardStatePersisted():
		c.votes[c.cfg.ID] = true // the candidate's own vote counts once it is durable
		c.countVotes()
	}
}

// hardStatePersisted reports whether this member's term and vote are durable. Vote requests and replies are held back
// until they are. The election is still in progress during that time, however slow the disk is, so this member must not
// start another campaign, which would depose the winner.
func (c *Core) hardStatePersisted() bool {
	return c.writer.durableHard.Term == c.hard.Term && c.writer.durableHard.Vote == c.hard.Vote
}

// truncate removes the entries at index from and above.
func (c *Core) truncate(from Index) {
	if from <= c.commit {
		panic(fmt.Sprintf("raft: member %v would drop entry %d, but %d is committed", c.cfg.ID, from, c.commit))
	}
	c.forgetLost(from, c.log.last.Index)
	c.log.truncate(from)
	c.writer.truncate(from)
	// This must happen before other entries are appended. updateConfig compares only indexes, so it would miss a new
	// membership at the same index as a removed membership.
	c.updateConfig()
}

// advanceCommit raises the commit index, at most to the end of the log. It reports whether the index has changed.
func (c *Core) advanceCommit(to Index) bool {
	to = min(to, c.log.last.Index)
	if to <= c.commit {
		return false
	}
	c.commit, c.hard.Commit = to, to
	return true
}

// send queues a message that makes no promise about this member's disk, and can be sent immediately. This includes a
// leader's appends, so that the leader writes in parallel with its followers (thesis §10.2.1).
func (c *Core) send(to MemberID, b Body) { c.out.Messages = append(c.out.Messages, c.message(to, b)) }

// sendAfterPersist queues a message that is sent once the pending writes are durable. It is used for acks, which must
// remain true after a power failure.
func (c *Core) sendAfterPersist(to MemberID, b Body) {
	c.out.MessagesAfterPersist = append(c.out.MessagesAfterPersist, c.message(to, b))
}

// maxRecordedIncarnations is the size of Core.incarnations above which non-members are removed from the map. The map
// needs a limit because senders choose their own IDs. The limit leaves room for the two memberships that isMember
// considers.
const maxRecordedIncarnations = 2 * maxMembers

// RecordIncarnation records another member's incarnation, as seen on a new connection or in a message. A restarted
// member may have found acknowledged entries damaged, so a leader probes its log again. The commit index does not
// change.
//
// RecordIncarnation also accepts a lower incarnation than the recorded one. Callers must pass a lower one only if it
// comes from a connection that this member opened, never from a message. Without that correction, a single message with
// a falsely high incarnation would lock out the real member.
func (c *Core) RecordIncarnation(id MemberID, incarnation Incarnation) {
	if incarnation == c.incarnations[id] {
		return
	}
	if len(c.incarnations) > maxRecordedIncarnations {
		maps.DeleteFunc(c.incarnations, func(other MemberID, _ Incarnation) bool { return !c.isMember(other) })
	}
	c.incarnations[id] = incarnation
	delete(c.stateCheck.sums, id) // its state may have been replaced
	if p := c.peer(id); p != nil {
		p.reset()
	}
}

func (c *Core) message(to MemberID, b Body) Message {
	return Message{
		From:            c.cfg.ID,
		To:              to,
		FromIncarnation: c.cfg.Incarnation,
		ToIncarnation:   c.incarnations[to],
		Term:            c.hard.Term,
		Body:            b,
	}
}
