package raft

import (
	"errors"
	"testing"
)

// TestNewCluster checks that the new cluster's log begins after the end of the old log, in a higher term, and that the
// new member is the only voter and can elect itself.
func TestNewCluster(t *testing.T) {
	// The old log of a three-member cluster ends at 3@5, and the member has seen term 8.
	found := Restored{
		Hard:    HardState{Term: 8, Vote: 2, Commit: 1},
		Entries: append([]Entry{sealed(1, 1, EntryMembership, voters(3).AppendTo(nil))}, commands(1, 2, 5)...),
	}
	if m, err := found.Membership(); err != nil || len(m.Members) != 3 {
		t.Errorf("old membership = %v, %v; want 3 members", m, err)
	}

	start, err := NewCluster(found, Member{ID: 77, Name: "a", PeerAddress: "a:1"})
	if err != nil {
		t.Fatal(err)
	}

	// Start the new member from the result. Its log begins one index and one term later, at 4@9.
	found = Restored{
		LogStart: start,
		Hard:     HardState{Term: start.Position.Term, Commit: start.Position.Index},
		Applied:  start.Position.Index,
	}

	if m, err := found.Membership(); err != nil || len(m.Members) != 1 || m.Members[0].PeerAddress != "a:1" {
		t.Errorf("new membership = %+v, %v; want one member with peer address a:1", m.Members, err)
	}

	h := harnessOf(t, Config{ID: 77}, found)
	checkEqual(t, "initial commit index", h.commit, 4)
	checkEqual(t, "initial term", h.hard.Term, 9)

	// The only voter elects itself, and commits its no-op at index 5.
	h.campaign()
	checkEqual(t, "role after the election", h.role, RoleLeader)
	checkEqual(t, "commit index after the election", h.commit, 5)
}

// TestNewClusterNeedsTheWholeLog checks that an empty log is rejected, and so is a log with damaged entries, which only
// the other members could restore.
func TestNewClusterNeedsTheWholeLog(t *testing.T) {
	lost := commands(3, 2, 2)
	lost[1].Kind, lost[1].Payload = EntryLost, nil
	for name, found := range map[string]Restored{
		"empty":            {},
		"an entry is lost": {LogStart: LogStart{Position: Position{3, 2}}, Entries: lost},
	} {
		if _, err := NewCluster(found, Member{ID: 77}); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v, want ErrMalformed", name, err)
		}
	}
}

// TestRestoredHolds checks that an entry omitted from Restored.Entries has the term of the preceding entry, or of the
// log's start.
func TestRestoredHolds(t *testing.T) {
	// Only the entries 14 and 18 are listed, so 11 to 13 have term 1, and 15 to 17 have term 2.
	log := Restored{
		LogStart: LogStart{Position: Position{Index: 10, Term: 1}},
		Entries:  []Entry{{Index: 14, Term: 2}, {Index: 18, Term: 2}},
		OnDisk:   17,
	}

	for at, want := range map[Position]bool{
		{9, 1}:  false,
		{10, 1}: true,
		{13, 1}: true,
		{13, 2}: false,
		{14, 1}: false,
		{14, 2}: true,
		{16, 2}: true,
		{18, 2}: true,
		{19, 2}: false,
	} {
		if got := log.Holds(at); got != want {
			t.Errorf("Holds(%v) = %v, want %v", at, got, want)
		}
	}
}
