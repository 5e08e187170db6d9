package plan

import (
	"math/rand/v2"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// These tests run the planner against a simulated cluster (see world_test.go). requireDone runs that cluster until it
// matches its spec, and fails the test if it never does.

// A scale-in removes the members with the highest ordinals. With eleven members, that differs from the order of their
// names, in which db-10 comes before db-2.
func TestElevenMembersShrinkByOrdinalNotByListPosition(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(11, 1)), Spec{Name: "db", Replicas: 11})
	w.requireDone(t)
	stay := map[string]bool{}
	for _, c := range w.claims[:9] {
		stay[c.member] = true
	}

	w.want.Replicas = 9
	w.requireDone(t)
	for _, id := range w.currentGroup().membership.Voters() {
		if !stay[id] {
			t.Errorf("member %s is still a voter, want only the members with the nine lowest ordinals", id)
		}
	}
}

// A scale-out whose new Pods never start is reported as stalled after the progress deadline. The operator keeps trying,
// so the scale-out finishes once the template is corrected.
func TestStalledAfterDeadline(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	w.template("bad", true)
	w.want.Replicas = 5
	for range int(model.DefaultDeadline/time.Second) + 60 {
		w.tick()
		w.reconcile()
	}

	if s := w.reconcile(); s.Stalled != api.ReasonDeadlineExceeded {
		t.Fatalf("after the deadline: step = %s, want it stalled with DeadlineExceeded", s)
	}

	w.template("good", false)
	w.requireDone(t)
}
