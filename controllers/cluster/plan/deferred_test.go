package plan

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// This file simulates an API server that rejects housekeeping steps (see Step.Housekeeping), and tests that the planner
// makes progress nevertheless. The simulated cluster is described in world_test.go.

// rejectedAttempt records that a housekeeping step was rejected, and until when it is deferred.
type rejectedAttempt struct {
	until   time.Time
	refusal string
}

// next plans a step in the same way as the reconciler, which defers steps that were rejected recently.
func (w *world) next(s *snapshot) Step {
	for {
		step := s.plan(w.now)
		t, ok := w.attempts[step.RetryKey()]
		if !ok || !w.now.Before(t.until) || !step.Housekeeping() {
			return step
		}
		if len(s.seen.Deferred) > 100 {
			w.violation("deferred steps undo each other: %s", step)
			return step
		}
		s.seen = s.seen.AssumeDone(DeferredStep{Step: step, Refusal: t.refusal, Permanent: true})
	}
}

// recordRejection records that step s was rejected, so that it is deferred for ten seconds.
func (w *world) recordRejection(s Step, refusal string) {
	if w.attempts == nil {
		w.attempts = map[string]rejectedAttempt{}
	}
	w.attempts[s.RetryKey()] = rejectedAttempt{until: w.now.Add(10 * time.Second), refusal: refusal}
}

// rejectWrites makes the API server reject one random kind of housekeeping step, or accept all steps again.
func (w *world) rejectWrites(int) bool {
	if w.rejected != nil {
		w.rejected = nil
		return true
	}
	w.rejected = []Action{ApplyObjects{}, SetMinAvailable{}, AnnotateClaim{}, SetClaimOwner{}}[w.rng.IntN(4)]
	return true
}

// isRejected reports whether the API server currently rejects step s.
func (w *world) isRejected(s Step) bool {
	return w.rejected != nil && reflect.TypeOf(w.rejected) == reflect.TypeOf(s.Action)
}

// editTemplate simulates a kubectl patch of the StatefulSet's template.
func (w *world) editTemplate(int) bool {
	if w.statefulSet == nil {
		return false
	}
	w.statefulSet.Revision = w.id("edited")
	w.statefulSet.Edited = true
	w.objectsOutdated = true
	return true
}

func TestRejectedHousekeepingDoesNotDelayReplacement(t *testing.T) {
	for _, action := range []Action{ApplyObjects{}, SetMinAvailable{}, AnnotateClaim{}} {
		kind := Step{Action: action}.Kind()
		w := newWorld(rand.New(rand.NewPCG(5, 1)), Spec{Name: "db", Replicas: 3})
		w.requireDone(t)
		// While the API server rejects the action, member 1 loses its disk.
		w.rejected, w.objectsOutdated = action, true
		lost := w.claims[1].member
		w.pods[1].terminating, w.claims[1].terminating = true, true
		applied := 0

		for range 60 {
			w.tick()
			if w.reconcile().Kind() == "ApplyObjects" {
				applied++
			}
		}

		voters := w.currentGroup().membership.Voters()
		if len(voters) != 3 {
			t.Errorf("%s rejected: voters = %v, want 3 voters", kind, voters)
		}
		if ids(voters).has(lost) {
			t.Errorf("%s rejected: voters = %v, want the lost member %s replaced", kind, voters, lost)
		}
		if kind == "ApplyObjects" && (applied < 2 || applied > 10) {
			t.Errorf("attempts at a rejected ApplyObjects in 60 s = %d, want 2 to 10", applied)
		}

		w.reconcile() // make sure that the last attempt is recent
		status := w.status()
		const stalled = "Stalled=True InvalidSpec: refused"
		if kind == "ApplyObjects" && !strings.Contains(status, stalled) {
			t.Errorf("%s rejected: want %q in the status, got\n%s", kind, stalled, status)
		}
		if wantReady := kind == "SetMinAvailable"; strings.Contains(status, "Ready=True") != wantReady {
			t.Errorf("%s rejected: want Ready = %t in the status, got\n%s", kind, wantReady, status)
		}

		w.rejected = nil
		w.requireDone(t)
	}
}

func TestEditedTemplateIsNotRolledOut(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(6, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	pods := w.pods
	w.editTemplate(0)
	w.rejected = ApplyObjects{} // the operator cannot revert the edit
	for range 30 {
		w.tick()
		w.reconcile()
	}

	w.rejected = nil
	w.requireDone(t)
	if w.pods != pods {
		t.Error("Pods were replaced after an edit of the StatefulSet, want the same Pods")
	}
}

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
