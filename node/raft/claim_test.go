package raft

import (
	"encoding/hex"
	"reflect"
	"testing"
)

// leaderWithUnclaimed returns the leader of three voters, with the unclaimed members 4 and 5.
func leaderWithUnclaimed(t *testing.T) *harness {
	m := membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner)
	m.Members[3].Unclaimed = true
	m.Members[3].AutoPromote = true
	m.Members[4].Unclaimed = true

	l := newHarness(t, 1, m)
	l.lead()
	l.ack(2, 3)
	return l
}

func claimOf(id, claimant MemberID) Change {
	return Change{Claims: []Claim{{ID: id, Claimant: claimant, Name: "d"}}}
}

func TestClaimIsConfirmedFromItsCommitUntilThePromotion(t *testing.T) {
	l := leaderWithUnclaimed(t)
	wantVerdict := func(when string, claimant MemberID, want Verdict) {
		t.Helper()
		if got := l.Answer(claimant, Question{Report: ReportClaimed}).Verdict; got != want {
			t.Errorf("%s: the verdict for %v is %d, want %d", when, claimant, got, want)
		}
	}

	l.input(func(c *Core) { c.ChangeMembership(1, claimOf(4, 40)) })
	wantVerdict("before the commit", 40, VerdictNo)

	l.ack(2, 4)
	wantVerdict("after the commit", 40, VerdictYes)
	wantVerdict("after the commit", 41, VerdictNo)

	l.input(func(c *Core) { c.ChangeMembership(2, Change{Promote: []MemberID{4}}) })
	wantVerdict("during the promotion", 40, VerdictNo)

	l.ack(2, 4)
	want := Member{ID: 4, Name: "d", Suffrage: SuffrageVoter}
	if got, _ := l.Membership().Find(4); !reflect.DeepEqual(got, want) {
		t.Errorf("the promoted member is %+v, want %+v", got, want)
	}
}

func TestOneDirectoryGetsOneID(t *testing.T) {
	l := leaderWithUnclaimed(t)
	l.input(func(c *Core) { c.ChangeMembership(1, claimOf(4, 40)) })
	l.ack(2, 5)

	for name, c := range map[string]struct {
		change Change
		want   Refusal
	}{
		"a second claimant":            {claimOf(4, 41), RefusedUnknownMember},
		"a claim of a voter":           {claimOf(2, 41), RefusedUnknownMember},
		"a second claim":               {claimOf(5, 40), RefusedExists},
		"a claim by a member":          {claimOf(5, 2), RefusedExists},
		"a claim without a claimant":   {claimOf(5, 0), RefusedInvalid},
		"the claimant added":           {Change{AddLearners: []Member{{ID: 40}}}, RefusedExists},
		"an unclaimed member promoted": {Change{Promote: []MemberID{5}}, RefusedLagging},
		"another directory and member": {claimOf(5, 41), NotRefused},
	} {
		if _, got := l.planChange(c.change); got != c.want {
			t.Errorf("%s: %s, want %s", name, refusals[got], refusals[c.want])
		}
	}
}

func TestGoldenClaims(t *testing.T) {
	m := Membership{Members: []Member{
		{ID: 1, Suffrage: SuffrageLearner, Unclaimed: true},
		{ID: 2, Suffrage: SuffrageLearner, AutoPromote: true, Claimant: 3},
	}}
	const want = "0102" + "0100000000000000" + "21" + "000000" +
		"0200000000000000" + "c1" + "0300000000000000" + "000000"

	encoded := m.AppendTo(nil)
	if got := hex.EncodeToString(encoded); got != want {
		t.Errorf("encoded as %s, want %s", got, want)
	}
	if decoded, err := DecodeMembership(encoded); err != nil || !reflect.DeepEqual(decoded, m) {
		t.Errorf("decoded as %+v, %v", decoded.Members, err)
	}
}
