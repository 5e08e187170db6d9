package raft

import (
	"strings"
	"testing"
)

// These tests put a single core into situations that cannot arise in a correct cluster, and check that it notices. They
// call the core's internal methods directly. harnessInRole returns member 1 of three voters, in term 5. 3@2 and
// Position{3, 2} are the entry with index 3 and term 2, and commands(n, terms...) returns one entry for each term,
// starting at index n+1.

// mustPanic fails the test unless do panics with a message that contains why.
func mustPanic(t *testing.T, why string, do func()) {
	t.Helper()
	defer func() {
		t.Helper()
		stop := recover()
		if text, _ := stop.(string); !strings.Contains(text, why) {
			t.Errorf("panicked with %v, want a message with %q", stop, why)
		}
	}()
	do()
}

// TestAssertionsFire checks that the core panics on each state transition that the protocol forbids.
func TestAssertionsFire(t *testing.T) {
	// The term never decreases, and only a candidate becomes the leader.
	mustPanic(t, "back from term 5 to 4", func() { harnessInRole(t, RoleFollower).becomeFollower(4, 0, "") })
	harnessInRole(t, RoleFollower).becomeFollower(5, 2, "") // the same term is allowed
	for _, role := range []Role{RoleFollower, RolePreCandidate, RoleLeader} {
		mustPanic(t, "to leader in term 5", func() { harnessInRole(t, role).becomeLeader() })
	}

	// A leader does not campaign.
	mustPanic(t, "would campaign", func() { harnessInRole(t, RoleLeader).becomePreCandidate() })
	mustPanic(t, "would campaign", func() { harnessInRole(t, RoleLeader).becomeCandidate(true) })
	// Neither a leader nor a follower adds an undecodable membership to its log.
	mustPanic(t, "cannot read", func() {
		harnessInRole(t, RoleLeader).append(EntryMembership, []byte("no membership"))
	})
	mustPanic(t, "cannot read", func() {
		h := harnessInRole(t, RoleFollower)
		h.merge([]Entry{sealed(h.log.last.Index+1, 5, EntryMembership, []byte("no membership"))})
	})
}

// TestCommittedConflictIsDetected checks that a member detects appends that conflict with its committed entries,
// whether those entries are still in its log or were compacted. Positions are written as Position{index, term}.
func TestCommittedConflictIsDetected(t *testing.T) {
	h := newHarness(t, 1, voters(3), 1, 2, 3) // entries 2@1, 3@2 and 4@3, all committed by the next step
	h.step(2, 3, Append{Prev: Position{4, 3}, Commit: 4})

	// This member has compacted its log up to 10@3. All it knows about the earlier entries is that their terms are at
	// most 3.
	compacted := harnessOf(t, Config{ID: 1}, Restored{
		LogStart: LogStart{Position: Position{10, 3}, Config: 1, Membership: voters(3)},
		Hard:     HardState{Term: 3, Commit: 10},
		Applied:  10,
	})

	for _, c := range []struct {
		name string
		h    *harness
		a    Append
		at   Index // the first conflicting index, or 0 if there is no conflict
	}{
		{"identical entries", h, Append{Prev: Position{1, 1}, Entries: commands(1, 1, 2, 3)}, 0},
		{
			"different content in the same term",
			h,
			Append{Prev: Position{2, 1}, Entries: []Entry{sealed(3, 2, EntryCommand, []byte("another"))}},
			3,
		},
		{"entry from a later term", h, Append{Prev: Position{2, 1}, Entries: commands(2, 5)}, 3},
		{"conflicting Prev", h, Append{Prev: Position{4, 2}, Entries: commands(4, 5)}, 4},
		{"compacted, plausible terms", compacted, Append{Prev: Position{4, 2}, Entries: commands(4, 3, 3)}, 0},
		{"compacted, term too high", compacted, Append{Prev: Position{4, 2}, Entries: commands(4, 3, 5)}, 6},
	} {
		if got := c.h.committedConflict(c.a); got != c.at {
			t.Errorf("%s: committedConflict = %d, want %d", c.name, got, c.at)
		}
	}

	// If both entries have the same term, only the checksum lets another member confirm the conflict.
	other := sealed(3, 2, EntryCommand, []byte("another"))
	if got := h.conflictAt(2, Append{Prev: Position{2, 1}, Entries: []Entry{other}}, 3); got.Sum != other.Sum {
		t.Errorf("conflictAt: Sum = %d, want the checksum of the leader's entry, %d", got.Sum, other.Sum)
	}
}

// TestAckBeyondTheLogIsIgnored covers a leader whose log ends before a follower's committed entries, which happens if
// disks were restored to an older state. The follower's ack must not change the leader's match or commit index.
func TestAckBeyondTheLogIsIgnored(t *testing.T) {
	h := harnessInRole(t, RoleLeader)
	before := h.Status()
	h.handleAppendReply(2, AppendReply{Match: h.log.last.Index + 1})
	after := h.Status()
	checkEqual(t, "commit index after an ack beyond the log", after.Commit, before.Commit)
	checkEqual(t, "match index after an ack beyond the log", after.Progress[0].Match, before.Progress[0].Match)
}

// TestCommittedEntriesStay checks that truncating committed entries panics, while uncommitted entries can be truncated.
func TestCommittedEntriesStay(t *testing.T) {
	// The log is 1@1 2@2 3@2, and the append commits index 2.
	for _, from := range []Index{1, 2} {
		h := newHarness(t, 1, voters(3), 2, 2)
		h.step(2, 2, Append{Prev: Position{2, 2}, Commit: 2})
		mustPanic(t, "is committed", func() { h.truncate(from) })
	}

	h := newHarness(t, 1, voters(3), 2, 2)
	h.step(2, 2, Append{Prev: Position{2, 2}, Commit: 2})
	h.truncate(3)
	if h.log.last != (Position{2, 2}) {
		t.Errorf("log ends at %v, want 2@2", h.log.last)
	}
}
