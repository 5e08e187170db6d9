package plan

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// A claim that is being deleted keeps its data while the kubelet restarts the container, but not if the Pod is deleted.
func TestDeadPodKeepsADeletedClaimThatTheQuorumNeeds(t *testing.T) {
	for name, x := range map[string]struct {
		replicas    int32
		crashed     int // this many members crash, and their claims are being deleted
		wantDeleted bool
	}{
		"the only member":       {replicas: 1, crashed: 1},
		"two of three members":  {replicas: 3, crashed: 2},
		"all members":           {replicas: 3, crashed: 3},
		"one of three members":  {replicas: 3, crashed: 1, wantDeleted: true},
		"three of five members": {replicas: 5, crashed: 3},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: x.replicas})
			w.startCluster()
			for n := range x.crashed {
				w.pods[n].running = false
				w.claims[n].terminating = true
			}
			seen := w.observe().seen
			seen.StatefulSet.Revision = "new"

			step := Next(w.want, seen, w.now)
			if _, deleted := step.Action.(DeletePod); deleted != x.wantDeleted {
				t.Errorf("step = %s, want DeletePod = %t", step, x.wantDeleted)
			}
		})
	}
}

// Deleting a crashed Pod is the first thing that many users try.
func TestQuorumLossWarnsOfADeletedClaim(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 1})
	w.startCluster()
	w.pods[0].running = false
	w.claims[0].terminating = true

	const want = "its volume data-db-0 is being deleted: deleting the Pod loses the data"
	if got := w.next(w.observe()).Message; !strings.Contains(got, want) {
		t.Errorf("message = %q, want it to contain %q", got, want)
	}
}

func TestHibernationWaitsIfItWouldLoseTheQuorumsData(t *testing.T) {
	for name, x := range map[string]struct {
		replicas int32
		deleted  int // this many claims are being deleted
		wantWait bool
	}{
		"the only claim":      {replicas: 1, deleted: 1, wantWait: true},
		"two of three claims": {replicas: 3, deleted: 2, wantWait: true},
		"one of three claims": {replicas: 3, deleted: 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: x.replicas})
			w.startCluster()
			for n := range x.deleted {
				w.claims[n].terminating = true
			}
			w.want.Replicas = 0

			step := w.next(w.observe())
			if step.Waiting() != x.wantWait {
				t.Fatalf("step = %s, want waiting = %t", step, x.wantWait)
			}
			if x.wantWait && !strings.Contains(step.Message, "is being deleted") {
				t.Errorf("message = %q, want it to say that a claim is being deleted", step.Message)
			}
		})
	}
}
