package cluster

import (
	"encoding/json"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

func TestOnlyOwnRolloutsBlock(t *testing.T) {
	queue := &RolloutQueue{Image: "new", Namespace: "own"}
	c := &api.RaftCluster{}
	c.Status.Rollout = &api.RolloutStatus{Image: "new", Blocking: true}

	for namespace, want := range map[string]bool{"own": true, "other": false} {
		c.Status.OperatorNamespace = namespace
		if got := queue.isBlocking(c); got != want {
			t.Errorf("isBlocking for a rollout by the operator in %s = %t, want %t", namespace, got, want)
		}
	}
}

// The status that an adoption writes has no conditions. It must contain observedGeneration 0, because nothing else
// makes Helm and Flux wait for the cluster.
func TestAdoptedClusterIsNotReady(t *testing.T) {
	text, err := json.Marshal(api.RaftClusterStatus{OperatorNamespace: "own"})
	if err != nil {
		t.Fatal(err)
	}
	if want := `"observedGeneration":0`; !strings.Contains(string(text), want) {
		t.Errorf("status = %s, want it to contain %s", text, want)
	}
}
