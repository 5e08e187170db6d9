//go:build integration

package integration

import (
	"errors"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/resource"
)

// The operator observes a cluster, plans a step, and then performs it. This test performs steps that are based on
// outdated observations. Each of them must be rejected with ErrChanged before it changes anything.
func TestStaleStepsAreRejected(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	op := c.runOperator(t)
	c.waitReady(t)

	// Stop the operator. The test runs its observer and its actor by hand.
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}
	defaults := resource.Defaults{Image: image}
	store := &secrets.Store{Objects: c.suite.api, Live: c.suite.api, Namespace: "raftsman-system"}
	observeNow := func() *observe.Observation {
		s, err := observe.Observer{Objects: c.suite.api, Secrets: store, Defaults: defaults}.Observe(t.Context(),
			types.NamespacedName{Namespace: c.namespace, Name: c.name})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	actor := act.Actor{
		Objects:      c.suite.api,
		Live:         c.suite.api,
		HTTP:         observeNow().Secrets.HTTP,
		Defaults:     defaults,
		NewClusterID: func() string { return "0000000000000bad" },
	}
	wantRejected := func(what string, s *observe.Observation, action model.Action) {
		t.Helper()
		if err := actor.Perform(t.Context(), s.Cluster, model.Step{Action: action}); !errors.Is(err, act.ErrChanged) {
			t.Errorf("%s: error = %v, want %v", what, err, act.ErrChanged)
		}
	}

	// Every action is stale after the spec has changed.
	old := observeNow()
	c.scale(t, 5)
	for _, action := range everyAction(old.Seen) {
		wantRejected("after an edit of the spec: "+model.Step{Action: action}.Kind(), old, action)
	}
	c.scale(t, 3)

	// With a current spec, an action is stale if any object that it refers to differs from the live object.
	now := observeNow()
	for name, action := range actionsOnOutdatedObjects(now.Seen) {
		wantRejected(name, now, action)
	}
	c.checkNothingChangedSince(t, now)
}

// actionsOnOutdatedObjects returns actions whose preconditions do not hold in the healthy cluster of three that seen
// describes. Each is named after what has changed since it was planned.
func actionsOnOutdatedObjects(seen model.Observation) map[string]model.Action {
	pod := seen.Pods[2]
	claim := seen.Claims[2]
	set := seen.StatefulSet
	memberID := pod.Report.MemberID

	// Each of these copies differs from the live object in one field.
	oldPod := pod
	oldPod.UID = "another"
	podAtOldIP := pod
	podAtOldIP.IP = "10.9.9.9"
	oldClaim := claim
	oldClaim.UID = "another"
	oldSet := *set
	oldSet.UID = "another"
	setOfFive := *set
	setOfFive.Replicas = 5
	setWithOtherSize := *set
	setWithOtherSize.Storage = quantity.MustParse("7Gi")

	return map[string]model.Action{
		"the Pod to delete was recreated":     model.DeletePod{Pod: oldPod, StatefulSet: set},
		"the Pod to evict was recreated":      model.EvictPod{Pod: oldPod, StatefulSet: set},
		"the Pod's StatefulSet was recreated": model.DeletePod{Pod: pod, StatefulSet: &oldSet},
		"the Pod to delete has a new address": model.DeletePod{Pod: podAtOldIP, StatefulSet: set},

		"the claim to delete was recreated":   model.DeleteClaim{Claim: oldClaim, Pod: &pod},
		"the unused claim now has a Pod":      model.DeleteClaim{Claim: claim},
		"the claim's Pod has a new address":   model.DeleteClaim{Claim: claim, Pod: &podAtOldIP},
		"the claim to annotate was recreated": model.AnnotateClaim{Claim: oldClaim, MemberID: memberID},
		"the claim is already large enough":   model.ExpandClaim{Claim: claim, Size: claim.Size},
		"the empty claim now has a volume":    model.DeleteEmptyClaim{Claim: claim},

		"the StatefulSet was scaled":            model.ScaleStatefulSet{StatefulSet: &setOfFive, Replicas: 4},
		"the StatefulSet was already recreated": model.RecreateStatefulSet{StatefulSet: &oldSet},
		"the StatefulSet has a new volume size": model.ScaleStatefulSet{StatefulSet: &setWithOtherSize, Replicas: 5},
		"the missing StatefulSet now exists":    model.ApplyObjects{Replicas: 1, MinAvailable: 1},

		"the cluster is already bootstrapped":  model.PatchStatus{BootstrapMember: memberID},
		"the Job's volume is now in use":       model.RunJob{Member: pod.Name},
		"other members now run beside the Job": model.RunJob{Member: "demo-3"},
	}
}

// everyAction returns one action of each type that changes something, each as destructive as possible.
func everyAction(seen model.Observation) []model.Action {
	pod := seen.Pods[2]
	claim := seen.Claims[2]
	set := seen.StatefulSet
	leader, _ := seen.Leader()

	return []model.Action{
		model.ApplyObjects{StatefulSet: set, Replicas: 1},
		model.ScaleStatefulSet{StatefulSet: set, Replicas: 1},
		model.SetMinAvailable{},
		model.PatchStatus{AbandonCluster: true},
		model.BootstrapCluster{Pod: pod},
		model.OpenToClients{Leader: leader},
		model.ChangeMembership{
			Leader: leader,
			Index:  leader.Report.Membership.Index,
			Remove: []string{pod.Report.MemberID},
		},
		model.TransferLeadership{Leader: leader, To: pod},
		model.AnnotateClaim{Claim: claim, MemberID: seen.Pods[1].Report.MemberID},
		model.SetClaimOwner{Claim: claim},
		model.EvictPod{Pod: pod, StatefulSet: set},
		model.DeletePod{Pod: pod, StatefulSet: set},
		model.DeleteClaim{Claim: claim, Pod: &pod},
		model.ExpandClaim{Claim: claim},
		model.RecreateStatefulSet{StatefulSet: set},
		model.RunJob{Member: pod.Name},
		model.DeleteJob{Job: model.Job{Name: "demo-restore"}},
		model.RequestMigration{Pod: pod},
		model.SetRole{Leader: pod},
	}
}

// checkNothingChangedSince checks that the cluster has not changed since the observation.
func (c *cluster) checkNothingChangedSince(t *testing.T, before *observe.Observation) {
	t.Helper()
	pods := &corev1.PodList{}
	if err := c.suite.api.List(t.Context(), pods, client.InNamespace(c.namespace)); err != nil {
		t.Fatal(err)
	}

	for _, p := range pods.Items {
		if !slices.ContainsFunc(before.Seen.Pods, func(o model.Pod) bool { return o.UID == string(p.UID) }) ||
			p.DeletionTimestamp != nil {
			t.Errorf("Pod %s was recreated or is being deleted", p.Name)
		}
	}

	checkEqual(t, "number of Pods", len(pods.Items), 3)
	checkEqual(t, "ClusterID", c.get(t).Status.ClusterID, before.Cluster.Status.ClusterID)

	c.checkSettledMembers(t, 3)
}
