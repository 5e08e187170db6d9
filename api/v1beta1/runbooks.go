package v1beta1

import "strings"

// DetailsMarker ends the text of a message whose middle is left out. status.details has the whole text.
const DetailsMarker = " (see status.details)"

// FullMessage returns the whole text of the message of one of the conditions, without the name of the runbook.
func (s *RaftClusterStatus) FullMessage(message string) string {
	text, _, _ := strings.Cut(message, RunbookMarker)
	short, isCut := strings.CutSuffix(text, DetailsMarker)
	beginning, _, _ := strings.Cut(short, " … ")

	for _, whole := range s.Details {
		if isCut && strings.HasPrefix(whole, beginning) {
			return whole
		}
	}
	return text
}

// RetryMarker follows the cause in the message of a failed restore, and precedes what to do.
const RetryMarker = "; to try again, "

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
