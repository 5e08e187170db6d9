package plan

import (
	"math/rand/v2"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// requireUntouched runs the world for a while, and checks that the operator only reports that the cluster is too old.
func (w *world) requireUntouched(t *testing.T, says string) {
	t.Helper()
	for range 20 {
		w.tick()
		s := w.reconcile()
		if !s.Done() || s.Stalled != api.ReasonUnsupportedUpgradePath || !strings.Contains(s.Refusal, says) {
			t.Fatalf("step = %s, want None with a refusal that contains %q", s, says)
		}
	}
}

func TestTooOldClusterIsLeftUntouched(t *testing.T) {
	for name, change := range map[string]func(*world){
		"a scale-out":   func(w *world) { w.want.Replicas = 5 },
		"hibernation":   func(w *world) { w.want.Replicas = 0 },
		"a restart":     (*world).setGoodTemplate,
		"a failed disk": func(w *world) { w.claims[1].corrupt = true },
		"an upgrade": func(w *world) {
			w.setVersion(6)
			w.setGoodTemplate()
		},
		"the operator's image, by its digest": func(w *world) {
			w.want.FollowsOperator = true
			w.setVersion(7)
			w.removeTag()
		},
		"no member answers": func(w *world) {
			w.unreachable = [maxPods]bool{true, true, true}
			w.setVersion(6)
			w.setGoodTemplate()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t)
			w.want.OperatorVersion = "1.7.0"
			change(w)
			w.requireUntouched(t, "db-0 runs release 1.5.0, which is too old for the operator 1.7.0")
		})
	}
}

func TestPreviousReleaseIsManaged(t *testing.T) {
	w := readyWorld(t)
	w.want.OperatorVersion = "1.6.3"
	w.want.Replicas = 5
	w.requireDone(t)
}

// The members run the previous release, but have not finalized their upgrade to it.
func TestUnfinalizedPreviousReleaseCannotGoBack(t *testing.T) {
	w := readyWorld(t)
	w.setVersion(6)
	w.setGoodTemplate()
	w.requireDone(t)

	w.want.OperatorVersion = "1.7.0"
	w.setVersion(5)
	w.setGoodTemplate()
	w.requireUntouched(t, "image raftsman:1.5.0 has release 1.5.0, which is too old")

	w.setVersion(6)
	w.want.FinalizeUpgrade = "1.6"
	w.requireDone(t)
}

func TestHibernatedOldClusterWakesWithASupportedImage(t *testing.T) {
	w := readyWorld(t)
	w.want.Replicas = 0
	w.requireDone(t)

	w.want.OperatorVersion = "1.7.0"
	w.want.Replicas = 3
	w.requireUntouched(t, "until spec.image has a supported version")
	w.setVersion(7)
	w.setGoodTemplate()
	w.requireUntouched(t, "must not skip a minor version")

	w.setVersion(6)
	w.requireDone(t)
}

func TestNewClusterWithTooOldImageIsNotCreated(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3, OperatorVersion: "1.7.0"})
	w.requireUntouched(t, "image raftsman:1.5.0 has release 1.5.0, which is too old")
}
