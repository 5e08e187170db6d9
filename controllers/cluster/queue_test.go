package cluster

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

// TestStoppedRollout: a rollout does not continue in a paused or hibernated cluster, and those that wait must say so.
func TestStoppedRollout(t *testing.T) {
	const image = "raftsman:1.6.0"
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name    string
		spec    api.RaftClusterSpec
		stalled bool
	}{
		{"running", api.RaftClusterSpec{}, false},
		{"paused", api.RaftClusterSpec{Paused: true}, true},
		{"hibernated", api.RaftClusterSpec{Replicas: new(int32(0))}, true},
	} {
		first := &api.RaftCluster{
			ObjectMeta: metav1.ObjectMeta{Namespace: "team", Name: "first"},
			Spec:       c.spec,
			Status:     api.RaftClusterStatus{Rollout: &api.RolloutStatus{Image: image, Blocking: true}},
		}
		queue := &RolloutQueue{
			Image: image,
			Live:  fake.NewClientBuilder().WithScheme(scheme).WithObjects(first).Build(),
		}
		queue.found.Store(new(client.ObjectKeyFromObject(first)))

		want := plan.BlockingCluster{Name: "team/first", Stalled: c.stalled}
		if got := queue.blocking(t.Context()); got != want {
			t.Errorf("%s: blocking = %+v, want %+v", c.name, got, want)
		}
	}
}
