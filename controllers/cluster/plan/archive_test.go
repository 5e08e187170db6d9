package plan

import (
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The Archiving condition warns if spec.bootstrap would bypass the archive after a disaster, which is the case unless
// Spec.ContinuesBackups is set. It also warns if a restore would be ambiguous.
func TestArchivingConditionWarnsAboutRestores(t *testing.T) {
	w := readyWorld(t)
	seen := w.observe().seen
	leader, _ := seen.Leader()
	leader.Report.Archive = &admin.Archive{Revision: leader.Report.Revision, Until: w.now}

	w.want.Archive = true
	for _, continues := range []bool{false, true} {
		w.want.ContinuesBackups = continues
		message := describedCondition(w.want, seen, w.now, api.ConditionArchiving).Message
		if strings.Contains(message, "spec.bootstrap") == continues {
			t.Errorf("message = %q, want it to mention spec.bootstrap = %t", message, !continues)
		}
	}

	leader.Report.Archive.RestoreProblem = "specify the branch"
	c := describedCondition(w.want, seen, w.now, api.ConditionArchiving)
	if c.Status != "False" || c.Reason != api.ReasonRestoreAmbiguous {
		t.Errorf("with an ambiguous restore: Archiving = %s (%s), want False (RestoreAmbiguous)", c.Status, c.Reason)
	}
}
