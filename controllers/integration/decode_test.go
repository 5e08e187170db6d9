//go:build integration

package integration

import (
	"context"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// rawList returns a list of RaftClusters that can hold those that cannot be decoded.
func rawList() *unstructured.UnstructuredList {
	l := &unstructured.UnstructuredList{}
	l.SetGroupVersionKind(api.GroupVersion().WithKind(api.Kind + "List"))
	return l
}

func decode(raw *unstructured.Unstructured) (*api.RaftCluster, error) {
	c := &api.RaftCluster{}
	return c, runtime.DefaultUnstructuredConverter.FromUnstructured(raw.Object, c)
}

// TestQuantitiesThatCannotBeDecoded checks that the API server rejects quantities that Go cannot decode.
func TestQuantitiesThatCannotBeDecoded(t *testing.T) {
	c := newCluster(t, "")
	for _, spec := range []string{
		`{resources: {requests: {cpu: "1e1.5"}}}`, `{resources: {limits: {cpu: "1e-2000000000"}}}`,
		`{storage: {size: "1e1.5"}}`,
		`{podTemplate: {spec: {topologySpreadConstraints: [
			{maxSkew: 3000000000, topologyKey: a, whenUnsatisfiable: DoNotSchedule}]}}}`,
	} {
		if err := c.apply(t.Context(), spec); err == nil {
			t.Errorf("%s is accepted", spec)
		}
	}
}

// TestUndecodableRaftCluster checks that a RaftCluster that the operator cannot decode does not prevent it from
// reconciling the others, neither while it runs nor after a restart.
func TestUndecodableRaftCluster(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	op := c.runOperator(t)
	c.waitReady(t)
	bad := *c
	bad.name = "bad"
	if err := bad.apply(t.Context(), "{replicas: 1, paused: true}"); err != nil {
		t.Fatal(err)
	}

	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(api.GroupVersion().WithKind(api.Kind))
	o.SetNamespace(c.namespace)
	o.SetName(bad.name)

	// The API server accepts a timestamp with a lower-case z, and Go does not.
	status := `{"status":{"replicas":0,"readyReplicas":0,"votingMembers":0,"learners":0,"updatedReplicas":0,
		"conditions":[
		{"type":"Odd","status":"True","reason":"Odd","message":"","lastTransitionTime":"2026-01-02t03:04:05z"}]}}`
	err := c.suite.api.Status().Patch(t.Context(), o, client.RawPatch("application/merge-patch+json", []byte(status)))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { // a typed list of all RaftClusters fails while it exists
		if err := c.suite.api.Delete(context.Background(), o); err != nil {
			t.Error(err)
		}
	})

	if _, err := decode(o); err == nil {
		t.Fatal("the RaftCluster can be decoded")
	}

	c.waitEventMessage(t, api.ReasonInvalidSpec, "RaftCluster bad cannot be decoded")

	grown := func(n int32) func(*api.RaftCluster) bool {
		return func(r *api.RaftCluster) bool { return r.Status.VotingMembers == n && r.Status.ReadyReplicas == n }
	}
	c.scale(t, 3)
	c.waitFor(t, "three members", grown(3))
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}

	op.done <- nil
	c.runOperator(t)
	c.scale(t, 1)
	c.waitFor(t, "one member", grown(1))
}
