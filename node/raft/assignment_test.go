package raft

import (
	"encoding/hex"
	"reflect"
	"testing"
)

// A member can be added to the cluster before its process starts. A log entry, the assignment, later gives that
// member's ID to one data directory, the assignee. Until then the directory is known by an ID of its own (40 or 41 in
// these tests), and it asks the members to confirm the assignment before it adopts the new ID.

// leaderWithUnassigned returns the leader of three voters. Learners 4 and 5 were added in advance, and their IDs are
// not assigned to a data directory yet (see Assignment).
func leaderWithUnassigned(t *testing.T) *harness {
	m := membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner)
	m.Members[3].Unassigned = true
	m.Members[3].AutoPromote = true
	m.Members[4].Unassigned = true

	h := newHarness(t, 1, m)
	h.winElection()
	h.ack(2, 3)
	return h
}

// assignmentOf returns a change that assigns the member ID id to the data directory whose own ID is assignee.
func assignmentOf(id, assignee MemberID) Change {
	return Change{Assignments: []Assignment{{ID: id, Assignee: assignee, Name: "d"}}}
}

// TestAssignmentIsConfirmedFromItsCommitUntilThePromotion follows an assignment through its life, and checks at each
// stage whether the leader confirms it.
func TestAssignmentIsConfirmedFromItsCommitUntilThePromotion(t *testing.T) {
	h := leaderWithUnassigned(t)
	wantVerdict := func(when string, assignee MemberID, want Verdict) {
		t.Helper()
		if got := h.Answer(assignee, Question{Report: ReportAssigned}).Verdict; got != want {
			t.Errorf("%s: the verdict for %v is %d, want %d", when, assignee, got, want)
		}
	}

	// The assignment is in the log, but a later leader could still replace it.
	h.input(func(c *Core) { c.ChangeMembership(1, assignmentOf(4, 40)) })
	wantVerdict("before the commit", 40, VerdictNo)

	// Voter 2 acknowledges the log, which commits the assignment, and learner 4 catches up. Only directory 40 may take
	// the ID.
	h.ack(2, 4)
	wantVerdict("after the commit", 40, VerdictYes)
	wantVerdict("after the commit", 41, VerdictNo)

	// The promotion clears the assignment, so that an old copy of the directory cannot take over a voter's ID.
	h.input(func(c *Core) { c.ChangeMembership(2, Change{Promote: []MemberID{4}}) })
	wantVerdict("during the promotion", 40, VerdictNo)

	// Committing the joint membership completes the promotion, and leaves an ordinary voter without flags.
	h.ack(2, 4)
	want := Member{ID: 4, Name: "d", Suffrage: SuffrageVoter}
	if got, _ := h.Membership().Find(4); !reflect.DeepEqual(got, want) {
		t.Errorf("the promoted member is %+v, want %+v", got, want)
	}
}

// TestOneDirectoryGetsOneID assigns ID 4 to directory 40, and checks which further changes the leader rejects.
func TestOneDirectoryGetsOneID(t *testing.T) {
	h := leaderWithUnassigned(t)
	h.input(func(c *Core) { c.ChangeMembership(1, assignmentOf(4, 40)) })
	// The ack from voter 2 commits the assignment. Learner 5 catches up, so only its missing assignment prevents its
	// promotion.
	h.ack(2, 5)

	for name, c := range map[string]struct {
		change Change
		want   Refusal
	}{
		"ID already assigned":         {assignmentOf(4, 41), RefusedUnknownMember},
		"ID belongs to a voter":       {assignmentOf(2, 41), RefusedUnknownMember},
		"directory already has an ID": {assignmentOf(5, 40), RefusedExists},
		"directory is a member":       {assignmentOf(5, 2), RefusedExists},
		"no assignee":                 {assignmentOf(5, 0), RefusedInvalid},
		"add assignee as a learner":   {Change{AddLearners: []Member{{ID: 40}}}, RefusedExists},
		"promote unassigned member":   {Change{Promote: []MemberID{5}}, RefusedLagging},
		"other ID, other directory":   {assignmentOf(5, 41), NotRefused},
	} {
		if _, got := h.planChange(c.change); got != c.want {
			t.Errorf("%s: planChange = %q, want %q", name, refusals[got], refusals[c.want])
		}
	}
}

// TestGoldenAssignments pins the encoding of the membership flags that assignments use.
func TestGoldenAssignments(t *testing.T) {
	m := Membership{Members: []Member{
		{ID: 1, Suffrage: SuffrageLearner, Unassigned: true},
		{ID: 2, Suffrage: SuffrageLearner, AutoPromote: true, Assignee: 3},
	}}
	const want = "01" + "02" + // version 1, two members
		"0100000000000000" + "21" + "000000" + // ID, flagUnassigned|learner, no name, address or URLs
		"0200000000000000" + "c1" + // ID, flagAssignee|flagAutoPromote|learner
		"0300000000000000" + "000000" // assignee, no name, address or URLs

	encoded := m.AppendTo(nil)
	if got := hex.EncodeToString(encoded); got != want {
		t.Errorf("encoded as %s, want %s", got, want)
	}
	if decoded, err := DecodeMembership(encoded); err != nil || !reflect.DeepEqual(decoded, m) {
		t.Errorf("DecodeMembership = %+v, %v; want %+v", decoded.Members, err, m.Members)
	}
}
