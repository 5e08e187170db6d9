//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// This test follows a cluster from kubectl apply to Ready, and checks everything that users see.
func TestBootstrapReachesReady(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.kubectl(t, "wait", "--for=condition=Ready", "raftcluster/demo", "--timeout=3m")
	got := c.get(t)
	c.checkStatusHistory(t)

	t.Run("status", func(t *testing.T) { checkStatus(t, got) })
	t.Run("objects", func(t *testing.T) { c.checkObjects(t, got) })
	t.Run("columns", func(t *testing.T) { c.checkColumns(t, got) })
	t.Run("scale subresource", func(t *testing.T) { c.checkScale(t, got) })
	t.Run("a status that has not changed is not written", func(t *testing.T) {
		// The members' commit index increases all the time, and the operator requests their status every second.
		c.checkNotWrittenFor(t, 4*time.Second, got.ResourceVersion)
	})
}

func checkStatus(t *testing.T, got *api.RaftCluster) {
	s := got.Status
	checkEqual(t, "ObservedGeneration", s.ObservedGeneration, got.Generation)
	checkEqual(t, "Replicas", s.Replicas, 3)
	checkEqual(t, "ReadyReplicas", s.ReadyReplicas, 3)
	checkEqual(t, "UpdatedReplicas", s.UpdatedReplicas, 3)
	checkEqual(t, "VotingMembers", s.VotingMembers, 3)
	checkEqual(t, "Learners", s.Learners, 0)
	checkEqual(t, "length of ClusterID", len(s.ClusterID), 16)
	checkEqual(t, "Version", s.Version, "0.2.0")
	checkEqual(t, "Operation", s.Operation, nil)
	if s.Leader == "" || s.Selector == "" {
		t.Errorf("Leader = %q and Selector = %q, want both set", s.Leader, s.Selector)
	}

	wantTrue := []string{
		api.ConditionAccessControlled, api.ConditionAvailable, api.ConditionEncrypted, api.ConditionInitialized,
		api.ConditionReady,
	}
	if gotTrue := trueConditions(got); !slices.Equal(gotTrue, wantTrue) {
		t.Errorf("conditions that are True = %v, want %v", gotTrue, wantTrue)
	}

	leaders := 0
	for i, m := range s.Members {
		checkEqual(t, "member name", m.Name, "demo-"+string(rune('0'+i)))
		checkEqual(t, "length of the ID of "+m.Name, len(m.ID), 16)
		checkEqual(t, "Ready of "+m.Name, m.Ready, true)
		checkEqual(t, "Version of "+m.Name, m.Version, "0.2.0")
		checkEqual(t, "Lag of "+m.Name, m.Lag, api.LagNone)
		if m.Role == api.RoleLeader {
			leaders++
		} else {
			checkEqual(t, "Role of "+m.Name, m.Role, api.RoleVoter)
		}
	}
	checkEqual(t, "number of members", len(s.Members), 3)
	checkEqual(t, "number of leaders", leaders, 1)
}

func (c *cluster) checkObjects(t *testing.T, got *api.RaftCluster) {
	ctx := t.Context()
	set := &appsv1.StatefulSet{}
	budget := &policyv1.PodDisruptionBudget{}
	peers := &corev1.Service{}
	clients := &corev1.Service{}

	for o, name := range map[client.Object]string{set: "demo", budget: "demo", peers: "demo-peer", clients: "demo"} {
		err := c.suite.api.Get(ctx, types.NamespacedName{Namespace: c.namespace, Name: name}, o)
		if err != nil {
			t.Fatal(err)
		}
		owner := metav1.GetControllerOf(o)
		if owner == nil || owner.UID != got.UID {
			t.Errorf("controller of %T = %v, want the RaftCluster", o, owner)
		}
	}

	checkEqual(t, "minAvailable", budget.Spec.MinAvailable.IntValue(), 2)
	checkEqual(t, "maxUnavailable", budget.Spec.MaxUnavailable, nil)
	checkEqual(t, "clusterIP of the peer Service", peers.Spec.ClusterIP, corev1.ClusterIPNone)
	checkEqual(t, "publishNotReadyAddresses of the peer Service", peers.Spec.PublishNotReadyAddresses, true)
	checkEqual(t, "publishNotReadyAddresses of the client Service", clients.Spec.PublishNotReadyAddresses, false)
	checkEqual(t, "podManagementPolicy", set.Spec.PodManagementPolicy, appsv1.ParallelPodManagement)
	checkEqual(t, "updateStrategy", set.Spec.UpdateStrategy.Type, appsv1.OnDeleteStatefulSetStrategyType)

	ids := c.suite.sim.memberIDs(c.namespace)
	for _, claim := range c.claims(t) {
		pod := strings.TrimPrefix(claim.Name, "data-")
		checkEqual(t, "member annotation of "+claim.Name, claim.Annotations[api.AnnotationMember], ids[pod])
		checkEqual(t, "claim annotation of "+claim.Name, claim.Annotations[api.AnnotationClaim], string(claim.UID))
	}
}

func (c *cluster) checkColumns(t *testing.T, got *api.RaftCluster) {
	lines := strings.Split(strings.TrimSpace(c.kubectl(t, "get", "raft", "demo", "-o", "wide")), "\n")
	if len(lines) != 2 {
		t.Fatalf("kubectl get printed %q, want a header and one row", lines)
	}

	wantHeader := []string{
		"NAME", "DESIRED", "READY", "LEADER", "VERSION", "AVAILABLE", "REASON", "LAG", "AGE", "CLUSTERVERSION",
		"CLUSTERID", "LEARNERS", "UPDATED",
	}
	if header := strings.Fields(lines[0]); !slices.Equal(header, wantHeader) {
		t.Errorf("header = %v, want %v", header, wantHeader)
	}

	row := strings.Fields(lines[1])
	row[7] = "" // the age varies
	wantRow := []string{
		"demo", "3", "3", got.Status.Leader, "0.2.0", "True", "QuorumHealthy", "", "0.2", got.Status.ClusterID,
		"0", "3",
	}
	if !slices.Equal(row, wantRow) {
		t.Errorf("row = %v, want %v", row, wantRow)
	}

	checkContains(t, "kubectl get all", c.kubectl(t, "get", "all"), "raftcluster.raftsman.dev/demo")
}

func (c *cluster) checkScale(t *testing.T, got *api.RaftCluster) {
	scale := &autoscalingv1.Scale{}
	if err := c.suite.api.SubResource("scale").Get(t.Context(), got, scale); err != nil {
		t.Fatal(err)
	}
	checkEqual(t, "spec.replicas", scale.Spec.Replicas, 3)
	checkEqual(t, "status.replicas", scale.Status.Replicas, 3)
	checkEqual(t, "status.selector", scale.Status.Selector, got.Status.Selector)

	pods := &corev1.PodList{}
	selector, err := metav1.ParseToLabelSelector(scale.Status.Selector)
	if err != nil {
		t.Fatal(err)
	}

	err = c.suite.api.List(t.Context(), pods, client.InNamespace(c.namespace),
		client.MatchingLabels(selector.MatchLabels))
	if err != nil {
		t.Fatal(err)
	}
	if len(pods.Items) != 3 {
		t.Errorf("the selector %s matches %d Pods, want 3", scale.Status.Selector, len(pods.Items))
	}
}
