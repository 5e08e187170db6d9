package clusterstatus

import (
	"strings"
	"testing"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// Long condition messages are shortened in the middle, and the full text can be recovered from status.details.
func TestMessagesAreBriefAndLoseNothing(t *testing.T) {
	messages := []string{
		"short",
		strings.Repeat("x", maxMessage),
		strings.Repeat("a clause of several words; ", 50) + "do this",
		strings.Repeat("word ", 200),
		"x" + strings.Repeat("ä", 600),
	}

	for _, message := range messages {
		status := &api.RaftClusterStatus{Conditions: []metav1.Condition{
			{Type: api.ConditionReady, Reason: api.ReasonQuorumLost, Message: message},
			{Type: api.ConditionProgressing, Reason: api.ReasonRollingUpdate, Message: message},
		}}
		shortenMessages(status)

		// Only the first condition has a reason with a runbook.
		withRunbook, plain := status.Conditions[0].Message, status.Conditions[1].Message
		if want := plain + "; runbook: QuorumLost"; withRunbook != want {
			t.Errorf("message with a runbook = %q, want %q", withRunbook, want)
		}
		if len(withRunbook) > 1024 {
			t.Errorf("message has %d bytes, want at most 1024", len(withRunbook))
		}
		if !utf8.ValidString(plain) {
			t.Errorf("message = %q, want valid UTF-8", plain)
		}
		if end := message[len(message)-4:] + api.DetailsMarker; plain != message && !strings.Contains(plain, end) {
			t.Errorf("shortened message = %q, want it to keep the end %q", plain, end)
		}

		if len(status.Details) > 1 {
			t.Errorf("got %d details, want at most 1 for identical messages", len(status.Details))
		}
		for _, c := range status.Conditions {
			if got := status.FullMessage(c); got != message {
				t.Errorf("FullMessage = %q, want %q", got, message)
			}
		}
	}
}

// reasons lists the reason of Progressing, unless that is QuorumHealthy. It adds the other conditions' reasons only if
// they need the user's attention, which MemberStarting, WaitingForArchive and ChangesArchived do not. No reason is
// listed twice, and an empty list becomes QuorumHealthy.
func TestReasonsCombinesConditions(t *testing.T) {
	tests := []struct{ progressing, degraded, archiving, want string }{
		{api.ReasonQuorumHealthy, api.ReasonQuorumHealthy, api.ReasonChangesArchived, "QuorumHealthy"},
		{api.ReasonQuorumHealthy, api.ReasonLowDiskSpace, api.ReasonArchiveFailing, "LowDiskSpace,ArchiveFailing"},
		{api.ReasonRollingUpdate, api.ReasonMemberStarting, api.ReasonArchiveFailing, "RollingUpdate,ArchiveFailing"},
		{api.ReasonRollingUpdate, api.ReasonMemberUnhealthy, "", "RollingUpdate,MemberUnhealthy"},
		{api.ReasonQuorumLost, api.ReasonQuorumLost, api.ReasonWaitingForArchive, "QuorumLost"},
		{api.ReasonPaused, api.ReasonMemberUnhealthy, api.ReasonChangesArchived, "Paused,MemberUnhealthy"},
	}

	for _, test := range tests {
		got := reasons([]metav1.Condition{
			{Type: api.ConditionProgressing, Reason: test.progressing},
			{Type: api.ConditionDegraded, Reason: test.degraded},
			{Type: api.ConditionArchiving, Reason: test.archiving},
		})
		if got != test.want {
			t.Errorf("reasons(%q, %q, %q) = %s, want %s",
				test.progressing, test.degraded, test.archiving, got, test.want)
		}
	}
}
