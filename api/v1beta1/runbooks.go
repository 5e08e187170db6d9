package v1beta1

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DetailsMarker ends the text of a message whose middle is left out. status.details has the whole text.
const DetailsMarker = " (see status.details)"

// ConditionDetails is the complete text of a message that was too long for its conditions.
type ConditionDetails struct {
	// Types are the types of the conditions that have this message.
	// +listType=atomic
	Types []string `json:"types"`
	// Message is the complete text.
	Message string `json:"message"`
}

// FullMessage returns the complete message of one of the conditions, without the name of the runbook.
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

// RunbookOperatorNotRunning is the runbook for a status that no operator updates. No condition can have this reason.
const RunbookOperatorNotRunning = "OperatorNotRunning"

// Runbooks returns the names of the runbooks that messages refer to. A reason needs a person if it is among them.
func Runbooks() []string {
	return []string{
		ReasonQuorumLost,
		ReasonAllMembersLost,
		ReasonClusterIDMismatch,
		ReasonMemberUnhealthy,
		ReasonMemberUnreachable,
		ReasonNodeNotReady,
		ReasonPodBlocked,
		ReasonMajorityOnOneNode,
		ReasonMajorityInOneZone,
		ReasonLowDiskSpace,
		ReasonAlarmActive,
		ReasonVolumeExpansionRefused,
		ReasonDeadlineExceeded,
		ReasonRequestRefused,
		ReasonInvalidSpec,
		ReasonUnsupportedUpgradePath,
		ReasonArchiveFailing,
		ReasonRestoreFailed,
		ReasonVolumesCopied,
		ReasonMigrationFailing,
		ReasonRecoveryRefused,
		ReasonRecoveryPlanned,
		BackupReasonFailed,
		EventCertificateProblem,
		RunbookOperatorNotRunning,
	}
}
