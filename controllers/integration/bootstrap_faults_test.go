//go:build integration

package integration

import (
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// The first member loses its disk after the bootstrap, but before the cluster serves clients. The operator abandons
// that cluster, and bootstraps a new cluster with another ID.
func TestFirstMemberLostBeforeServing(t *testing.T) {
	c := newCluster(t, "")
	bootstrapped := make(chan struct{})
	resume := make(chan struct{})
	once := sync.Once{}

	// Pause the operator just before it adds the other members.
	f := &crashPlan{
		remaining: noCrash,
		block: func(label string) {
			if label == "POST /v1/change" {
				once.Do(func() {
					close(bootstrapped)
					<-resume
				})
			}
		},
	}

	op, err := c.suite.startOperator(c.namespace, f, c.logs)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := op.crash(); err != nil {
			t.Error(err)
		}
	})

	c.setSpec(t, "replicas: 3")

	select {
	case <-bootstrapped:
	case <-time.After(waitLimit):
		t.Fatal("the operator never requested the first member to add members")
	}

	first := c.get(t).Status
	if first.ClusterID == "" {
		t.Fatalf("status after the bootstrap = %+v, want a persisted ClusterID", first)
	}
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-0"); err != nil {
		t.Fatal(err)
	}

	close(resume)
	second := c.waitReady(t).Status
	if second.ClusterID == first.ClusterID {
		t.Errorf("ClusterID = %s as before, want a new ID", second.ClusterID)
	}

	c.checkSettledMembers(t, 3)
	c.checkOnlyCluster(t, second.ClusterID)
}

// After the status is cleared, the members report their cluster ID, and the operator adopts it.
func TestLostStatusIsRebuiltFromMembers(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	op := c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}

	r := c.get(t)
	r.Status = api.RaftClusterStatus{}
	if err := c.suite.api.Status().Update(t.Context(), r); err != nil {
		t.Fatal(err)
	}

	c.runOperator(t)
	c.waitReady(t)
	c.checkOnlyCluster(t, id)

	c.checkSettledMembers(t, 3)
}

// TestSizeChangedBeforeBootstrap changes the number of members before any of them has started.
func TestSizeChangedBeforeBootstrap(t *testing.T) {
	c := newCluster(t, "{replicas: 5, image: 'localhost/raftsman:bad'}")
	c.runOperator(t)
	c.waitFor(t, "five Pods that cannot start", func(r *api.RaftCluster) bool {
		return r.Status.Replicas == 5 && strings.Contains(condition(r, api.ConditionReady).Message, "ImagePullBackOff")
	})

	for _, spec := range []string{"{replicas: 5}", "{replicas: 3}"} {
		c.setSpec(t, spec)
	}

	c.waitReady(t)
	c.waitFor(t, "three members", func(r *api.RaftCluster) bool {
		return r.Status.VotingMembers == 3 && condition(r, api.ConditionReady).Status == metav1.ConditionTrue
	})
	c.checkSettledMembers(t, 3)
}
