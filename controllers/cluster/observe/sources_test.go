package observe

import (
	"strings"
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
)

// The API server accepts an in-place restore for a cluster without spec.backup, so the status must explain the problem.
func TestRestoreInPlaceWithoutASourceSaysSo(t *testing.T) {
	c := &api.RaftCluster{}
	c.Spec.RestoreInPlace.ClusterID = "00000000000000c1"
	c.Spec.RestoreInPlace.Revision = 5

	got, err := Observer{Live: fake.NewFakeClient()}.restoreInPlace(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if want := "the restore has no source"; !strings.HasPrefix(got.Restore.Problem, want) {
		t.Errorf("Problem = %q, want it to begin with %q", got.Restore.Problem, want)
	}
}
