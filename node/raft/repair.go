package raft

import (
	"cmp"
	"slices"
)

// Raft assumes that a disk keeps what it has synced. If an entry is damaged nevertheless, truncating the log there
// would be unsafe:
//
//	A    1@1 2@1 3@1    has committed 3@1 with B's ack, and is down
//	B    1@1 ??? 3@1
//	C    1@1
//
// With its log cut to 1@1, B would vote for C, and two committed entries would be overwritten. So B keeps the position
// of the lost entry, goes on voting as a log that ends at 3@1, and asks its peers for the content.

// maxRepairRun bounds the number of entries that one RepairRequest requests.
const maxRepairRun = 1024

// snapshotTimeoutElections is how many election timeouts a member waits for a snapshot before it requests it from the
// next peer. Once a stream has begun, the member refuses others.
const snapshotTimeoutElections = 2

// repair holds what this member's disk has lost, and the repair requests of its peers. Index, term and checksum of a
// lost entry are known, so everything that only needs positions continues: votes, log matching, and acks up to the
// commit index. Acks beyond it, applying and leading need the content and wait for it.
type repair struct {
	lost     []Index // ascending; the content is unknown, or not durable here yet
	unknown  []Entry // ascending; the Lost entries, whose content is unknown. They may be older than the log in memory
	repairs  []Entry // restored entries that the log writer has not been given yet
	repaired uint64  // number of restored entries whose content is durable, since the start

	requestWaitTicks  int // ticks until entries are requested again
	snapshotWaitTicks int // ticks until a snapshot is requested again
	entryCursor       int // selects the next peer for a request of entries
	snapshotCursor    int // selects the next peer for a request of a snapshot
	// Requests for entries since the last request that restored some, or since compactedOnPeer was set.
	failedRequests  int
	compactedOnPeer bool // a peer has answered that its log begins after the first lost entry

	rereading       bool  // entries of this member's own log are being read, to be applied
	rereadFrom      Index // the first entry of the last such read
	rereadWaitTicks int   // ticks until a failed read is tried again

	pendingRequests map[MemberID]RepairRequest // requests of peers that wait for entries from the log
	streaming       map[MemberID]bool          // peers to which a snapshot is being sent
}

// findLost records which of the restored entries are lost.
func (c *Core) findLost(restored []Entry) {
	c.repair.pendingRequests = map[MemberID]RepairRequest{}
	c.repair.streaming = map[MemberID]bool{}

	for _, e := range restored {
		if e.Lost() {
			c.repair.lost = append(c.repair.lost, e.Index)
			c.repair.unknown = append(c.repair.unknown, e)
		}
	}
	if lost := c.repair.lost; len(lost) > 0 {
		c.out.Events = append(c.out.Events, EntriesLost{Count: len(lost), First: lost[0], Last: lost[len(lost)-1]})
	}
}

// rebuilding reports whether the store ends before the log begins. It must then be rebuilt from a snapshot.
func (c *Core) rebuilding() bool { return c.applied < c.log.start.Position.Index }

// awaitsSnapshot reports whether the store is being rebuilt and no snapshot has been accepted for it yet. It becomes
// false when the core decides to install a snapshot, whereas rebuilding holds until the store has switched.
func (c *Core) awaitsSnapshot() bool { return c.applying < c.log.start.Position.Index }

// intact reports whether this member can read its whole log and its store can apply it. Only then may it lead.
func (c *Core) intact() bool { return len(c.repair.lost) == 0 && !c.rebuilding() }

// firstUnknown returns the index of the first entry whose content is unknown here, or 0 if there is none.
func (c *Core) firstUnknown() Index { return c.unknownAfter(0) }

func (c *Core) unknownAfter(i Index) Index {
	if n, _ := slices.BinarySearchFunc(c.repair.unknown, i+1, compareIndex); n < len(c.repair.unknown) {
		return c.repair.unknown[n].Index
	}
	return 0
}

// ackLimit returns up to which index, at most i, this member may acknowledge entries. Above the commit index that it
// knows, an ack promises content. Committed entries are held by other members, so an ack of them promises nothing new.
//
// For example, the log ends at 7 and entry 5 is lost. With commit index 3 the limit is 4: otherwise the leader would
// commit 5 with one copy too few. With commit index 5 the limit is 7.
func (c *Core) ackLimit(i Index) Index {
	if l := c.unknownAfter(c.commit); l != 0 {
		return min(i, l-1)
	}
	return i
}

// applyLimit returns up to which index entries may be applied: they must be committed, durable here and not lost.
//
// Other members can commit an entry before this member has written it. If it were applied then, a power failure could
// leave the store at entry 8 and the log at 7. No committed write would be lost. But at the next start, package replica
// would take that for an interrupted installation of a snapshot, and discard the whole log, so peers that lag would
// need a snapshot. Log compaction also relies on this limit: it follows the store, and fails beyond the log's end.
func (c *Core) applyLimit() Index {
	if c.awaitsSnapshot() {
		return c.applying // rebuilding: the store can only go on from a snapshot
	}
	upTo := min(c.commit, c.writer.durable)
	for _, l := range c.repair.lost {
		if l > c.applying {
			return min(upTo, l-1)
		}
	}
	return upTo
}

// tickRepair requests lost entries or a snapshot from the peers in turn. It needs no leader: damaged members do not
// campaign, so there may be no leader until they are repaired.
func (c *Core) tickRepair() {
	r := &c.repair
	r.rereadWaitTicks--
	r.requestWaitTicks--
	if r.requestWaitTicks <= 0 && len(r.lost) > 0 {
		c.requestEntries(0)
	}
	r.snapshotWaitTicks--
	if r.snapshotWaitTicks <= 0 {
		c.requestSnapshot()
	}
}

// requestEntries requests the first run of unknown entries from a peer, or from the next peer if peer is 0.
func (c *Core) requestEntries(peer MemberID) {
	r := &c.repair
	from := c.firstUnknown()
	if from == 0 {
		return
	}
	if peer == 0 {
		peer = c.nextPeer(&r.entryCursor)
	}
	if peer == 0 {
		return
	}

	to := from
	for to-from < maxRepairRun-1 && c.unknownAfter(to) == to+1 {
		to++
	}

	r.requestWaitTicks = c.cfg.HeartbeatTicks
	if r.failedRequests >= len(c.others()) {
		r.requestWaitTicks = c.cfg.ElectionTicks // all peers have been asked without success
	}

	r.failedRequests++
	c.send(peer, RepairRequest{From: from, To: to})
}

// requestSnapshot requests a snapshot from the next peer, if one is needed.
func (c *Core) requestSnapshot() {
	from, ok := c.snapshotNeeded()
	if !ok {
		return
	}
	if peer := c.nextPeer(&c.repair.snapshotCursor); peer != 0 {
		c.repair.snapshotWaitTicks = snapshotTimeoutElections * c.cfg.ElectionTicks
		committed := min(from, c.commit)
		term, _ := c.log.term(committed)
		c.send(peer, SnapshotRequest{Min: from, Committed: Position{committed, term}})
	}
}

// snapshotNeeded returns the lowest index at which a snapshot helps, and whether a snapshot is needed. A store that
// must be rebuilt needs at least the log's start. For a lost entry, copying a whole store is the last resort: some peer
// has compacted the entry, and every peer has been asked for it and had time to answer.
func (c *Core) snapshotNeeded() (Index, bool) {
	if c.awaitsSnapshot() {
		return c.log.start.Position.Index, true
	}
	first := c.firstUnknown()
	needed := first != 0 && c.repair.compactedOnPeer && c.repair.failedRequests > len(c.others())
	return max(first, c.applying), needed
}

// nextPeer returns the next peer in round-robin order, or 0 if there is none.
func (c *Core) nextPeer(cursor *int) MemberID {
	peers := c.others()
	if len(peers) == 0 {
		return 0
	}
	*cursor++
	return peers[*cursor%len(peers)]
}

// others returns all members that this member knows of, in order. The membership in force is not enough: it may be
// among the lost entries.
func (c *Core) others() []MemberID {
	var ids []MemberID
	for _, in := range c.log.configs {
		for _, x := range in.membership.Members {
			ids = append(ids, x.ID)
		}
	}

	for id := range c.incarnations {
		ids = append(ids, id)
	}

	slices.Sort(ids)
	ids = slices.Compact(ids)
	return slices.DeleteFunc(ids, func(id MemberID) bool { return id == c.cfg.ID })
}

// handleRepairRequest answers a peer with the entries of the range that this member holds undamaged, in any role and
// term. They come from memory or are read from the log.
func (c *Core) handleRepairRequest(m Message, req RepairRequest) {
	_, reading := c.repair.pendingRequests[m.From]
	from := max(req.From, c.log.start.Position.Index+1)
	to := min(req.To, c.log.last.Index)
	switch {
	case reading:
		// The entries for its last request are still being read.
	case from <= to && from < c.log.firstInMemory():
		c.repair.pendingRequests[m.From] = req
		c.out.Fetches = append(c.out.Fetches, Fetch{
			To:       m.From,
			From:     from,
			MaxBytes: c.cfg.MaxAppendBytes,
			Repair:   true,
		})
	case from <= to:
		c.replyRepair(m.From, req, c.log.slice(from, to, c.cfg.MaxAppendBytes))
	default:
		c.replyRepair(m.From, req, nil)
	}
}

// handleRepairFetched answers a peer with entries that were read from the log.
func (c *Core) handleRepairFetched(to MemberID, read []Entry) {
	if req, ok := c.repair.pendingRequests[to]; ok {
		delete(c.repair.pendingRequests, to)
		c.replyRepair(to, req, read)
	}
}

func (c *Core) replyRepair(to MemberID, req RepairRequest, held []Entry) {
	reply := RepairReply{First: c.log.start.Position.Index + 1}
	for _, e := range held {
		if !e.Lost() && e.Index >= req.From && e.Index <= req.To {
			reply.Entries = append(reply.Entries, e)
		}
	}
	c.send(to, reply)
}

// handleRepairReply restores lost entries from a reply, and requests further entries from the same peer as long as it
// has some.
func (c *Core) handleRepairReply(from MemberID, reply RepairReply) {
	first := c.firstUnknown()
	switch {
	case first == 0:
	case c.repairEntries(reply.Entries):
		c.requestEntries(from)
	case reply.First > first && !c.repair.compactedOnPeer:
		// A snapshot may be requested after the other peers have been asked once more, since they may have been down
		// before.
		c.repair.compactedOnPeer, c.repair.failedRequests = true, 1
	}
}

// repairEntries restores the content of lost entries, from any sender: their indexes, terms and checksums are known,
// and entries that do not match are ignored.
func (c *Core) repairEntries(entries []Entry) bool {
	if len(c.repair.lost) == 0 {
		return false
	}

	repaired := false
	for _, e := range entries {
		if c.repairEntry(e) {
			repaired = true
		}
	}

	if repaired {
		slices.SortFunc(c.repair.repairs, func(a, b Entry) int { return compareIndex(a, b.Index) })
		c.repair.failedRequests, c.repair.compactedOnPeer = 0, false
		c.updateConfig() // one of them may have been a membership
	}

	return repaired
}

// repairEntry restores the content of one entry. It returns false if e is not the entry that was lost at its index.
func (c *Core) repairEntry(e Entry) bool {
	r := &c.repair
	n, found := slices.BinarySearchFunc(r.unknown, e.Index, compareIndex)
	if !found {
		return false
	}

	same := r.unknown[n].Term == e.Term && r.unknown[n].Sum == e.Sum
	if !same || e.Check() != nil || !c.log.repair(e) {
		return false
	}

	r.unknown = slices.Delete(r.unknown, n, n+1)
	r.repairs = append(r.repairs, e)
	return true
}

func compareIndex(e Entry, i Index) int { return cmp.Compare(e.Index, i) }

// countRepaired counts entries as repaired once their restored content is durable.
func (c *Core) countRepaired(entries []Entry) {
	before := len(c.repair.lost)
	c.repair.lost = slices.DeleteFunc(c.repair.lost, func(i Index) bool {
		_, durable := slices.BinarySearchFunc(entries, i, compareIndex)
		return durable
	})
	if n := before - len(c.repair.lost); n > 0 {
		c.repair.repaired += uint64(n)
		c.out.Events = append(c.out.Events, EntriesRepaired{Count: n, Left: len(c.repair.lost)})
	}
}

// forgetLost drops the lost entries of a range, which is no longer part of the log.
func (c *Core) forgetLost(from, to Index) {
	within := func(i Index) bool { return i >= from && i <= to }
	c.repair.lost = slices.DeleteFunc(c.repair.lost, within)
	c.repair.unknown = slices.DeleteFunc(c.repair.unknown, func(e Entry) bool { return within(e.Index) })
	c.repair.repairs = slices.DeleteFunc(c.repair.repairs, func(e Entry) bool { return within(e.Index) })
}

// handleSnapshotRequest sends a snapshot of this member's state to a peer, in any role and term, since it holds only
// committed state. If this member has not applied enough, the request may have raised its commit index, and the peer
// asks again. A leader raises its commit index by its own count only.
func (c *Core) handleSnapshotRequest(from MemberID, req SnapshotRequest) {
	if c.role != RoleLeader && c.log.holds(req.Committed) {
		c.advanceCommit(req.Committed.Index)
	}
	if !c.rebuilding() && c.applied > 0 && c.applied >= req.Min {
		c.sendSnapshot(from)
	}
}

// sendSnapshot starts a snapshot stream to a peer, unless one is in progress.
func (c *Core) sendSnapshot(to MemberID) {
	if !c.repair.streaming[to] {
		c.repair.streaming[to] = true
		c.out.Snapshots = append(c.out.Snapshots, to)
	}
}

// reread reads entries from the log that are to be applied and are not in memory: after a start, or because the store
// was rebuilt. At most two reads are being applied at a time, which bounds the memory that they take.
func (c *Core) reread() {
	r := &c.repair
	earlierReadsApplied := c.applied+1 >= r.rereadFrom
	if !r.rereading && r.rereadWaitTicks <= 0 && earlierReadsApplied {
		r.rereading = true
		c.out.Fetches = append(c.out.Fetches, Fetch{To: c.cfg.ID, From: c.applying + 1, MaxBytes: maxCommitBytes})
	}
}

// handleReread hands out the entries that were read, unless a snapshot has overtaken them.
func (c *Core) handleReread(s Span) {
	c.repair.rereading = false
	n := 0
	for n < len(s.Entries) && s.Entries[n].Index <= c.applyLimit() && c.log.holds(s.Entries[n].Position()) {
		n++
	}

	switch {
	case n == 0:
		c.repair.rereadWaitTicks = c.cfg.ElectionTicks
	case s.Entries[0].Index == c.applying+1:
		c.repair.rereadFrom = s.Entries[0].Index
		c.out.Commit = append(c.out.Commit, s.Entries[:n]...)
		c.applying += Index(n)
	}
}
