package plan

import (
	"math/rand/v2"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// awaitReason runs the world until status.reason is reason.
func (w *world) awaitReason(t *testing.T, reason string) {
	t.Helper()
	if !w.runUntil(maxIterations, func() bool { return w.status().Reason == reason }) {
		t.Fatalf("status.reason = %s, want %s", w.status().Reason, reason)
	}
}

func newStandbyWorld() *world {
	return newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3, Standby: true})
}

func TestStandbyIsReadyOnlyWhileItFollows(t *testing.T) {
	w := newStandbyWorld()
	w.requireDone(t)

	for phase, want := range map[admin.StandbyPhase]string{
		admin.StandbyFollowing:   "Standby",
		admin.StandbyHandedOver:  "Standby",
		admin.StandbyWaiting:     "CatchingUp,Standby",
		admin.StandbyLoading:     "CatchingUp,Standby",
		admin.StandbyHandingOver: "SwitchingOver,Standby",
		admin.StandbyStalled:     "NotFollowing,Standby",
		admin.StandbyDiverged:    "NotFollowing,Standby",
	} {
		at, status := w.observe(), &api.RaftClusterStatus{}
		leader, _ := at.seen.Leader()
		leader.Report.Standby.Phase = phase
		Describe(status, 1, at.want, at.seen, w.next(at), w.now)

		isReady := meta.IsStatusConditionTrue(status.Conditions, api.ConditionReady)
		isClosed := meta.IsStatusConditionFalse(status.Conditions, api.ConditionAvailable)
		if status.Reason != want || isReady != (want == "Standby") || !isClosed {
			t.Errorf("%s: reason = %s, Ready = %t, closed = %t; want %s", phase, status.Reason, isReady, isClosed, want)
		}
	}
}

// The members of a new standby are empty. Whenever spec.standby is removed, they must get the data before they serve.
func TestNewStandbyIsNeverOpenedEmpty(t *testing.T) {
	for iterations := range 40 {
		w := newStandbyWorld()
		w.runFor(1 + iterations)
		w.want.Standby = false
		w.resourceVersion++

		w.requireDone(t)
		if w.serving.promotion == "" || w.persisted.Standby.Phase != api.PhasePromoted {
			t.Fatalf("after %d iterations: the cluster serves clients without a promotion", iterations)
		}
	}
}

func TestConfirmationIsPassedOnOnlyWithAPromotion(t *testing.T) {
	w := newStandbyWorld()
	w.want.Confirmation = "yes"
	w.requireDone(t)

	w.want.Standby = false
	got, _ := w.reconcile().Action.(model.SetRole)
	if want := (admin.RoleRequest{Confirmation: "yes"}); got.Request != want {
		t.Errorf("request = %+v, want %+v", got.Request, want)
	}
}

func TestStandbyNeedsItsClusterVersion(t *testing.T) {
	w := readyWorld(t)
	w.want.Standby = true
	at := w.observe()
	leader, _ := at.seen.Leader()
	leader.Report.ClusterVersion = "0.3"

	if step := w.next(at); step.Acts() || step.Stalled != api.ReasonUnsupportedUpgradePath {
		t.Errorf("step = %s, want a refusal", step)
	}
}
