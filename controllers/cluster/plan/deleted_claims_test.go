package plan

import (
	"math/rand/v2"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// Kubernetes keeps a deleted PersistentVolumeClaim, and its data, for as long as a Pod uses it. Deleting that Pod thus
// destroys the data. These tests check that the planner stops no Pod if the quorum needs the data on its deleted claim.
// They run in a simulated cluster (see world_test.go).

// The planner normally deletes a crashed Pod that has an outdated template. If the quorum needs the Pod's deleted
// claim, the planner must instead let the kubelet restart the container, which keeps the data.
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
			w := newWorldWithMembers(t, x.replicas)
			for n := range x.crashed {
				w.pods[n].running = false
				w.claims[n].terminating = true
			}
			seen := w.observe().seen
			seen.StatefulSet.Revision = "new" // makes all Pods outdated

			step := Next(w.want, seen, w.now)
			if _, deleted := step.Action.(model.DeletePod); deleted != x.wantDeleted {
				t.Errorf("step = %s, want DeletePod = %t", step, x.wantDeleted)
			}
		})
	}
}

// The status must warn against deleting the crashed Pod, because that is the first thing that many users try.
func TestQuorumLossWarnsOfADeletedClaim(t *testing.T) {
	w := newWorldWithMembers(t, 1)
	w.pods[0].running = false
	w.claims[0].terminating = true

	const want = "its volume data-db-0 is being deleted: deleting the Pod loses the data"
	if got := w.next(w.observe()).Message; !strings.Contains(got, want) {
		t.Errorf("message = %q, want it to contain %q", got, want)
	}
}

// deletedClaimCases describe clusters with deleted claims, and whether all of their Pods may be stopped.
var deletedClaimCases = map[string]struct {
	replicas int32
	change   func(w *world)
	mayStop  bool
}{
	"the only claim": {
		replicas: 1,
		change:   func(w *world) { w.deleteClaims(0) },
	},
	"one of three claims": {
		replicas: 3,
		change:   func(w *world) { w.deleteClaims(0) },
		mayStop:  true,
	},
	"two of three claims": {
		replicas: 3,
		change:   func(w *world) { w.deleteClaims(0, 1) },
	},
	"one of three claims, while another member is down": {
		replicas: 3,
		change: func(w *world) {
			w.pods[1].running = false
			w.deleteClaims(0)
		},
	},
	"one of five claims, while it is unknown whether the other members work": {
		replicas: 5,
		change: func(w *world) {
			w.deleteClaims(4)
			for n := range 5 {
				w.unreachable[n] = true
			}
		},
	},
	"the last claim with data": {
		replicas: 3,
		change: func(w *world) {
			// db-0 and db-1 restart with empty volumes, so only the deleted claim of db-2 still has data.
			w.deleteClaims(0, 1, 2)
			w.pods[0].terminating = true
			w.pods[1].terminating = true
			w.runFor(30)
		},
	},
}

// deleteClaims deletes the claims with the given ordinals, but not their Pods.
func (w *world) deleteClaims(ordinals ...int) {
	for _, n := range ordinals {
		w.claims[n].terminating = true
	}
}

// newWorldWithMembers returns a healthy simulated cluster of the given size.
func newWorldWithMembers(t *testing.T, replicas int32) *world {
	t.Helper()
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: replicas})
	w.startCluster()
	if err := w.runUntilDone(); err != nil {
		t.Fatal(err)
	}
	return w
}

// Hibernation, which is a scale-in to zero replicas, stops all Pods.
func TestHibernationWaitsIfItWouldLoseTheQuorumsData(t *testing.T) {
	for name, x := range deletedClaimCases {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithMembers(t, x.replicas)
			x.change(w)
			w.want.Replicas = 0

			step := w.next(w.observe())
			waits := strings.Contains(step.Message, "is being deleted")
			if wantWait := !x.mayStop; waits != wantWait {
				t.Errorf("step = %s, want a wait for the deleted claim = %t", step, wantWait)
			}
			if step.Acts() != x.mayStop {
				t.Errorf("step = %s, want hibernation to start = %t", step, x.mayStop)
			}
		})
	}
}

// An in-place restore also stops all Pods, and needs the old data for a rollback.
func TestRestoreInPlaceIsRejectedIfItWouldLoseTheQuorumsData(t *testing.T) {
	for name, x := range deletedClaimCases {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithMembers(t, x.replicas)
			x.change(w)
			w.confirmRestore()

			at := w.observe()
			why := checkRestoreInPlace(at.want, at.seen)
			if rejected := strings.Contains(why, "is being deleted"); rejected == x.mayStop {
				t.Errorf("rejection = %q, want one for the deleted claim: %t", why, !x.mayStop)
			}
		})
	}
}

// A node drain stops a Pod too. The PodDisruptionBudget of a single member normally allows that, but must not while the
// Pod is all that keeps the only copy of the data.
func TestDrainWaitsIfItWouldLoseTheOnlyCopy(t *testing.T) {
	w := newWorldWithMembers(t, 1)
	if !w.evictionAllowed(0) {
		t.Error("the budget rejects the eviction of a member with an intact claim")
	}

	w.deleteClaims(0)
	w.runFor(30)
	if w.evictionAllowed(0) {
		t.Error("the budget allows the eviction of the only member, whose claim is being deleted")
	}

	// The budget must not keep the operator from replacing the member once the data has been copied.
	w.want.Replicas = 3
	if err := w.runUntilDone(); err != nil {
		t.Fatalf("scale to three members: %v\n%s", err, w.recentLog())
	}
	if w.claims[0].terminating {
		t.Error("the deleted claim was not replaced after a scale-out")
	}
	if !w.evictionAllowed(0) {
		t.Error("the budget rejects an eviction after the member was replaced")
	}
}

// The user must learn of a deleted claim in every situation in which deleting its Pod is tempting.
func TestDegradedAlwaysMentionsADeletedClaim(t *testing.T) {
	for name, change := range map[string]func(*world){
		"all members work":    func(*world) {},
		"a follower is down":  func(w *world) { w.pods[1].running = false },
		"the leader is down":  func(w *world) { w.togglePower(2) },
		"its Pod is stopping": func(w *world) { w.pods[0].terminating = true },
		"hibernation is refused": func(w *world) {
			w.deleteClaims(1)
			w.want.Replicas = 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithMembers(t, 3)
			w.deleteClaims(0)
			change(w)

			status := checkDegraded(t, w.observe(), w, metav1.ConditionTrue)
			got := meta.FindStatusCondition(status.Conditions, api.ConditionDegraded).Message
			if want := "data-db-0 is being deleted"; !strings.Contains(got, want) {
				t.Errorf("Degraded says %q, want it to contain %q", got, want)
			}
		})
	}
}

// The members keep running while hibernation is refused, so their failures still count.
func TestRefusedHibernationHidesNoFailure(t *testing.T) {
	w := newWorldWithMembers(t, 3)
	w.deleteClaims(0)
	w.pods[1].running = false
	w.want.Replicas = 0

	status := checkDegraded(t, w.observe(), w, metav1.ConditionTrue)
	got := meta.FindStatusCondition(status.Conditions, api.ConditionDegraded).Message
	if want := "1 of 3 voters are down"; !strings.Contains(got, want) {
		t.Errorf("Degraded says %q, want it to contain %q", got, want)
	}
}
