package plan

import (
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// A leader with a damaged store cannot send its data to a new member, so a corrupt member is not replaced and keeps its
// volume.
func TestCorruptMemberOutlivesADamagedLeader(t *testing.T) {
	w := readyWorld(t)
	w.claims[1].corrupt = true
	seen := w.observe().seen
	if step := Next(w.want, seen, w.now); step.Kind() != "ChangeMembership" {
		t.Errorf("with an intact leader: step = %s, want ChangeMembership", step)
	}
	if text := model.DescribeDamage(seen); text != "" {
		t.Errorf("with an intact leader: describeDamage = %q, want none", text)
	}

	leader, _ := seen.Leader()
	leader.Report.Damage = "use --salvage"
	if step := Next(w.want, seen, w.now); step.Kind() == "ChangeMembership" || step.Done() {
		t.Errorf("with a damaged leader: step = %s, want neither ChangeMembership nor None", step)
	}
	if text := model.DescribeDamage(seen); !strings.Contains(text, leader.Name+" reports: use --salvage") {
		t.Errorf("describeDamage = %q, want it to quote the leader's report", text)
	}
}

// A cluster with damaged data is reported neither as healthy nor as lost. The status points the user to the data that
// is left.
func TestDamageIsReportedAsNeitherHealthyNorLost(t *testing.T) {
	w := readyWorld(t)
	seen := w.observe().seen
	seen.Pods[1].Report.Damage = "a part of the store is unreadable"
	step := Next(w.want, seen, w.now)
	if step.Done() {
		t.Errorf("with a damaged store: step = %s, want an action other than None", step)
	}
	if want := "unreadable"; !strings.Contains(step.Message, want) {
		t.Errorf("with a damaged store: message = %q, want it to contain %q", step.Message, want)
	}

	for _, p := range seen.Pods {
		*p.Report = admin.Status{MemberID: p.Report.MemberID, State: admin.StateCorrupt}
	}
	step = Next(w.want, seen, w.now)
	if want := "keep the volumes"; !strings.Contains(step.Message, want) {
		t.Errorf("with corrupt members: message = %q, want it to contain %q", step.Message, want)
	}
}
