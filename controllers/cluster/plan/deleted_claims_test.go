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
			w := newWorldWithMembers(x.replicas)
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
	w := newWorldWithMembers(1)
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
	"the last claim with data": {
		replicas: 3,
		change: func(w *world) {
			w.deleteClaims(0, 1, 2)
			w.pods[0].terminating = true
			w.pods[1].terminating = true
			w.runUntil(30, func() bool { return false })
		},
	},
}

// deleteClaims deletes the claims with the given ordinals, but not their Pods.
func (w *world) deleteClaims(ordinals ...int) {
	for _, n := range ordinals {
		w.claims[n].terminating = true
	}
}

func newWorldWithMembers(replicas int32) *world {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: replicas})
	w.startCluster()
	w.runUntilDone()
	return w
}

func TestHibernationWaitsIfItWouldLoseTheQuorumsData(t *testing.T) {
	for name, x := range deletedClaimCases {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithMembers(x.replicas)
			x.change(w)
			w.want.Replicas = 0

			step := w.next(w.observe())
			if waits := strings.Contains(step.Message, "is being deleted"); waits == x.mayStop || waits == step.Acts() {
				t.Errorf("step = %s, want a wait for the deleted claim: %t", step, !x.mayStop)
			}
		})
	}
}

func TestRestoreInPlaceIsRejectedIfItWouldLoseTheQuorumsData(t *testing.T) {
	for name, x := range deletedClaimCases {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithMembers(x.replicas)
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

func TestHibernationCountsTheClaimsIfNoMemberAnswers(t *testing.T) {
	w := newWorldWithMembers(5)
	w.deleteClaims(4)
	for n := range 5 {
		w.unreachable[n] = true
	}
	w.want.Replicas = 0

	if step := w.next(w.observe()); !step.Acts() {
		t.Errorf("step = %s, want hibernation to start, because four of five claims are intact", step)
	}
}
