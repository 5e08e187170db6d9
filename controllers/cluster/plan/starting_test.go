package plan

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// newStartedWorld returns a simulated cluster of three healthy members, in which membership changes take time.
func newStartedWorld(seed uint64) *world {
	w := newWorld(rand.New(rand.NewPCG(seed, seed)), Spec{Name: "db", Namespace: "shop", Replicas: 3})
	w.startCluster()
	w.delays = true
	return w
}

// currentStatus returns the status that the next reconcile would write.
func (w *world) currentStatus() *api.RaftClusterStatus {
	at := w.observe()
	status := &api.RaftClusterStatus{}
	Describe(status, 1, at.want, at.seen, w.next(at), w.now)
	return status
}

func TestRoutineOperationsReportNoFailure(t *testing.T) {
	for seed := range uint64(50) {
		w := newStartedWorld(seed)

		for _, operation := range []struct {
			name  string
			begin func()
		}{
			{"scale out", func() { w.want.Replicas = 5 }},
			{"scale in", func() { w.want.Replicas = 3 }},
			{"rolling update", func() { w.template("r2", false) }},
		} {
			operation.begin()

			done := false
			for i := 0; i < 200 && !done; i++ {
				w.tick()
				status := w.currentStatus()
				degraded := meta.FindStatusCondition(status.Conditions, api.ConditionDegraded)
				if degraded.Status != metav1.ConditionFalse {
					t.Fatalf("seed %d, %s: Degraded = %+v, want False", seed, operation.name, degraded)
				}
				if strings.Contains(status.Reason, api.ReasonMemberUnhealthy) {
					t.Fatalf("seed %d, %s: reason = %s, want no failure", seed, operation.name, status.Reason)
				}
				done = w.reconcile().Done()
			}
			if !done {
				t.Fatalf("seed %d: %s has not finished after 200 reconciles", seed, operation.name)
			}
		}
	}
}

func TestFailuresDuringARollingUpdateShowAtOnce(t *testing.T) {
	const restarted, other = 4, 2 // both are followers

	for name, fail := range map[string]func(*world){
		"another member stops":               func(w *world) { w.pods[other].running = false },
		"the disk of another member freezes": func(w *world) { w.toggleFreeze(other) },
		"another Pod is deleted":             func(w *world) { w.pods[other] = nil },
		"the new Pod crashes":                func(w *world) { w.pods[restarted].crashedAt = w.now },
		"the new Pod cannot be scheduled":    func(w *world) { w.pods[restarted].unscheduled = true },
		"the node of the new Pod is lost":    func(w *world) { w.togglePower(restarted) },
		"the progress deadline passes":       func(w *world) { w.now = w.now.Add(DefaultDeadline + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			// The Pods of the new template never start, so the update keeps waiting for the first one.
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Namespace: "shop", Replicas: 5})
			w.startCluster()
			w.template("r2", true)
			for range 20 {
				w.tick()
				w.reconcile()
			}

			before := meta.FindStatusCondition(w.currentStatus().Conditions, api.ConditionDegraded)
			if before.Status != metav1.ConditionFalse || before.Reason != api.ReasonMemberStarting {
				t.Fatalf("before the failure: Degraded = %+v, want False with the reason MemberStarting", before)
			}

			fail(w)
			after := meta.FindStatusCondition(w.currentStatus().Conditions, api.ConditionDegraded)
			if after.Status != metav1.ConditionTrue {
				t.Errorf("after the failure: Degraded = %+v, want True", after)
			}
		})
	}
}

func TestRollingUpdateDoesNotHideAnEarlierFailure(t *testing.T) {
	w := newStartedWorld(1)
	w.toggleFreeze(2)
	w.template("r2", true)

	for range 20 {
		w.tick()
		w.reconcile()
		if conditions := w.currentStatus().Conditions; !meta.IsStatusConditionTrue(conditions, api.ConditionDegraded) {
			t.Fatalf("Degraded = %+v, want True", meta.FindStatusCondition(conditions, api.ConditionDegraded))
		}
	}
	if got := w.pods[2].revision; got != "r2" {
		t.Errorf("revision of the unhealthy member's Pod = %s, want r2", got)
	}
}

func TestRestartedMemberMayLookForItsLeaderAndCatchUp(t *testing.T) {
	for cause, wantFailed := range map[admin.Cause]bool{
		admin.CauseStarting: false,
		admin.CauseNoLeader: false,
		admin.CauseNetwork:  false,
		admin.CauseLagging:  false,
		admin.CauseDisk:     true,
		admin.CauseDiskFull: true,
		admin.CauseStore:    true,
	} {
		seen := newStartedWorld(1).observe().seen
		restarted := seen.Pods[2]
		restarted.Report.Ready = false
		restarted.Report.Unhealthy = &admin.Unhealthy{Cause: cause}

		if got := seen.hasFailedToStart(restarted.Name); got != wantFailed {
			t.Errorf("cause %s: hasFailedToStart = %v, want %v", cause, got, wantFailed)
		}
	}
}
