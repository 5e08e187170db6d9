package plan

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// newMember returns the Recreation of the member's Pod and claim.
func newMember(member string) model.Recreation {
	return model.Recreation{Member: member, Pod: true, Claim: true}
}

// withholding skips the steps whose Recreation the API server has rejected, and remembers the first skipped step.
// refused maps each rejected Recreation to the reason.
type withholding struct {
	refused map[model.Recreation]string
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
		Action:    model.Wait{Member: r.Member},
		Reason:    api.ReasonRequestRefused,
		Operation: w.first.Operation,
		Message:   message,
	}
}
