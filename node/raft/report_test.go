package raft

import "testing"

// TestAnswersToReports checks how a member answers a peer that asks it to confirm a Report. A report is a statement
// about that peer, such as "you were removed", on which the peer acts only if other members confirm it.
//
// The answering member is one of voters 1 to 3, is in term 2, has committed index 2, and has the state checksum 7 at
// that index. Member 4 is not in the membership. A Question is written as {report, index, term, checksum}.
func TestAnswersToReports(t *testing.T) {
	h := newHarness(t, 1, voters(3), 2, 2)
	h.step(2, 2, Heartbeat{Commit: 2})
	h.Core.Applied(2, []StateHash{{2, 7}}, false)
	sum := h.log.at(2).Sum

	for _, c := range []struct {
		from MemberID
		q    Question
		want Verdict
	}{
		{3, Question{Report: ReportAdded}, VerdictYes},
		{4, Question{Report: ReportAdded}, VerdictNo},
		{3, Question{Report: ReportRemoved, Index: 1}, VerdictNo},
		{4, Question{Report: ReportRemoved, Index: 1}, VerdictYes},
		{4, Question{Report: ReportRemoved, Index: 2}, VerdictUnknown}, // member 4 may have been added later
		// "This entry is committed." A checksum of 0 matches any content.
		{3, Question{ReportConflict, 2, 2, 0}, VerdictYes},
		{3, Question{ReportConflict, 2, 2, sum}, VerdictYes},
		{3, Question{ReportConflict, 2, 2, sum + 1}, VerdictNo},
		{3, Question{ReportConflict, 2, 3, 0}, VerdictNo},
		{3, Question{ReportConflict, 3, 2, 0}, VerdictNo}, // not committed
		// "Your state checksum at this index is wrong." The member has no checksum at index 4.
		{3, Question{ReportDiverged, 2, 0, 7}, VerdictNo},
		{3, Question{ReportDiverged, 2, 0, 8}, VerdictYes},
		{3, Question{ReportDiverged, 4, 0, 8}, VerdictUnknown},
		// "The cluster has reached this term." An election for the next term is plausible.
		{3, Question{Report: ReportTerm, Term: 3}, VerdictYes},
		{3, Question{Report: ReportTerm, Term: 4}, VerdictNo},
		{3, Question{Report: 200}, VerdictUnknown},
	} {
		if got := h.Answer(c.from, c.q).Verdict; got != c.want {
			t.Errorf("Answer(%d, %+v): verdict = %d, want %d", c.from, c.q, got, c.want)
		}
	}
}
