package plan

import (
	"math/rand/v2"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// TestNotReadyWhileTemplateIsWithheld checks a template whose version is refused because admission has changed its
// image: it is not rolled out, and the cluster is not reported as ready.
func TestNotReadyWhileTemplateIsWithheld(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	seen := w.observe().seen
	seen.StatefulSet.Revision, seen.StatefulSet.Version = "other", "1.22.0"
	if s := Next(w.want, seen, w.now); s.Stalled != api.ReasonUnsupportedUpgradePath {
		t.Errorf("with a refused template: %s", s)
	}
}
