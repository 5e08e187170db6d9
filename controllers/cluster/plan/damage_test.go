package plan

import (
	"strings"
	"testing"
)

// TestCorruptMemberOutlivesADamagedLeader: a leader with a damaged store cannot fill a new member, so the volume of a
// corrupt one stays.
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
		t.Error(text)
	}
}
