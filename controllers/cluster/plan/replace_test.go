package plan

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Each case runs a simulated cluster until a step of an automatic member replacement is due. It then changes the
// observation so that this step would be unsafe, and checks that the planner does not act.
func TestNoAutomaticReplacement(t *testing.T) {
	loseNode := func(w *world) {
		w.want.ReplaceAfterNodeLoss = time.Second
		w.togglePower(2)
	}
	changeClass := func(w *world) { w.want.Class = "fast" }

	for _, c := range []struct {
		name   string
		cause  func(*world)                        // makes a replacement necessary
		step   string                              // the kind of step that must be due
		forbid func(seen *Observation, leader Pod) // makes that step unsafe
	}{
		{"the member answers the leader", loseNode, "ChangeMembership", func(_ *Observation, leader Pod) {
			for i := range leader.Report.Progress {
				leader.Report.Progress[i].Active = true
			}
		}},
		{"only the leader has the data", loseNode, "DeleteClaim", func(_ *Observation, leader Pod) {
			leader.Report.Progress = nil
		}},
		{"the owner of the volume is unknown", loseNode, "DeleteClaim", func(seen *Observation, _ Pod) {
			seen.Claims[2].MemberID = ""
		}},
		{"a later claim may belong to another program", loseNode, "DeleteClaim", func(seen *Observation, _ Pod) {
			seen.Claims[2].MemberID = ""
			seen.Claims[2].CreatedEmpty = true
			seen.Claims[2].Foreign = true
		}},
		{"the data does not fit", changeClass, "ChangeMembership", func(_ *Observation, leader Pod) {
			leader.Report.StoreBytes = 2 << 30 // the simulated volumes have 1Gi
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
			w.startCluster()
			c.cause(w)
			at := w.runUntilDue(t, c.step)

			leader, _ := at.seen.Leader()
			c.forbid(&at.seen, leader)
			if step := w.next(at); step.Acts() {
				t.Errorf("step = %s, want no action", step)
			}
		})
	}
}

// runUntilDue runs the world, and returns the first observation for which a step of the given kind is planned.
func (w *world) runUntilDue(t *testing.T, kind string) *snapshot {
	t.Helper()
	for range maxIterations {
		w.tick()
		if at := w.observe(); w.next(at).Kind() == kind {
			return at
		}
		w.reconcile()
	}

	t.Fatalf("no %s step was planned in %d iterations", kind, maxIterations)
	return nil
}
