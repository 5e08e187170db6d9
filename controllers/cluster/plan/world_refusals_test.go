package plan

import "time"

// These are the kinds of objects whose creation the API server of a world can refuse.
const (
	kindPod         = "Pod"
	kindClaim       = "claim"
	kindStatefulSet = "StatefulSet"
)

// refuseCreation makes the API server refuse new objects of one kind, or accept all of them again.
func (w *world) refuseCreation(int) bool {
	if w.refusedKind != "" {
		w.refusedKind = ""
		return true
	}
	w.refusedKind = []string{kindPod, kindClaim, kindStatefulSet}[w.rng.IntN(3)]
	return true
}

// plan plans like the operator: it asks the API server before a step that renews something.
func (s *snapshot) plan(now time.Time) Step {
	for {
		step := Next(s.want, s.seen, now)
		if !step.Acts() || s.seen.Refused[step.Recreates] != "" || s.tryRecreation(step.Recreates) {
			return step
		}
	}
}

// tryRecreation reports whether the API server accepts new objects, and records its refusal.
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

// checkSuccessors checks that a step destroys nothing of value whose successor was refused when it was planned.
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
