package raft

import "testing"

// TestAnswersToReports checks how a member answers a peer that asks it to confirm a Report. A report is a statement
// about that peer, such as "you were removed", on which the peer acts only if other members confirm it.
//
// The answering member is one of voters 1 to 3, is in term 2, has committed index 2, and has the state checksum 7 at
// that index. Member 4 is not in the membership.
func TestAnswersToReports(t *testing.T) {
	h := newHarness(t, 1, voters(3), 2, 2)
	h.step(2, 2, Heartbeat{Commit: 2})
	h.Core.Applied(2, []StateHash{{2, 7}}, false)
	sum := h.log.at(2).Sum

	const member, outsider = 3, 4
	added := Question{Report: ReportAdded}
	// removedSince asks "Was I removed?". The asking member is in the membership at the given index.
	removedSince := func(config Index) Question { return Question{Report: ReportRemoved, Index: config} }
	// committed asks "Is this entry committed?". A checksum of 0 matches any content.
	committed := func(at Position, sum uint32) Question {
		return Question{Report: ReportConflict, Index: at.Index, Term: at.Term, Sum: sum}
	}
	// diverged asks "Is my state checksum at this index wrong?".
	diverged := func(at Index, sum uint32) Question { return Question{Report: ReportDiverged, Index: at, Sum: sum} }
	// reached asks "Has the cluster reached this term?".
	reached := func(term Term) Question { return Question{Report: ReportTerm, Term: term} }

	for name, c := range map[string]struct {
		from     MemberID
		question Question
		want     Verdict
	}{
		"a member was added":                    {member, added, VerdictYes},
		"an outsider was not added":             {outsider, added, VerdictNo},
		"a member was not removed":              {member, removedSince(1), VerdictNo},
		"an outsider was removed":               {outsider, removedSince(1), VerdictYes},
		"an outsider may have been added later": {outsider, removedSince(2), VerdictUnknown},

		"committed entry, any content":   {member, committed(Position{2, 2}, 0), VerdictYes},
		"committed entry, same content":  {member, committed(Position{2, 2}, sum), VerdictYes},
		"committed entry, other content": {member, committed(Position{2, 2}, sum+1), VerdictNo},
		"committed index, other term":    {member, committed(Position{2, 3}, 0), VerdictNo},
		"uncommitted entry":              {member, committed(Position{3, 2}, 0), VerdictNo},

		"same state checksum":            {member, diverged(2, 7), VerdictNo},
		"other state checksum":           {member, diverged(2, 8), VerdictYes},
		"no state checksum at the index": {member, diverged(4, 8), VerdictUnknown},

		"one term ahead, as in an election": {member, reached(3), VerdictYes},
		"two terms ahead":                   {member, reached(4), VerdictNo},

		"unknown kind of report": {member, Question{Report: 200}, VerdictUnknown},
	} {
		checkEqual(t, name+": verdict", h.Answer(c.from, c.question).Verdict, c.want)
	}
}
