package backup

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A backup that has found the archive damaged is complete, and reports the damage.
func TestBackupReportsItsProof(t *testing.T) {
	for _, problem := range []string{"", "a delta is damaged"} {
		b := &api.RaftBackup{}
		setResult(b, admin.JobResult{Location: "s3://one/a.db", ArchiveProof: "proven", ArchiveProblem: problem})

		if !isComplete(b) || b.Status.ArchiveProof != "proven" || !strings.Contains(message(b), problem) {
			t.Errorf("status = %+v, want a complete backup with its proof, and %q in its message", b.Status, problem)
		}
		if got := meta.IsStatusConditionTrue(b.Status.Conditions, api.ArchiveUnproven); got != (problem != "") {
			t.Errorf("problem %q: ArchiveUnproven = %t", problem, got)
		}
	}
}
