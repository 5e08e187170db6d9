package v1beta1

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DetailsMarker is appended to a condition message that was shortened. status.details has the full text.
const DetailsMarker = " (see status.details)"

// ConditionDetails is the complete text of a message that was too long for its conditions.
type ConditionDetails struct {
	// Types are the types of the conditions that have this message.
	// +listType=atomic
	Types []string `json:"types"`
	// Message is the complete text.
	Message string `json:"message"`
}

// FullMessage returns the full, unshortened message of condition c, without the runbook reference.
func (s *RaftClusterStatus) FullMessage(c metav1.Condition) string {
	for _, d := range s.Details {
		if slices.Contains(d.Types, c.Type) {
			return d.Message
		}
	}
	return strings.TrimSuffix(c.Message, RunbookMarker+c.Reason)
}

// RunbookMarker precedes the name of a runbook at the end of a message. The name is a heading in
// docs/guides/runbooks.md.
const RunbookMarker = "; runbook: "

// RunbookOperatorNotRunning is the runbook for a cluster whose status no operator is updating. It is never the reason
// of a condition.
const RunbookOperatorNotRunning = "OperatorNotRunning"

// RunbookClockSkew is the runbook for a member whose clock is wrong. It is never the reason of a condition.
const RunbookClockSkew = "ClockSkew"

// Runbooks returns the sorted names of all runbooks that messages refer to. See also RunbookOf.
func Runbooks() []string {
	// These runbooks do not belong to a condition of a RaftCluster.
	all := []string{
		BackupReasonFailed,
		EventCertificateProblem,
		RunbookOperatorNotRunning,
		RunbookClockSkew,
	}
	for reason, properties := range reasons {
		if properties.hasRunbook {
			all = append(all, reason)
		}
	}

	slices.Sort(all)
	return all
}
