package raft

import (
	"cmp"
	"slices"
)

// This file repairs damaged log entries and stores with data from peers. Raft assumes that a disk keeps what it has
// synced. If an entry is damaged anyway, it would be unsafe to truncate the log at that entry (3@1 is the entry with
// index 3 and term 1):
//
//	A    1@1 2@1 3@1    has committed 3@1 with B's ack, and is down
//	B    1@1 ??? 3@1
//	C    1@1
//
// If B truncated its log to 1@1, it would vote for C, and two committed entries would be overwritten. Instead, B keeps
// the damaged entry as a "lost" entry without content, keeps voting as a member whose log ends at 3@1, and requests the
// content from its peers.

// maxRepairRun is the maximum number of entries in one RepairRequest.
const maxRepairRun = 1024

// snapshotTimeoutElections is the number of election timeouts that a member waits for a snapshot before it asks the
// next peer. Once one snapshot stream has started, the member rejects other streams.
const snapshotTimeoutElections = 2

// repair tracks this member's lost entries and the repair requests from its peers. The index, term and checksum of a
// lost entry are still known, so everything that needs only positions continues to work: votes, log matching, and acks
// up to the commit index. Acknowledging uncommitted entries, applying entries and leading need the content, and wait
// for the repair.
//
// A lost entry starts in both lost and unknown. When a peer supplies its content, it moves from unknown to repairs. It
// leaves lost only once that content is durable on this member's disk.
type repair struct {
	lost     []Index // lost entries whose content is not durable here yet, ascending
	unknown  []Entry // lost entries whose content has not arrived yet, ascending; not limited to memlog.entries
	repairs  []Entry // recovered entries that have not been submitted to the log writer yet
	repaired uint64  // number of entries that were durably repaired since the core was created

	requestWaitTicks  int // ticks until entries are requested again
	snapshotWaitTicks int // ticks until a snapshot is requested again
	entryCursor       int // round-robin position for entry requests
	snapshotCursor    int // round-robin position for snapshot requests
	// Number of entry requests since the last successful request, or since compactedOnPeer was set.
	failedRequests  int
	compactedOnPeer bool // some peer has already compacted the first lost entry

	rereading       bool  // entries are being read back from disk, to be applied
	rereadFrom      Index // first index of the last successful read
	rereadWaitTicks int   // ticks until a failed read is tried again

	pendingRequests map[MemberID]RepairRequest // peers' requests that are waiting for a disk read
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
//
// c.applied is the index that the store has reached. c.applying, which the next functions use, is the index up to which
// the core has handed entries or a snapshot to the store.
func (c *Core) rebuilding() bool { return c.applied < c.log.start.Position.Index }

// awaitsSnapshot reports whether the store must be rebuilt and no snapshot has been accepted for it yet. It becomes
// false as soon as the core decides to install a snapshot, whereas rebuilding stays true until the store has switched.
func (c *Core) awaitsSnapshot() bool { return c.applying < c.log.start.Position.Index }

// intact reports whether this member has no lost entries and its store needs no rebuild. Only an intact member may
// lead.
func (c *Core) intact() bool { return len(c.repair.lost) == 0 && !c.rebuilding() }

// firstUnknown returns the index of the first entry whose content is unknown here, or 0 if there is none.
func (c *Core) firstUnknown() Index { return c.unknownAfter(0) }

// unknownAfter returns the index of the first entry after i whose content is unknown, or 0 if there is none.
func (c *Core) unknownAfter(i Index) Index {
	if n, _ := slices.BinarySearchFunc(c.repair.unknown, i+1, compareIndex); n < len(c.repair.unknown) {
		return c.repair.unknown[n].Index
	}
	return 0
}

// ackLimit returns the highest index, at most i, that this member may acknowledge. An ack for an uncommitted entry
// promises that the member has its content, so it must stop before a lost entry. Committed entries are already stored
// on other members, so acknowledging them is harmless.
//
// For example, the log ends at 7 and entry 5 is lost. With commit index 3 the limit is 4: otherwise the leader would
// commit 5 with one copy too few. With commit index 5 the limit is 7.
func (c *Core) ackLimit(i Index) Index {
	if l := c.unknownAfter(c.commit); l != 0 {
		return min(i, l-1)
	}
	return i
}

// applyLimit returns the highest index that may be applied. Entries must be committed, locally durable and not lost.
//
// Other members can commit an entry before this member has written it. If the entry were applied at that point, a power
// failure could leave the store at entry 8 and the log at entry 7. No committed write would be lost, but at the next
// start package replica would mistake this state for an interrupted snapshot installation and discard the whole log, so
// lagging peers would need a snapshot. Log compaction also relies on this limit, because it compacts up to the store's
// index and fails if that index is beyond the end of the log.
func (c *Core) applyLimit() Index {
	if c.awaitsSnapshot() {
		return c.applying // the store is being rebuilt, and can only continue from a snapshot
	}
	upTo := min(c.commit, c.writer.durable)
	for _, l := range c.repair.lost {
		if l > c.applying {
			return min(upTo, l-1)
		}
	}
	return upTo
}

// tickRepair requests lost entries or a snapshot from the peers in turn. Repair must work without a leader, because
// damaged members do not campaign, so there may be no leader until they are repaired.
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

// requestEntries requests the first run of consecutive unknown entries from peer, or from the next peer in round-robin
// order if peer is 0.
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
	// Extend the range for as long as the next entry is unknown too.
	for to-from < maxRepairRun-1 && c.unknownAfter(to) == to+1 {
		to++
	}

	r.requestWaitTicks = c.cfg.HeartbeatTicks
	if r.failedRequests >= len(c.others()) {
		r.requestWaitTicks = c.cfg.ElectionTicks // all peers have been asked without success
	}

	// The request counts as failed until a reply repairs an entry, which resets the counter.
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

// snapshotNeeded returns the lowest index that a useful snapshot must cover, and whether a snapshot is needed at all.
// There are two cases:
//
//   - The store must be rebuilt. It needs a snapshot at the log's start or later.
//   - An entry is lost. Copying a whole store is the last resort for that. Some peer must have compacted the entry, and
//     every peer must have been asked for it and have had time to reply.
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

// others returns the sorted IDs of all other members that this member knows of. The current membership is not enough,
// because a newer membership may be among the lost entries.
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

// handleRepairRequest replies with the requested entries of which this member has intact copies, from memory or from
// disk. Members reply in any role and term.
func (c *Core) handleRepairRequest(m Message, req RepairRequest) {
	_, reading := c.repair.pendingRequests[m.From]
	from := max(req.From, c.log.start.Position.Index+1)
	to := min(req.To, c.log.last.Index)
	switch {
	case reading:
		// The entries for the peer's previous request are still being read.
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

// handleRepairReply restores lost entries from the reply. As long as the peer supplies useful entries, it requests the
// next run from the same peer.
func (c *Core) handleRepairReply(from MemberID, reply RepairReply) {
	first := c.firstUnknown()
	switch {
	// If nothing is missing any more, the reply is a late duplicate.
	case first == 0:
	case c.repairEntries(reply.Entries):
		c.requestEntries(from)
	case reply.First > first && !c.repair.compactedOnPeer:
		// The peer's log starts after the entry, so the peer has compacted it. Restart the count, with this request as
		// the first, so that the other peers are asked once more before falling back to a snapshot. They may have been
		// down earlier.
		c.repair.compactedOnPeer, c.repair.failedRequests = true, 1
	}
}

// repairEntries restores lost entries from the given entries, and reports whether it restored any. The sender does not
// matter, because entries whose index, term and checksum do not match are ignored.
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

// forgetLost stops tracking the lost entries in the range [from, to], which is no longer part of the log.
func (c *Core) forgetLost(from, to Index) {
	within := func(i Index) bool { return i >= from && i <= to }
	c.repair.lost = slices.DeleteFunc(c.repair.lost, within)
	c.repair.unknown = slices.DeleteFunc(c.repair.unknown, func(e Entry) bool { return within(e.Index) })
	c.repair.repairs = slices.DeleteFunc(c.repair.repairs, func(e Entry) bool { return within(e.Index) })
}

// handleSnapshotRequest sends a snapshot of this member's state to a peer. Any role and term will do, because a
// snapshot contains only committed state. If this member has not applied enough entries yet, it sends nothing and the
// peer asks again later; req.Committed may let it catch up in the meantime. A leader ignores req.Committed, because it
// advances its commit index only by counting acks.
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

// reread fetches entries from disk that must be applied but are not in memory, which happens after a restart or after
// the store was rebuilt. To limit memory use, at most two fetched batches are being applied at a time.
func (c *Core) reread() {
	r := &c.repair
	// A read may start once everything before the previous read is applied.
	earlierReadsApplied := c.applied+1 >= r.rereadFrom
	if !r.rereading && r.rereadWaitTicks <= 0 && earlierReadsApplied {
		r.rereading = true
		c.out.Fetches = append(c.out.Fetches, Fetch{To: c.cfg.ID, From: c.applying + 1, MaxBytes: maxCommitBytes})
	}
}

// handleReread passes the fetched entries to the applier, unless a snapshot has made them obsolete.
func (c *Core) handleReread(s Span) {
	c.repair.rereading = false
	// Count the leading entries that may be applied and are still in the log.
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
