package plan

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The status repeats the leader's proof. A leader that cannot list the location does not clear a problem.
func TestStatusReportsTheProof(t *testing.T) {
	w := readyWorld(t)
	seen := w.observe().seen
	leader, _ := seen.Leader()
	w.want.Archive = true

	var status api.RaftClusterStatus
	report := func(archive admin.Archive, wantUnproven bool) {
		t.Helper()
		leader.Report.Archive = &archive
		Describe(&status, 1, w.want, seen, Next(w.want, seen, w.now), w.now)
		if got := meta.IsStatusConditionTrue(status.Conditions, api.ArchiveUnproven); got != wantUnproven {
			t.Errorf("after the report %+v: ArchiveUnproven = %t, want %t", archive, got, wantUnproven)
		}
	}

	report(admin.Archive{Branch: "c-1"}, false)
	if a := status.Archive; a.ProvenFromTime != nil || a.ProvenUntilTime != nil || a.LastProofTime != nil {
		t.Errorf("without a verified backup: status = %+v, want no proven period", a)
	}

	proof := admin.ArchiveProof{From: time.Unix(1, 0), Until: time.Unix(2, 0), Time: time.Unix(3, 0)}
	proof.Problem = "damaged"
	report(admin.Archive{Branch: "c-1", Proof: proof}, true)
	a := status.Archive
	if a.ProvenFromTime.Unix() != 1 || a.ProvenUntilTime.Unix() != 2 || a.LastProofTime.Unix() != 3 {
		t.Errorf("status = %+v, want the times of %+v", a, proof)
	}
	message := meta.FindStatusCondition(status.Conditions, api.ArchiveUnproven).Message
	if !strings.HasSuffix(message, api.RunbookMarker+api.ArchiveUnproven) {
		t.Errorf("message = %q, want it to end with its runbook", message)
	}

	report(admin.Archive{Problem: "unreachable"}, true)
	report(admin.Archive{Branch: "c-1", Proof: admin.ArchiveProof{Damage: "damaged"}}, false)
}
