package raft

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

// These tests cover members with damaged disks (see repair.go). A "lost" entry is one whose content is unreadable,
// while its index, term and checksum are still known. A member repairs it with a copy from any peer, and rebuilds a
// lost store from a snapshot.
//
// The tests drive member 1 through a harness, in which h.step(from, term, body) delivers a message. Both 3@1 and
// Position{3, 1} mean the entry with index 3 and term 1. commands(n, terms...) returns one entry for each term,
// starting at index n+1, and the entry at index 3 has the payload "c3".
//
// The core requests a disk read with a Fetch, and gets the result through Fetched. Fetch.To is the member that needs
// the entries, so To: 1 means that the member reads them in order to apply them itself.

// newDamagedHarness returns member 1 of three voters. Its log holds the membership at 1@1, followed by one command for
// each given term. The entries at the indexes in lost are lost, and entries up to commit are committed.
func newDamagedHarness(t *testing.T, commit Index, terms []Term, lost ...Index) *harness {
	t.Helper()
	entries := append([]Entry{sealed(1, 1, EntryMembership, voters(3).AppendTo(nil))}, commands(1, terms...)...)
	return harnessOf(t, Config{ID: 1}, Restored{
		Hard:    HardState{Term: entries[len(entries)-1].Term, Commit: commit},
		Entries: loseEntries(entries, lost...),
		Applied: 1,
	})
}

// loseEntries returns a copy of entries in which the given indexes are lost.
func loseEntries(entries []Entry, lost ...Index) []Entry {
	entries = slices.Clone(entries)
	for i := range entries {
		if e := &entries[i]; slices.Contains(lost, e.Index) {
			*e = Entry{Index: e.Index, Term: e.Term, Sum: e.Sum}
		}
	}
	return entries
}

// wantLost checks which entries are still lost, and that the core's invariants hold.
func (h *harness) wantLost(lost ...Index) {
	h.t.Helper()
	if !slices.Equal(h.repair.lost, lost) {
		h.t.Fatalf("lost entries = %d, want %d", h.repair.lost, lost)
	}
	if rule := h.violatedInvariant(); rule != "" {
		h.t.Fatalf("this invariant does not hold: %s", rule)
	}
}

// wantApplied checks the last index that the core has passed to the applier.
func (h *harness) wantApplied(upTo Index) {
	h.t.Helper()
	if h.applying != upTo {
		h.t.Fatalf("last index passed to the applier = %d, want %d", h.applying, upTo)
	}
}

// Votes depend only on log positions, so lost entries do not affect them.
func TestDamagedMemberVotes(t *testing.T) {
	// The member's log ends at 4@1, which is lost. The keys are the ends of the candidate's log.
	for last, want := range map[Position]bool{{3, 1}: false, {4, 1}: true, {5, 1}: true, {2, 2}: true} {
		h := newDamagedHarness(t, 1, []Term{1, 1, 1}, 4)
		h.step(2, 2, VoteRequest{Campaign: 1, Last: last})
		if got := onlySent[VoteReply](h, 2); got.Granted != want {
			t.Errorf("candidate whose log ends at %v: vote granted = %v, want %v", last, got.Granted, want)
		}
	}
}

// A member that cannot read its whole log must not campaign until the log is repaired.
func TestDamagedMemberDoesNotCampaign(t *testing.T) {
	// With entry 2 lost, neither a timeout nor TimeoutNow starts a campaign.
	h := newDamagedHarness(t, 1, []Term{1, 1, 1}, 2)
	h.tick(5 * h.cfg.ElectionTicks)
	h.wantRole(RoleFollower, 1)
	h.makeFollower(2, 2)
	h.step(2, 2, TimeoutNow{})
	h.wantRole(RoleFollower, 2)

	// After the repair, TimeoutNow does.
	h.step(3, 1, RepairReply{First: 1, Entries: commands(1, 1)})
	h.wantLost()
	h.step(2, 2, TimeoutNow{})
	h.wantRole(RoleCandidate, 3)
}

// An ack for an uncommitted entry promises that the member has its content, so acks stop before the first lost entry
// above the commit index. Lost entries that are already committed do not limit the ack.
func TestAcksStopBeforeTheFirstLostEntryAboveCommit(t *testing.T) {
	// In all cases the member's log ends at 5@1.
	for name, c := range map[string]struct {
		commit Index // known before the append
		lost   []Index
		append Append
		want   Index // the acknowledged index
	}{
		"one uncommitted entry is lost": {
			commit: 1,
			lost:   []Index{4},
			append: Append{Prev: Position{5, 1}, Commit: 1},
			want:   3,
		},
		"two uncommitted entries are lost": {
			commit: 1,
			lost:   []Index{2, 4},
			append: Append{Prev: Position{5, 1}, Commit: 1},
			want:   1,
		},
		"the first of two lost entries is committed": {
			commit: 3,
			lost:   []Index{2, 4},
			append: Append{Prev: Position{5, 1}, Commit: 1},
			want:   3,
		},
		"both lost entries are committed": {
			commit: 4,
			lost:   []Index{2, 4},
			append: Append{Prev: Position{5, 1}, Commit: 1},
			want:   5,
		},
		"the append commits both lost entries": {
			commit: 1,
			lost:   []Index{2, 4},
			append: Append{Prev: Position{5, 1}, Commit: 4},
			want:   5,
		},
		"a new entry does not move the ack past the lost entry": {
			commit: 1,
			lost:   []Index{4},
			append: Append{Prev: Position{5, 1}, Entries: commands(5, 2)},
			want:   3,
		},
		"the append repairs the lost entry": {
			commit: 1,
			lost:   []Index{4},
			append: Append{Prev: Position{3, 1}, Entries: commands(3, 1, 1)},
			want:   5,
		},
		"the append replaces the lost entry": {
			commit: 1,
			lost:   []Index{4},
			append: Append{Prev: Position{3, 1}, Entries: commands(3, 2)},
			want:   4,
		},
		"the ack covers committed entries beyond the end of the append": {
			commit: 5,
			lost:   []Index{3},
			append: Append{Prev: Position{1, 1}, Entries: commands(1, 1)},
			want:   5,
		},
	} {
		h := newDamagedHarness(t, c.commit, []Term{1, 1, 1, 1}, c.lost...)
		h.step(2, 2, c.append)
		reply := onlySent[AppendReply](h, 2)
		checkEqual(t, name+": Rejected", reply.Rejected, false)
		checkEqual(t, name+": Match", reply.Match, c.want)
	}
}

// A repaired entry is applied and acknowledged only after it is durable.
func TestRepairCountsOnceDurable(t *testing.T) {
	h := newDamagedHarness(t, 1, []Term{1, 1, 1}, 3)
	h.holdWrites = true
	// The append contains the lost entry 3 and commits entry 4, but its write is still pending.
	h.step(2, 2, Append{Prev: Position{2, 1}, Commit: 4, Entries: commands(2, 1, 1)})
	h.wantLost(3)
	h.wantApplied(2)
	if acks := sentTo[AppendReply](h, 2); len(acks) > 0 {
		t.Fatalf("acks before the repair is durable = %+v, want none", acks)
	}

	batches := slices.DeleteFunc(slices.Clone(h.batches), Batch.Empty)
	requireEqual(t, "pending batches", len(batches), 1)
	requireEqual(t, "repairs in the batch", len(batches[0].Repairs), 1)
	requireEqual(t, "repaired position", batches[0].Repairs[0].Position(), Position{3, 1})
	requireEqual(t, "new entries in the batch", len(batches[0].Entries), 0)

	h.flush()
	h.wantLost()
	h.wantApplied(4)
	requireEqual(t, "acknowledged index", onlySent[AppendReply](h, 2).Match, 4)
	if h.BasicStatus().Repaired != 1 {
		t.Errorf("%d entries repaired, want 1", h.BasicStatus().Repaired)
	}
}

// A repair accepts only an entry with valid content and with the index, term and checksum of a lost entry.
func TestRepairAcceptsOnlyLostEntries(t *testing.T) {
	good := commands(2, 1)[0]
	otherContent := sealed(3, 1, EntryCommand, []byte("another"))
	otherTerm := commands(2, 2)[0]
	corrupt := good
	corrupt.Payload = []byte("c4")
	alsoLost := good
	alsoLost.Payload = nil
	alsoLost.Kind = EntryLost

	notLost := commands(3, 1)[0]
	beyondLog := commands(9, 1)[0]

	for _, e := range []Entry{otherContent, corrupt, otherTerm, alsoLost, notLost, beyondLog} {
		h := newDamagedHarness(t, 4, []Term{1, 1, 1}, 3)
		h.step(3, 7, RepairReply{First: 1, Entries: []Entry{e}})
		h.wantLost(3)
		h.wantApplied(2)
		h.wantRole(RoleFollower, 1) // a repair reply does not change the term
		if !h.log.at(3).Lost() || !bytes.Equal(h.log.at(4).Payload, []byte("c4")) {
			t.Errorf("the invalid repair %+v changed the log", e)
		}
	}

	// The correct copy is accepted, and lets the member apply entries 2 to 4.
	h := newDamagedHarness(t, 4, []Term{1, 1, 1}, 3)
	h.step(3, 7, RepairReply{First: 1, Entries: []Entry{good}})
	h.wantLost()
	h.wantApplied(4)
	if !bytes.Equal(h.applied[1].Payload, []byte("c3")) {
		t.Errorf("payload applied at index 3 = %q, want \"c3\"", h.applied[1].Payload)
	}
}

// A lost membership takes effect as soon as it is repaired, in log order rather than in the order of the repairs.
func TestLostMembershipIsAdopted(t *testing.T) {
	first := membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner)
	second := membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter)

	entries := []Entry{
		sealed(1, 1, EntryMembership, voters(3).AppendTo(nil)),
		sealed(2, 1, EntryMembership, first.AppendTo(nil)),
		sealed(3, 1, EntryMembership, second.AppendTo(nil)),
	}

	h := harnessOf(t, Config{ID: 1}, Restored{
		Hard:    HardState{Term: 1, Commit: 3},
		Entries: loseEntries(entries, 2, 3),
		Applied: 1,
	})

	// Entry 3 is repaired first. It must stay in force when the older entry 2 is repaired.
	for _, repaired := range []Entry{entries[2], entries[1]} {
		h.step(2, 1, RepairReply{First: 1, Entries: []Entry{repaired}})
		if h.configIndex != 3 || h.log.configUpTo(2).index > 2 {
			t.Fatalf("after repairing %v: membership index = %d, and %d as of entry 2; want 3, and at most 2",
				repaired.Position(), h.configIndex, h.log.configUpTo(2).index)
		}
	}

	h.wantLost()
	if at := h.log.configUpTo(2); at.index != 2 || len(at.membership.Members) != 4 {
		t.Errorf("configUpTo(2) = %v from index %d, want four members from index 2", at.membership, at.index)
	}
}

// A lost entry that the leader overwrites is no longer lost.
func TestTruncatedIsNotLost(t *testing.T) {
	h := newDamagedHarness(t, 1, []Term{1, 1, 1, 1}, 3, 5)
	h.holdWrites = true
	// Entries 3 and 5 are lost. A peer supplies entry 3, and the leader replaces entry 5. Entry 3 counts as lost until
	// its write completes.
	h.step(3, 1, RepairReply{First: 1, Entries: commands(2, 1)})
	h.step(2, 2, Append{Prev: Position{4, 1}, Entries: commands(4, 2)})
	h.wantLost(3)
	h.flush()
	h.wantLost()
}

// If the leader overwrites an entry whose repair has not been passed to the log writer yet, the repair is dropped.
func TestRepairOfTruncatedEntryIsDropped(t *testing.T) {
	h := newDamagedHarness(t, 1, []Term{1, 1, 1, 1}, 3)

	// Bypass the harness, so that there is no Take between the repair of entry 3 and its replacement.
	c := h.Core
	for _, m := range []Message{
		{
			From:            3,
			To:              1,
			FromIncarnation: 1,
			Term:            1,
			Body:            RepairReply{First: 1, Entries: commands(2, 1)},
		},
		{
			From:            2,
			To:              1,
			FromIncarnation: 1,
			Term:            2,
			Body:            Append{Prev: Position{2, 1}, Entries: commands(2, 2)},
		},
	} {
		if err := c.Step(m); err != nil {
			t.Fatal(err)
		}
	}
	if b := c.Take().Persist; len(b.Repairs) > 0 || len(b.Entries) != 1 {
		t.Errorf("batch = %+v, want one new entry and no repair of the entry that it replaces", b)
	}
	h.wantLost()
}

// A member answers a repair request with its intact entries in the range. First is the first index of its log.
func TestRepairIsAnsweredFromMemory(t *testing.T) {
	// The log ends at index 4, and entry 3 is lost here too. The request's higher term is not adopted.
	h := newDamagedHarness(t, 4, []Term{1, 1, 1}, 3)
	h.step(2, 9, RepairRequest{From: 2, To: 9})
	got := onlySent[RepairReply](h, 2)
	requireSlice(t, "entries in the reply from memory", indexesOf(got.Entries), 2, 4)
	requireEqual(t, "First in the reply from memory", got.First, 1)
	h.wantRole(RoleFollower, 1)
}

// A member reads the requested entries from disk if they are no longer in memory.
func TestRepairIsAnsweredFromDisk(t *testing.T) {
	// This member's log holds entries 11 to 14, and the tiny TailBytes drops them from memory. The request begins
	// before the log's start, so the disk read begins at 11.
	start := LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)}
	h := harnessOf(t, Config{ID: 1, TailBytes: 1}, Restored{
		LogStart: start,
		Hard:     HardState{Term: 1, Commit: 14},
		Entries:  commands(10, 1, 1, 1, 1),
		Applied:  10,
	})
	h.takeSent()
	h.step(2, 1, RepairRequest{From: 9, To: 12})
	requireEqual(t, "disk reads after the first request", len(h.fetches), 1)
	requireEqual(t, "Fetch.From", h.fetches[0].From, 11)
	requireEqual(t, "Fetch.To", h.fetches[0].To, 2)
	requireEqual(t, "Fetch.Repair", h.fetches[0].Repair, true)

	h.step(2, 1, RepairRequest{From: 12, To: 12}) // a second request does not start a second disk read
	// The reply leaves out entry 13, which was read but not requested.
	h.input(func(core *Core) {
		core.Fetched(Fetch{To: 2, Repair: true}, Span{Prev: Position{10, 1}, Entries: commands(10, 1, 1, 1)})
	})
	got := onlySent[RepairReply](h, 2)
	requireSlice(t, "entries in the reply from disk", indexesOf(got.Entries), 11, 12)
	requireEqual(t, "First in the reply from disk", got.First, 11)
	requireEqual(t, "disk reads", len(h.fetches), 1)
}

// A repair request with an impossible range is rejected, and so is an append that contains a lost entry.
func TestMalformedRepairMessagesAreRejected(t *testing.T) {
	h := newCompactedHarness(t, 10)
	for _, bad := range []RepairRequest{{From: 0, To: 1}, {From: 2, To: 1}} {
		if err := h.Step(Message{
			From:            2,
			To:              1,
			FromIncarnation: 1,
			Term:            1,
			Body:            bad,
		}); !errors.Is(err, ErrMalformed) {
			t.Errorf("request %+v: got %v, want ErrMalformed", bad, err)
		}
	}
	if err := h.Step(Message{
		From:            2,
		To:              1,
		FromIncarnation: 1,
		Term:            1,
		Body:            Append{Prev: h.log.last, Entries: []Entry{{Index: 15, Term: 1}}},
	}); !errors.Is(err, ErrMalformed) {
		t.Errorf("append with a lost entry: error = %v, want ErrMalformed", err)
	}
}

// A restarted peer may have lost entries that it acknowledged before the restart. The leader therefore resets the
// peer's match index, and commits nothing with its help until it acknowledges again. The commit index does not change.
func TestMatchStartsOverWithANewIncarnation(t *testing.T) {
	// The leader's log ends with its no-op at index 2. h.ack(ids...) makes those members acknowledge the whole log.
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	// Entry 3 is durable on member 2, but not yet on the leader.
	h.holdWrites = true
	h.propose("not yet durable here")
	h.ack(2)
	if h.commit != 2 {
		t.Fatalf("commit %d, want 2: one of three holds 3@2 durably", h.commit)
	}

	// Member 2 restarts as incarnation 7. The leader's own write completes, but the old ack no longer counts.
	h.input(func(core *Core) { core.RecordIncarnation(2, 7) })
	h.flush()
	requireEqual(t, "commit index after the peer's restart", h.commit, 2)
	requireEqual(t, "match index after the peer's restart", h.peer(2).match, 0)

	// The restarted member has indeed lost entry 3, and acknowledges only entry 2.
	if err := h.Step(Message{
		From:            2,
		To:              1,
		FromIncarnation: 7,
		Term:            h.hard.Term,
		Body:            AppendReply{Match: 2},
	}); err != nil {
		t.Fatal(err)
	}

	h.run()
	requireEqual(t, "commit index after the restarted peer acknowledged 2", h.commit, 2)
	requireEqual(t, "match index after the restarted peer acknowledged 2", h.peer(2).match, 2)

	h.ack(3)
	if h.commit != 3 {
		t.Fatalf("commit %d, want 3 with the third member's ack", h.commit)
	}
}

// newCompactedHarness returns member 1 of three voters. Its log begins after 10@1 and holds entries 11 to 14 of term 1,
// of which 11 is committed. Its store has applied the log up to applied. If that is 0, the store must be rebuilt from a
// snapshot.
func newCompactedHarness(t *testing.T, applied Index, lost ...Index) *harness {
	t.Helper()
	start := LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)}
	return harnessOf(t, Config{ID: 1}, Restored{
		LogStart: start,
		Hard:     HardState{Term: 1, Commit: 11},
		Entries:  loseEntries(commands(10, 1, 1, 1, 1), lost...),
		Applied:  applied,
	})
}

// A member that has lost its store still votes, follows and acknowledges, but does not apply entries, campaign or send
// snapshots. It requests a snapshot at or after its log's start, and then continues with its own log.
func TestRebuildingStoreFromSnapshot(t *testing.T) {
	h := newCompactedHarness(t, 0)
	// In five election timeouts, the member does not campaign. It requests a snapshot every snapshotTimeoutElections
	// (2) timeouts, from each peer in turn.
	h.tick(5 * h.cfg.ElectionTicks)
	h.wantRole(RoleFollower, 1)
	asked := map[MemberID]int{}

	for _, m := range h.takeSent() {
		if r, ok := m.Body.(SnapshotRequest); ok {
			asked[m.To]++
			if r.Min != 10 || r.Committed != (Position{10, 1}) {
				t.Errorf("snapshot request = %+v, want Min 10 and Committed 10@1", r)
			}
		}
	}

	if asked[2] == 0 || asked[3] == 0 || asked[2]+asked[3] > 4 {
		t.Errorf("snapshot requests by peer = %v, want at least one for each peer and at most 4 in total", asked)
	}

	// It accepts and acknowledges entries, but has no store to apply them to or to take a snapshot of.
	h.step(2, 2, Append{Prev: Position{14, 1}, Commit: 14, Entries: commands(14, 2)})
	checkEqual(t, "acknowledged index", onlySent[AppendReply](h, 2).Match, 15)

	h.step(3, 2, SnapshotRequest{Min: 1})
	requireSlice(t, "entries applied without a store", indexesOf(h.applied))
	requireSlice(t, "snapshots sent without a store", h.streams)
	requireEqual(t, "Rebuilding", h.BasicStatus().Rebuilding, true)

	// A snapshot from before the log's start is useless, because it would leave a gap.
	early := LogStart{Position: Position{9, 1}, Config: 1, Membership: voters(3)}
	h.input(func(core *Core) { core.SnapshotReceived(3, early) })
	requireEqual(t, "Rebuilding after a snapshot that is too old", h.BasicStatus().Rebuilding, true)
	requireEqual(t, "log start after a snapshot that is too old", h.log.start.Position.Index, 10)

	// A snapshot at index 12 rebuilds the store. The committed entries 13 and 14 are then applied from the log.
	at := LogStart{Position: Position{12, 1}, Config: 1, Membership: voters(3)}
	h.input(func(core *Core) { core.SnapshotReceived(3, at) })
	h.wantApplied(14)
	h.input(func(core *Core) { core.Applied(14, nil, false) })
	status := h.BasicStatus()
	requireEqual(t, "Rebuilding after the snapshot", status.Rebuilding, false)
	requireEqual(t, "first index after the snapshot", status.First, 13)
	requireEqual(t, "last index after the snapshot", status.Last, 15)
	requireSlice(t, "entries applied after the snapshot", indexesOf(h.applied), 13, 14)

	// Now the member can serve snapshots itself.
	h.step(3, 2, SnapshotRequest{Min: 12})
	requireSlice(t, "snapshot receivers after the rebuild", h.streams, 3)
}

// A snapshot replaces lost entries up to its position. The log is kept, with the entries after the snapshot.
func TestSnapshotReplacesLostEntries(t *testing.T) {
	h := newCompactedHarness(t, 10, 12, 14)
	h.wantApplied(11)
	h.input(func(core *Core) {
		core.SnapshotReceived(3, LogStart{Position: Position{11, 1}, Config: 1, Membership: voters(3)})
	})
	h.wantLost(12, 14) // that snapshot ended before the first lost entry
	// This snapshot covers the lost entry 12, but not 14.
	h.input(func(core *Core) {
		core.SnapshotReceived(3, LogStart{Position: Position{13, 1}, Config: 1, Membership: voters(3)})
	})
	h.wantLost(14)
	h.wantApplied(13)
	requireEqual(t, "last position", h.log.last, Position{14, 1})
	requireEqual(t, "log start", h.log.start.Position.Index, 13)
	requireEqual(t, "commit index", h.commit, 13)

	// The log on disk was not restarted, and still has its four entries.
	checkEqual(t, "pending log restart", h.writer.restart, nil)
	checkEqual(t, "entries on disk", len(h.disk.disk.Entries), 4)
}

// A snapshot contains only committed state, so its receiver does not treat the sender as the leader.
func TestSnapshotHasNoAuthority(t *testing.T) {
	h := newCompactedHarness(t, 10)
	h.input(func(core *Core) {
		core.SnapshotReceived(3, LogStart{Position: Position{30, 4}, Config: 1, Membership: voters(3)})
	})
	h.wantRole(RoleFollower, 4)
	checkEqual(t, "leader after the snapshot", h.leader, 0)
	checkEqual(t, "last index after the snapshot", h.log.last.Index, 30)
	checkEqual(t, "acks to the snapshot's sender", len(sentTo[AppendReply](h, 3)), 0)
}

// A leader holds all committed entries, so it ignores snapshots. Its log still ends with its no-op, at index 15.
func TestLeaderIgnoresSnapshots(t *testing.T) {
	h := newCompactedHarness(t, 10)
	h.winElection()
	h.input(func(core *Core) {
		core.SnapshotReceived(3, LogStart{Position: Position{30, 4}, Config: 1, Membership: voters(3)})
	})
	h.wantRole(RoleLeader, 2)
	checkEqual(t, "leader's last index after the snapshot", h.log.last.Index, 15)
}

// A snapshot request includes a committed position. A member whose log holds that position applies entries up to it,
// and can then send the snapshot.
func TestSnapshotRequestCarriesCommittedPosition(t *testing.T) {
	h := newCompactedHarness(t, 10)
	h.wantApplied(11)
	// The log holds 13@1 and not 13@2, so only the second request proves that entry 13 is committed.
	h.step(2, 1, SnapshotRequest{Min: 13, Committed: Position{13, 2}})
	h.wantApplied(11)
	h.step(2, 1, SnapshotRequest{Min: 13, Committed: Position{13, 1}})
	h.wantApplied(13)
	// The member has now applied entry 13, and answers the next request with a snapshot.
	h.step(2, 1, SnapshotRequest{Min: 13, Committed: Position{13, 1}})
	h.step(2, 1, SnapshotRequest{Min: 13, Committed: Position{13, 1}}) // one stream at a time
	if !slices.Equal(h.streams, []MemberID{2}) {
		t.Fatalf("streams to %v, want 2 once", h.streams)
	}

	// After that stream has ended, a request for index 14 starts none, because 14 is not applied.
	h.input(func(core *Core) { core.SnapshotSent(2, Position{}, false) })
	h.step(2, 1, SnapshotRequest{Min: 14})
	requireEqual(t, "snapshots after a request for an unapplied index", len(h.streams), 1)
}

// A leader ignores the committed position in a snapshot request, because it commits only by counting acks.
func TestLeaderIgnoresCommittedPosition(t *testing.T) {
	h := newCompactedHarness(t, 10)
	h.winElection()
	h.step(2, 1, SnapshotRequest{Min: 13, Committed: Position{13, 1}})
	checkEqual(t, "leader's commit index after a snapshot request", h.commit, 11)
}

// Entries that are read from the log are applied up to the commit index, and no further.
func TestRereadEndsAtTheCommitIndex(t *testing.T) {
	h := harnessOf(t, Config{ID: 1}, Restored{
		LogStart: LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)},
		Hard:     HardState{Term: 1, Commit: 12},
		Entries:  commands(10, 1, 1, 1),
		OnDisk:   12,
		Applied:  10,
	})

	read := Span{Prev: Position{10, 1}, Entries: commands(10, 1, 1, 1)}
	h.input(func(core *Core) { core.Fetched(Fetch{To: 1}, read) })
	requireSlice(t, "applied entries", indexesOf(h.applied), 11, 12)
}

// TestStartReadsChunks checks that committed entries need not be in memory at startup. The member reads them from disk
// in chunks, and at most two chunks wait to be applied.
func TestStartReadsChunks(t *testing.T) {
	start := LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)}
	// The log holds entries 11 to 30, which are committed up to 28. The payloads of entries 11 to 26 stay on disk.
	entries := commands(10, slices.Repeat([]Term{1}, 20)...)
	for i := range 16 {
		entries[i].Payload = nil
	}

	c, err := New(Config{ID: 1, Incarnation: 1, Rand: rand.New(rand.NewPCG(1, 1))}, Restored{
		LogStart: start,
		Hard:     HardState{Term: 1, Commit: 28},
		Entries:  entries,
		OnDisk:   26,
		Applied:  10,
	})
	if err != nil {
		t.Fatal(err)
	}

	if len(c.log.entries) != 4 {
		t.Errorf("entries in memory = %d, want the 4 entries after OnDisk", len(c.log.entries))
	}

	// Answer each disk read with one chunk. next is the first index of the chunk.
	const chunkEntries = 4
	next := Index(11)
	for chunks := 0; next <= 26; chunks++ {
		out := c.Take()
		if chunks >= 2 {
			if len(out.Fetches) > 0 {
				t.Fatalf("fetches while two chunks are waiting to be applied = %+v, want none", out.Fetches)
			}
			c.Applied(next-1-chunkEntries, nil, false) // the end of the older of the two chunks
			out = c.Take()
		}

		if len(out.Fetches) != 1 || out.Fetches[0].To != 1 || out.Fetches[0].From != next {
			t.Fatalf("fetches %+v, want entries from %d on", out.Fetches, next)
		}

		c.Fetched(Fetch{To: 1}, Span{Prev: Position{next - 1, 1}, Entries: commands(next-1, 1, 1, 1, 1)})
		out = c.Take()
		requireSlice(t, "entries to apply", indexesOf(out.Commit), next, next+1, next+2, next+3)

		next += chunkEntries
	}

	requireSlice(t, "entries to apply from memory", indexesOf(c.Take().Commit), 27, 28)
}

// While the store is being rebuilt, committed and durable entries are dropped from memory. Once the store can apply
// them, they are read from the member's own log, in order, each once.
func TestRebuildingKeepsLittleInMemory(t *testing.T) {
	start := LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)}
	h := harnessOf(t, Config{ID: 1, TailBytes: 8}, Restored{LogStart: start, Hard: HardState{Term: 1, Commit: 10}})
	// The member has no store. It receives entries 11 to 40, of which 39 are committed, and keeps only a few in memory.
	for i := Index(10); i < 40; i++ {
		h.step(2, 1, Append{Prev: Position{i, 1}, Commit: i, Entries: commands(i, 1)})
	}

	if len(h.log.entries) > 8 {
		t.Fatalf("entries in memory = %d, want at most 8", len(h.log.entries))
	}

	// A snapshot at index 12 rebuilds the store. Answer the member's disk reads, four entries at a time, until it has
	// passed all committed entries to the applier.
	at := LogStart{Position: Position{12, 1}, Config: 1, Membership: voters(3)}
	h.input(func(core *Core) { core.SnapshotReceived(3, at) })
	h.input(func(core *Core) { core.Applied(12, nil, false) })
	for h.applying < 39 {
		if n := len(h.fetches); n != 1 || h.fetches[0].To != 1 || h.fetches[0].From != h.applying+1 {
			t.Fatalf("fetches = %+v, want one for this member from index %d", h.fetches, h.applying+1)
		}

		h.fetches = nil
		from := h.applying
		if from == 20 {
			// Simulate a failed disk read, which is retried only after a delay.
			h.input(func(core *Core) { core.Fetched(Fetch{To: 1}, Span{}) })
			if len(h.fetches) > 0 {
				t.Fatal("the failed disk read was retried immediately, want a delay")
			}
			h.tick(h.cfg.ElectionTicks)
			h.fetches = nil
		}

		h.input(func(core *Core) {
			core.Fetched(Fetch{To: 1}, Span{Prev: Position{from, 1}, Entries: commands(from, 1, 1, 1, 1)})
		})
	}

	// The 27 entries from 13 to 39 were applied.
	for i, e := range h.applied {
		if e.Index != Index(13+i) {
			t.Fatalf("applied entry %d has index %d, want %d", i, e.Index, 13+i)
		}
	}

	if len(h.applied) != 27 {
		t.Errorf("%d entries applied, want 27", len(h.applied))
	}
}

// TestRepairOfAnEntryOnDisk damages an entry that is older than the entries in memory. The replacement must be verified
// and written as usual, and then be read back from disk to be applied.
func TestRepairOfAnEntryOnDisk(t *testing.T) {
	// The log has entries 1 to 10, of which only 9 and 10 are in memory. Entry 5, the next to apply, is lost.
	found := appliedLog(9, 10)
	intact := found.Entries[4]
	lost := Entry{Index: intact.Index, Term: intact.Term, Kind: EntryLost, Sum: intact.Sum}
	found.Entries = []Entry{found.Entries[0], lost, found.Entries[8], found.Entries[9]}
	found.OnDisk = 8
	found.Applied = 4

	h := harnessOf(t, Config{ID: 1}, found)
	// A copy with different content is ignored.
	h.repairEntries([]Entry{sealed(intact.Index, intact.Term, EntryCommand, []byte("another"))})
	if got := h.firstUnknown(); got != intact.Index {
		t.Fatalf("after a copy with another checksum, the first unknown entry is %d, want %d", got, intact.Index)
	}

	// The intact copy is passed to the log writer.
	h.repairEntries([]Entry{intact})
	batch := h.Take().Persist
	if len(batch.Repairs) != 1 || batch.Repairs[0].Sum != intact.Sum {
		t.Fatalf("the repairs for the log are %v, want entry %v", batch.Repairs, intact.Position())
	}

	// Once it is durable, the member (To: 1) reads it back in order to apply it.
	h.Persisted(batch.Seq)
	want := Fetch{To: 1, From: intact.Index, MaxBytes: maxCommitBytes}
	if got := h.Take().Fetches; len(got) != 1 || got[0] != want {
		t.Errorf("the reads from the log are %+v, want %+v", got, want)
	}
}
