package plan

import (
	"reflect"
	"time"

	"raftsman.dev/controllers/cluster/model"
)

// This file lets the API server of the simulated cluster (see world_test.go) reject requests, as a quota or an
// admission policy would. There are two kinds of rejection:
//
//   - New objects of one kind are rejected (refusedKind). The planner must then delete nothing that depends on a
//     successor of that kind being created (see Recreation). checkSuccessors checks that.
//   - One type of housekeeping step is rejected (rejectedAction). Such steps only update objects, for example a claim's
//     annotations. The operator must then defer that step, and continue with its other work.
//
// plan and next mirror how the real reconciler handles these two cases.

// These are the kinds of objects whose creation the simulated API server can reject.
const (
	kindPod         = "Pod"
	kindClaim       = "claim"
	kindStatefulSet = "StatefulSet"
)

// toggleRefusedKind makes the API server reject new objects of one random kind, or accept all objects again.
func (w *world) toggleRefusedKind(int) bool {
	if w.refusedKind != "" {
		w.refusedKind = ""
		return true
	}
	w.refusedKind = []string{kindPod, kindClaim, kindStatefulSet}[w.rng.IntN(3)]
	return true
}

// plan plans a step in the same way as the reconciler, which does a dry run before any step that recreates an object.
// If the dry run fails, the rejection is added to the observation, and the planner runs again.
func (s *snapshot) plan(now time.Time) Step {
	for {
		step := Next(s.want, s.seen, now)
		if !step.Acts() || s.seen.Refused[step.Recreates] != "" || s.tryRecreation(step.Recreates) {
			return step
		}
	}
}

// tryRecreation reports whether the API server would accept the objects in r, and records a rejection in the
// observation.
func (s *snapshot) tryRecreation(r model.Recreation) bool {
	refused := (r.Pod && s.refusedKind == kindPod) || (r.Claim && s.refusedKind == kindClaim) ||
		(r.StatefulSet && s.refusedKind == kindStatefulSet)
	if !refused {
		return true
	}

	if s.seen.Refused == nil {
		s.seen.Refused = map[model.Recreation]string{}
	}
	s.seen.Refused[r] = "a new " + s.refusedKind + " is refused"
	return false
}

// checkSuccessors records a violation if step s deletes something valuable although its successor would have been
// rejected when the step was planned.
func (w *world) checkSuccessors(at *snapshot, s Step) {
	podRefused := at.refusedKind == kindPod
	podOrClaimRefused := podRefused || at.refusedKind == kindClaim
	p, _ := at.seen.Pod(s.Member())
	c, _ := at.seen.Claim(s.Member())

	var wrong bool
	switch a := s.Action.(type) {
	case model.RecreateStatefulSet:
		wrong = at.refusedKind == kindStatefulSet
	case model.EvictPod:
		// If the claim is being deleted, it disappears with the Pod, so the member needs a new claim too.
		wrong = podRefused || (podOrClaimRefused && c.Terminating)
	case model.DeletePod:
		// Nothing is lost if the Pod runs no member, or a member that is outside the cluster or already losing its
		// volume.
		hasMember := p.Report != nil || (p.Running && at.seen.Persisted.ClusterID != "")
		outsideCluster := p.Report != nil && !p.Joined()
		wrong = podRefused && hasMember && !c.Terminating && !outsideCluster
	case model.DeleteClaim:
		// A claim without a Pod needs no successor, and a cluster that is not initialized has no data to lose.
		wrong = podOrClaimRefused && a.Pod != nil && at.seen.Persisted.Initialized
	case model.ChangeMembership:
		// Removing a working member that the spec wants is the first step of its replacement.
		intact := len(a.Remove) == 1 && p.Joined() && p.Report.MemberID == a.Remove[0]
		wrong = podOrClaimRefused && intact && at.want.IsDesired(p.Name)
	}

	if wrong {
		w.violation("%s, but a new %s is refused", s, at.refusedKind)
	}
}

// rejectedAttempt records that a housekeeping step was rejected, and until when it is deferred.
type rejectedAttempt struct {
	until   time.Time
	refusal string
}

// next returns the step that the operator would perform for the observation s. Like the reconciler, it skips
// housekeeping steps that were rejected recently: it changes s as if they had succeeded, and plans again.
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
		s.seen = s.seen.AssumeDone(model.DeferredStep{Step: step, Refusal: t.refusal, Permanent: true})
	}
}

// recordRejection records that step s was rejected, so that it is deferred for ten seconds.
func (w *world) recordRejection(s Step, refusal string) {
	if w.attempts == nil {
		w.attempts = map[string]rejectedAttempt{}
	}
	w.attempts[s.RetryKey()] = rejectedAttempt{until: w.now.Add(10 * time.Second), refusal: refusal}
}

// toggleRejectedAction makes the API server reject one random kind of housekeeping step, or accept all steps again.
func (w *world) toggleRejectedAction(int) bool {
	if w.rejectedAction != nil {
		w.rejectedAction = nil
		return true
	}
	w.rejectedAction = []model.Action{
		model.ApplyObjects{}, model.SetMinAvailable{}, model.AnnotateClaim{}, model.SetClaimOwner{},
	}[w.rng.IntN(4)]
	return true
}

// isRejected reports whether the API server currently rejects step s.
func (w *world) isRejected(s Step) bool {
	return w.rejectedAction != nil && reflect.TypeOf(w.rejectedAction) == reflect.TypeOf(s.Action)
}
