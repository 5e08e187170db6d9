package plan

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
)

// Recreation identifies the objects that a step deletes, or starts to delete, in the expectation that they are
// recreated. The zero value identifies no objects.
//
// Before performing such a step, the caller of Next asks the API server with a dry run whether it would accept the new
// objects. If not, the caller adds the error to Observation.Refused and plans again. The step is then withheld, and the
// later rules are tried instead. For example, a rejected rollout does not keep a learner from being promoted.
type Recreation struct {
	// Member is the name of the member to which the Pod and the claim belong.
	Member string
	// Pod, Claim and StatefulSet select the objects. If StatefulSet is set, Claim refers to a claim created from the
	// new StatefulSet's template.
	Pod, Claim, StatefulSet bool
}

// newPod returns the Recreation of the member's Pod.
func newPod(member string) Recreation { return Recreation{Member: member, Pod: true} }

// newMember returns the Recreation of the member's Pod and claim.
func newMember(member string) Recreation { return Recreation{Member: member, Pod: true, Claim: true} }

// withholding skips the steps whose Recreation the API server has rejected, and remembers the first skipped step.
// refused maps each rejected Recreation to the reason.
type withholding struct {
	refused map[Recreation]string
	first   *Step
}

// allows reports whether s may be performed. If not, it remembers s for explain.
func (w *withholding) allows(s Step) bool {
	if !s.Acts() || w.refused[s.Recreates] == "" {
		return true
	}
	if w.first == nil {
		w.first = new(s)
	}
	return false
}

// explain changes a step that performs no action so that it reports the withheld step and the reason. A step that is
// already stalled is returned unchanged, because its problem is more urgent.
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

	// A lost quorum stays the main reason. Any other waiting step is replaced.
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
