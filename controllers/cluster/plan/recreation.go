package plan

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
)

// Recreation names the objects that a step deletes, or begins to delete, so that they are recreated. The zero value
// names none.
//
// The caller of Next asks the API server whether it would accept their successors. If not, it adds the answer to
// Observation.Refused and plans again. The step is then withheld, and the rules after it take their turn: a refused
// rollout does not keep a learner from being promoted.
type Recreation struct {
	// Member has the Pod and the claim.
	Member string
	// With StatefulSet, the claim is one from the template of the new StatefulSet.
	Pod, Claim, StatefulSet bool
}

// newPod is the recreation of a member's Pod.
func newPod(member string) Recreation { return Recreation{Member: member, Pod: true} }

// newMember is the recreation of a member's Pod and claim.
func newMember(member string) Recreation { return Recreation{Member: member, Pod: true, Claim: true} }

// withholding skips the steps whose recreation is refused, and remembers the first of them.
type withholding struct {
	refused map[Recreation]string
	first   *Step
}

// allows reports whether a step may be returned.
func (w *withholding) allows(s Step) bool {
	if !s.Acts() || w.refused[s.Recreates] == "" {
		return true
	}
	if w.first == nil {
		w.first = new(s)
	}
	return false
}

// explain makes a step that does nothing say what is withheld, and why. What needs a person more urgently stays.
func (w *withholding) explain(s Step) Step {
	if w.first == nil || s.Acts() || s.Stalled != "" {
		return s
	}

	r := w.first.Recreates
	what := fmt.Sprintf("Pod %s is not restarted", r.Member)
	if r.StatefulSet {
		what = "the StatefulSet is not recreated"
	} else if r.Claim {
		what = r.Member + " is not replaced"
	}
	message := what + ", because " + w.refused[r]

	if s.Reason == api.ReasonQuorumLost {
		s.Message += "; " + message
		return s
	}
	return Step{
		Action:    Wait{Member: r.Member},
		Reason:    api.ReasonRequestRefused,
		Operation: w.first.Operation,
		Message:   message,
	}
}
