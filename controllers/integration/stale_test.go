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
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/resource"
)

// The operator observes a cluster, plans a step, and then performs it. This test performs steps that are based on
// outdated observations. Each of them must be rejected with ErrChanged before it changes anything.
func TestStaleStepsAreRejected(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	op := c.runOperator(t)
	c.waitReady(t)
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}
	op.done <- nil
	defaults := resource.Defaults{Image: image}
	store := &secrets.Store{Objects: c.suite.api, Live: c.suite.api, Namespace: "raftsman-system"}
	look := func() *observe.Observation {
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
		HTTP:         look().Secrets.HTTP,
		Defaults:     defaults,
		NewClusterID: func() string { return "0000000000000bad" },
	}
	refused := func(what string, s *observe.Observation, action plan.Action) {
		t.Helper()
		if err := actor.Perform(t.Context(), s.Cluster, plan.Step{Action: action}); !errors.Is(err, act.ErrChanged) {
			t.Errorf("%s: error = %v, want %v", what, err, act.ErrChanged)
		}
	}

	// Every action is stale after the spec has changed.
	old := look()
	c.scale(t, 5)
	for _, action := range everyAction(old.Seen) {
		refused("after an edit of the spec: "+plan.Step{Action: action}.Kind(), old, action)
	}
	c.scale(t, 3)

	// With a current spec, an action is stale if any object that it refers to differs from the live object.
	now := look()
	pod, claim := now.Seen.Pods[2], now.Seen.Claims[2]
	other := pod
	moved := pod
	copied := claim
	other.UID = "another"
	moved.IP = "10.9.9.9"
	copied.UID = "another"
	set := now.Seen.StatefulSet
	recreated := *set
	scaled := *set
	larger := *set
	recreated.UID = "another"
	scaled.Replicas = 5
	larger.Storage = quantity.MustParse("7Gi")
	refused("another Pod", now, plan.DeletePod{Pod: other, StatefulSet: set})
	refused("another Pod", now, plan.EvictPod{Pod: other, StatefulSet: set})
	refused("a Pod that would be recreated from another StatefulSet",
		now, plan.DeletePod{Pod: pod, StatefulSet: &recreated})
	refused("a Pod with another address", now, plan.DeletePod{Pod: moved, StatefulSet: set})
	refused("another claim", now, plan.DeleteClaim{Claim: copied, Pod: &pod})
	refused("a claim in use", now, plan.DeleteClaim{Claim: claim})
	refused("the claim of another Pod", now, plan.DeleteClaim{Claim: claim, Pod: &moved})
	refused("the annotation of another claim", now, plan.AnnotateClaim{Claim: copied, MemberID: pod.Report.MemberID})
	refused("a size planned on another", now, plan.ScaleStatefulSet{StatefulSet: &scaled, Replicas: 4})
	refused("a claim that is large enough", now, plan.ExpandClaim{Claim: claim, Size: claim.Size})
	refused("a claim that has a volume", now, plan.DeleteEmptyClaim{Claim: claim})
	refused("another StatefulSet", now, plan.RecreateStatefulSet{StatefulSet: &recreated})
	refused("a StatefulSet with another volume size", now, plan.ScaleStatefulSet{StatefulSet: &larger, Replicas: 5})
	refused("objects for a StatefulSet that was not observed", now, plan.ApplyObjects{Replicas: 1, MinAvailable: 1})
	refused("a second bootstrap", now, plan.PatchStatus{BootstrapMember: pod.Report.MemberID})
	refused("a Job on a volume in use", now, plan.RunJob{Member: pod.Name})
	refused("a Job while other members run", now, plan.RunJob{Member: "demo-3"})
	c.checkUntouched(t, now)
}

// everyAction returns one action of each type that changes something, each as destructive as possible.
func everyAction(seen plan.Observation) []plan.Action {
	pod := seen.Pods[2]
	claim := seen.Claims[2]
	set := seen.StatefulSet
	leader, _ := seen.Leader()

	return []plan.Action{
		plan.ApplyObjects{StatefulSet: set, Replicas: 1}, plan.ScaleStatefulSet{StatefulSet: set, Replicas: 1},
		plan.SetMinAvailable{},
		plan.PatchStatus{AbandonCluster: true}, plan.BootstrapCluster{Pod: pod}, plan.OpenToClients{Leader: leader},
		plan.ChangeMembership{
			Leader: leader,
			Index:  leader.Report.Membership.Index,
			Remove: []string{pod.Report.MemberID},
		},
		plan.TransferLeadership{Leader: leader, To: pod},
		plan.AnnotateClaim{Claim: claim, MemberID: seen.Pods[1].Report.MemberID},
		plan.SetClaimOwner{Claim: claim}, plan.EvictPod{Pod: pod, StatefulSet: set},
		plan.DeletePod{Pod: pod, StatefulSet: set},
		plan.DeleteClaim{Claim: claim, Pod: &pod}, plan.ExpandClaim{Claim: claim},
		plan.RecreateStatefulSet{StatefulSet: set},
		plan.RunJob{Member: pod.Name}, plan.DeleteJob{Job: plan.Job{Name: "demo-restore"}},
		plan.RequestMigration{Pod: pod},
	}
}

// checkUntouched checks that the cluster has not changed since the observation was.
func (c *cluster) checkUntouched(t *testing.T, was *observe.Observation) {
	t.Helper()
	pods := &corev1.PodList{}
	if err := c.suite.api.List(t.Context(), pods, client.InNamespace(c.namespace)); err != nil {
		t.Fatal(err)
	}

	for _, p := range pods.Items {
		if !slices.ContainsFunc(was.Seen.Pods, func(o plan.Pod) bool { return o.UID == string(p.UID) }) ||
			p.DeletionTimestamp != nil {
			t.Errorf("Pod %s was recreated or is being deleted", p.Name)
		}
	}

	checkEqual(t, "number of Pods", len(pods.Items), 3)
	checkEqual(t, "ClusterID", c.get(t).Status.ClusterID, was.Cluster.Status.ClusterID)

	c.checkMembers(t, 3)
}
