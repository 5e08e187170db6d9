package plan

import "time"

// This file lets the API server of the simulated cluster (see world_test.go) reject new objects, as a quota or an
// admission policy would. It checks that the planner deletes nothing that could not be recreated (see Recreation).

// These are the kinds of objects whose creation the simulated API server can reject.
const (
	kindPod         = "Pod"
	kindClaim       = "claim"
	kindStatefulSet = "StatefulSet"
)

// refuseCreation makes the API server reject new objects of one random kind, or accept all objects again.
func (w *world) refuseCreation(int) bool {
	if w.refusedKind != "" {
		w.refusedKind = ""
		return true
	}
	w.refusedKind = []string{kindPod, kindClaim, kindStatefulSet}[w.rng.IntN(3)]
	return true
}

// plan plans a step in the same way as the reconciler, which does a dry run before any step that recreates an object.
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
func (s *snapshot) tryRecreation(r Recreation) bool {
	refused := (r.Pod && s.refusedKind == kindPod) || (r.Claim && s.refusedKind == kindClaim) ||
		(r.StatefulSet && s.refusedKind == kindStatefulSet)
	if !refused {
		return true
	}

	if s.seen.Refused == nil {
		s.seen.Refused = map[Recreation]string{}
	}
	s.seen.Refused[r] = "a new " + s.refusedKind + " is refused"
	return false
}

// checkSuccessors records a violation if step s deletes something valuable although its successor would have been
// rejected when the step was planned.
func (w *world) checkSuccessors(at *snapshot, s Step) {
	noPod := at.refusedKind == kindPod
	noMember := noPod || at.refusedKind == kindClaim
	p, _ := at.seen.pod(s.Member())
	c, _ := at.seen.claim(s.Member())
	removed := p.Report != nil && !p.joined()

	var wrong bool
	switch a := s.Action.(type) {
	case RecreateStatefulSet:
		wrong = at.refusedKind == kindStatefulSet
	case EvictPod:
		wrong = noPod || (noMember && c.Terminating)
	case DeletePod:
		hasMember := p.Report != nil || (p.Running && at.seen.Persisted.ClusterID != "")
		wrong = noPod && hasMember && !c.Terminating && !removed
	case DeleteClaim:
		wrong = noMember && a.Pod != nil && at.seen.Persisted.Initialized
	case ChangeMembership:
		intact := len(a.Remove) == 1 && p.joined() && p.Report.MemberID == a.Remove[0]
		wrong = noMember && intact && at.want.isDesired(p.Name)
	}

	if wrong {
		w.violation("%s, but a new %s is refused", s, at.refusedKind)
	}
}
