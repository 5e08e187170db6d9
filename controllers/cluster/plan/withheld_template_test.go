package plan

import (
	"math/rand/v2"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// Admission has changed the image in the StatefulSet's template to an unsupported version. The template is not rolled
// out, and the cluster is reported as stalled instead of ready.
func TestNotReadyWhileTemplateIsWithheld(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	seen := w.observe().seen
	seen.StatefulSet.Revision, seen.StatefulSet.Version = "other", "1.22.0"
	if s := Next(w.want, seen, w.now); s.Stalled != api.ReasonUnsupportedUpgradePath {
		t.Errorf("step = %s, want it stalled with UnsupportedUpgradePath", s)
	}
}
