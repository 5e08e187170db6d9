package cluster

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// Clusters that use the operator's default image switch to a new image one at a time (see RolloutQueue). While one
// cluster's rollout is blocking, the others wait. A stalled rollout blocks them until the user intervenes.

// A rollout does not continue in a paused or hibernated cluster. The other clusters wait for such a rollout only if the
// image may have failed there. That is ruled out only for a paused cluster whose members are all ready. The zero
// BlockingCluster means that the other clusters need not wait.
func TestStoppedRolloutBlocksOnlyAfterFailure(t *testing.T) {
	const image = "raftsman:1.6.0"
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	const name = "team/first"
	stalled := model.BlockingCluster{Name: name, Stalled: true}
	for _, c := range []struct {
		name        string
		spec        api.RaftClusterSpec
		pods, ready int32
		want        model.BlockingCluster
	}{
		{"running", api.RaftClusterSpec{}, 3, 3, model.BlockingCluster{Name: name}},
		{"paused", api.RaftClusterSpec{Paused: true}, 3, 3, model.BlockingCluster{}},
		{"failed and paused", api.RaftClusterSpec{Paused: true}, 3, 2, stalled},
		{"failed and hibernated", api.RaftClusterSpec{Replicas: new(int32(0))}, 0, 0, stalled},
	} {
		first := &api.RaftCluster{
			ObjectMeta: metav1.ObjectMeta{Namespace: "team", Name: "first"},
			Spec:       c.spec,
			Status: api.RaftClusterStatus{
				Replicas:      c.pods,
				ReadyReplicas: c.ready,
				Rollout:       &api.RolloutStatus{Image: image, Blocking: true},
			},
		}
		queue := &RolloutQueue{
			Image: image,
			Live:  fake.NewClientBuilder().WithScheme(scheme).WithObjects(first).Build(),
		}

		// blocking examines only the cluster that the last search has found.
		queue.found.Store(new(client.ObjectKeyFromObject(first)))

		if got := queue.blocking(t.Context()); got != c.want {
			t.Errorf("%s: blocking = %+v, want %+v", c.name, got, c.want)
		}
	}
}

// A rollout that is rejected, for example by a full quota in its namespace, does not keep the other clusters on the old
// image, as long as all its members are ready.
func TestRejectedRolloutBlocksOnlyWhileAMemberIsDown(t *testing.T) {
	c := &api.RaftCluster{Status: api.RaftClusterStatus{
		Replicas:   3,
		Rollout:    &api.RolloutStatus{Image: "new", Blocking: true},
		Conditions: []metav1.Condition{{Type: api.ConditionStalled, Reason: api.ReasonInvalidSpec}},
	}}

	for ready, want := range map[int32]bool{2: true, 3: false} {
		c.Status.ReadyReplicas = ready
		if got := (&RolloutQueue{Image: "new"}).isBlocking(c); got != want {
			t.Errorf("isBlocking with %d ready Pods = %t, want %t", ready, got, want)
		}
	}
}
