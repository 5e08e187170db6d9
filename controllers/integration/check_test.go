//go:build integration

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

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

// checkNotWrittenFor checks that the RaftCluster keeps the resource version for the given duration.
func (c *cluster) checkNotWrittenFor(t *testing.T, duration time.Duration, version string) {
	t.Helper()
	over := time.After(duration)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for {
		if now := c.get(t); now.ResourceVersion != version {
			before := ""
			for _, r := range c.suite.seen.statusesOf(c) {
				if r.ResourceVersion == version {
					before = describe(&r)
				}
			}
			t.Fatalf("the RaftCluster changed from resource version %s to %s, want no write; before: %s; after: %s",
				version, now.ResourceVersion, before, describe(now))
		}
		select {
		case <-over:
			return
		case <-tick.C:
		}
	}
}

// checkStatusHistory checks every status that the operator has written. The first status must have the Reconciling
// condition, and no status may be Ready while an operation is in progress.
func (c *cluster) checkStatusHistory(t *testing.T) {
	t.Helper()
	all := c.suite.seen.statusesOf(c)
	first := slices.IndexFunc(all, func(r api.RaftCluster) bool { return len(r.Status.Conditions) > 0 })
	if first < 0 {
		t.Fatal("no status was ever seen")
	}
	checkCondition(t, &all[first], api.ConditionReconciling, metav1.ConditionTrue)

	for i := range all[first:] {
		r := &all[first+i]
		ready := condition(r, api.ConditionReady).Status == metav1.ConditionTrue
		if ready && (condition(r, api.ConditionInitialized).Status != metav1.ConditionTrue ||
			r.Status.Operation != nil || condition(r, api.ConditionReconciling).Type != "") {
			t.Errorf("Ready is True, want that only when initialized and without an operation: %s", describe(r))
		}

		// Tools such as Flux need current generations, and expect Reconciling and Stalled to be either True or absent.
		for _, cond := range r.Status.Conditions {
			if cond.ObservedGeneration != r.Status.ObservedGeneration {
				t.Errorf("observedGeneration of %s = %d, want %d as in the status",
					cond.Type, cond.ObservedGeneration, r.Status.ObservedGeneration)
			}
			if cond.Status != metav1.ConditionTrue &&
				(cond.Type == api.ConditionReconciling || cond.Type == api.ConditionStalled) {
				t.Errorf("%s is %s, want it True or absent: %s", cond.Type, cond.Status, describe(r))
			}
		}
	}
}

// checkNoEvent checks that no event with this reason was recorded.
func (c *cluster) checkNoEvent(t *testing.T, reason string) {
	t.Helper()
	list := &corev1.EventList{}
	if err := c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace)); err != nil {
		t.Fatal(err)
	}
	for _, e := range list.Items {
		if e.Reason == reason {
			t.Errorf("got the event %s: %s; want no such event", e.Reason, e.Message)
		}
	}
}

// checkSettledMembers checks that the cluster has settled with n members: there are n voters, n running members and n
// claims, each claim is annotated with its member's ID, the disruption budget protects the quorum, and no operation is
// in progress.
func (c *cluster) checkSettledMembers(t *testing.T, n int) {
	t.Helper()
	if err := c.settledMembersError(t, n); err != nil {
		t.Error(err)
	}
}

// settledMembersError returns what checkSettledMembers would report.
func (c *cluster) settledMembersError(t *testing.T, n int) error {
	t.Helper()
	var problems []error
	report := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }

	if got := c.voters(); !slices.Equal(got, podNames(n)) {
		report("voters = %v, want %v", got, podNames(n))
	}

	budget := &policyv1.PodDisruptionBudget{}
	err := c.suite.api.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, budget)
	if err != nil {
		t.Fatal(err)
	}

	// The budget requires a majority, except that one Pod must always be evictable. That matters for n of 1 or 2.
	if got, want := budget.Spec.MinAvailable.IntValue(), min(n/2+1, n-1); got != want {
		report("minAvailable = %d, want %d", got, want)
	}

	ids := c.suite.sim.memberIDs(c.namespace)
	if len(ids) != n {
		report("running members = %v, want %d", ids, n)
	}

	claims := c.claims(t)
	if len(claims) != n {
		report("got %d claims, want %d", len(claims), n)
	}

	for _, claim := range claims {
		if pod := strings.TrimPrefix(claim.Name, "data-"); claim.Annotations[api.AnnotationMember] != ids[pod] {
			report("member annotation of %s = %s, want %s",
				claim.Name, claim.Annotations[api.AnnotationMember], ids[pod])
		}
	}

	if r := c.get(t); r.Status.Operation != nil || condition(r, api.ConditionReconciling).Type != "" {
		report("an operation is still in progress: %s", describe(r))
	}

	return errors.Join(problems...)
}
