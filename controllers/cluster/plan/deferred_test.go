package plan

import (
	"math/rand/v2"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// These tests run the planner against a simulated cluster (see world_test.go) in which others interfere with the
// operator's objects. A housekeeping step, such as ApplyObjects, only updates Kubernetes objects and disrupts no
// member. If the API server rejects such a step, the operator must defer it and continue with its other work.

// loseDiskWhileRejected returns a three-member cluster that has run for a minute after db-1 lost its disk, while the
// API server rejected every step with the type of action. lost is the ID of the member that was on the disk, and
// applies counts the ApplyObjects steps in that minute.
func loseDiskWhileRejected(t *testing.T, action model.Action) (w *world, lost string, applies int) {
	w = newWorld(rand.New(rand.NewPCG(5, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)

	// Make an ApplyObjects step necessary, and delete the Pod and the claim of db-1.
	w.rejectedAction, w.objectsOutdated = action, true
	lost = w.claims[1].member
	w.pods[1].terminating, w.claims[1].terminating = true, true
	for range 60 {
		w.tick()
		if w.reconcile().Kind() == "ApplyObjects" {
			applies++
		}
	}
	return w, lost, applies
}

// A lost member is replaced even while a housekeeping step keeps being rejected. Once the API server accepts the step
// again, the cluster reaches its spec.
func TestRejectedHousekeepingDoesNotDelayReplacement(t *testing.T) {
	for _, action := range []model.Action{model.ApplyObjects{}, model.SetMinAvailable{}, model.AnnotateClaim{}} {
		kind := Step{Action: action}.Kind()
		w, lost, _ := loseDiskWhileRejected(t, action)

		voters := w.currentGroup().membership.Voters()
		if len(voters) != 3 {
			t.Errorf("%s rejected: voters = %v, want 3 voters", kind, voters)
		}
		if ids(voters).has(lost) {
			t.Errorf("%s rejected: voters = %v, want the lost member %s replaced", kind, voters, lost)
		}

		// The cluster is not ready while it still needs the rejected step. It does not need SetMinAvailable, because
		// the replacement leaves the number of voters unchanged.
		w.reconcile() // make sure that the last attempt is recent
		status := w.formatStatus()
		if wantReady := kind == "SetMinAvailable"; strings.Contains(status, "Ready=True") != wantReady {
			t.Errorf("%s rejected: want Ready = %t in the status, got\n%s", kind, wantReady, status)
		}

		w.rejectedAction = nil
		w.requireDone(t)
	}
}

// A rejected ApplyObjects is retried after a delay instead of in every reconcile, and the status quotes the rejection.
func TestRejectedApplyIsRetriedAndReported(t *testing.T) {
	w, _, applies := loseDiskWhileRejected(t, model.ApplyObjects{})
	if applies < 2 || applies > 10 { // about 6, because the simulated operator retries every 10 s
		t.Errorf("attempts at a rejected ApplyObjects in 60 s = %d, want 2 to 10", applies)
	}

	w.reconcile() // make sure that the last attempt is recent
	const stalled = "Stalled=True InvalidSpec: refused"
	if status := w.formatStatus(); !strings.Contains(status, stalled) {
		t.Errorf("want %q in the status, got\n%s", stalled, status)
	}
}

// Another client edits the StatefulSet's template, which makes all Pods outdated. The operator must not restart them
// with that template, even while it cannot revert the edit.
func TestEditedTemplateIsNotRolledOut(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(6, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	pods := w.pods
	w.editTemplate(0)
	w.rejectedAction = model.ApplyObjects{} // the operator cannot revert the edit
	for range 30 {
		w.tick()
		w.reconcile()
	}

	w.rejectedAction = nil
	w.requireDone(t)
	// w.pods is an array of pointers, so this compares the identity of each Pod.
	if w.pods != pods {
		t.Error("Pods were replaced after an edit of the StatefulSet, want the same Pods")
	}
}

// A field that an admission webhook has changed is mentioned in the status, but leaves the cluster ready.
func TestReadyReportsAdmissionChanges(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(7, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	seen := w.observe().seen
	seen.ChangedByAdmission = []string{"spec.x of StatefulSet db"}
	s := Next(w.want, seen, w.now)
	if !s.Done() || s.Reason != api.ReasonQuorumHealthy {
		t.Errorf("step = %s, want None with the reason QuorumHealthy", s)
	}
	if want := "spec.x of StatefulSet db"; !strings.Contains(s.Message, want) {
		t.Errorf("message = %q, want it to contain %q", s.Message, want)
	}
}
