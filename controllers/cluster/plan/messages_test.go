package plan

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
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

// With names and IDs of a realistic length, shortening does not remove the advice that protects the user's data.
func TestWarningsSurviveShortening(t *testing.T) {
	seen := Observation{Persisted: PersistedState{ClusterID: "0123456789abcdef"}}
	stray := Pod{Name: "a-cluster-with-a-long-name-0", Report: &admin.Status{ClusterID: "fedcba9876543210"}}

	step := Step{Action: None{}, Reason: api.ReasonClusterIDMismatch, Message: otherClusterMessage(seen, stray)}
	var status api.RaftClusterStatus
	Describe(&status, 1, Spec{}, seen, step, time.Time{})

	message := meta.FindStatusCondition(status.Conditions, api.ConditionReady).Message
	for _, advice := range []string{"do not delete any volume", "--cascade=orphan", "restore the volumes"} {
		if !strings.Contains(message, advice) {
			t.Errorf("message = %q, want it to contain %q", message, advice)
		}
	}
}

// While DNS is down, a cluster can neither form, nor grow, nor regain its quorum. Each of these waits reports the
// cause.
func TestWaitsReportTheirCause(t *testing.T) {
	want := Spec{Name: "db", Replicas: 2}
	member := Pod{Name: "db-0", Report: &admin.Status{
		MemberID:  "a",
		State:     admin.StateJoined,
		Unhealthy: &admin.Unhealthy{Cause: admin.CauseNoLeader, Message: "DNS lookups fail"},
		Progress:  []admin.Progress{{ID: "b", Obstacle: "DNS lookups fail"}},
		Membership: &admin.Membership{Members: []admin.Member{
			{ID: "a", Name: "db-0", Suffrage: admin.SuffrageVoter},
			{ID: "b", Name: "db-1", Suffrage: admin.SuffrageLearner},
		}},
	}}
	seen := Observation{Pods: []Pod{member}, StatefulSet: &StatefulSet{Replicas: 2}}

	withoutLeader := awaitQuorum(want, seen)
	withoutLearner, _ := promoteLearners(want, seen, member, member.membership())
	seen.Persisted.Initialized = true
	withoutQuorum := awaitQuorum(want, seen)

	for _, s := range []Step{withoutLeader, withoutLearner, withoutQuorum} {
		if want := "DNS lookups fail"; !strings.Contains(s.Message, want) {
			t.Errorf("message = %q, want it to contain %q", s.Message, want)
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
