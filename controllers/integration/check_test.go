//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// checkEqual reports an error if got differs from want. what describes the value that is checked.
func checkEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

// checkContains reports an error unless got contains all the substrings. what describes the text that is checked.
func checkContains(t *testing.T, what, got string, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if !strings.Contains(got, want) {
			t.Errorf("%s = %q, want it to contain %q", what, got, want)
		}
	}
}

// checkCondition reports an error unless r has the condition kind with the status want.
func checkCondition(t *testing.T, r *api.RaftCluster, kind string, want metav1.ConditionStatus) {
	t.Helper()
	if got := condition(r, kind); got.Status != want {
		t.Errorf("condition %s = %+v, want the status %s", kind, got, want)
	}
}

// checkConditionNotTrue reports an error if the condition kind of r is True.
func checkConditionNotTrue(t *testing.T, r *api.RaftCluster, kind string) {
	t.Helper()
	if got := condition(r, kind); got.Status == metav1.ConditionTrue {
		t.Errorf("condition %s = %+v, want it not to be True", kind, got)
	}
}

// checkNoCondition reports an error if r has the condition kind at all.
func checkNoCondition(t *testing.T, r *api.RaftCluster, kind string) {
	t.Helper()
	if got := condition(r, kind); got.Type != "" {
		t.Errorf("condition %s = %+v, want it to be absent", kind, got)
	}
}

// checkSameMemberIDs checks that every running member still has the ID that want holds for its Pod.
func (c *cluster) checkSameMemberIDs(t *testing.T, want map[string]string) {
	t.Helper()
	for pod, id := range c.suite.sim.memberIDs(c.namespace) {
		checkEqual(t, "member ID of "+pod, id, want[pod])
	}
}

// checkOnlyCluster checks that the running members belong to no other cluster than id, and that the status reports id.
func (c *cluster) checkOnlyCluster(t *testing.T, id string) {
	t.Helper()
	if got := c.clusterIDs(); !slices.Equal(got, []string{id}) {
		t.Errorf("cluster IDs of the running members = %v, want only %s", got, id)
	}
	checkEqual(t, "status.clusterID", c.get(t).Status.ClusterID, id)
}
