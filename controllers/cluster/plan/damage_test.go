package plan

import (
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// A leader with a damaged store cannot send its data to a new member, so a corrupt member is not replaced and keeps its
// volume.
func TestCorruptMemberOutlivesADamagedLeader(t *testing.T) {
	w := readyWorld(t)
	w.claims[1].corrupt = true
	seen := w.observe().seen
	if step := Next(w.want, seen, w.now); step.Kind() != "ChangeMembership" || describeDamage(seen) != "" {
		t.Errorf("with an intact leader: %s", step)
	}

	leader, _ := seen.Leader()
	leader.Report.Damage = "use --salvage"
	if step := Next(w.want, seen, w.now); step.Kind() == "ChangeMembership" || step.Done() {
		t.Errorf("with a damaged leader: %s", step)
	}
	if text := describeDamage(seen); !strings.Contains(text, leader.Name+" reports: use --salvage") {
		t.Errorf("the description is %q, want the leader's report in it", text)
	}
}

// A cluster with damaged data is reported neither as healthy nor as lost. The status points the user to the data that
// is left.
func TestDamageIsNotCalledHealthOrLoss(t *testing.T) {
	w := readyWorld(t)
	seen := w.observe().seen
	seen.Pods[1].Report.Damage = "a part of the store is unreadable"
	if step := Next(w.want, seen, w.now); step.Done() || !strings.Contains(step.Message, "unreadable") {
		t.Errorf("with a damaged store: %s", step)
	}

	for _, p := range seen.Pods {
		*p.Report = admin.Status{MemberID: p.Report.MemberID, State: admin.StateCorrupt}
	}
	if step := Next(w.want, seen, w.now); !strings.Contains(step.Message, "keep the volumes") {
		t.Errorf("with corrupt members: %s", step)
	}
}
