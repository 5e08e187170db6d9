package plan

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// With names and IDs of a realistic length, shortening does not remove the advice that protects the user's data.
func TestWarningsSurviveShortening(t *testing.T) {
	seen := Observation{Persisted: model.PersistedState{ClusterID: "0123456789abcdef"}}
	stray := Pod{Name: "a-cluster-with-a-long-name-0", Report: &admin.Status{ClusterID: "fedcba9876543210"}}

	step := Step{Action: model.None{}, Reason: api.ReasonClusterIDMismatch, Message: otherClusterMessage(seen, stray)}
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
	seen := Observation{Pods: []Pod{member}, StatefulSet: &model.StatefulSet{Replicas: 2}}

	withoutLeader := awaitQuorum(want, seen)
	withoutLearner, _ := promoteLearners(want, seen, member, member.Membership())
	seen.Persisted.Initialized = true
	withoutQuorum := awaitQuorum(want, seen)

	for _, s := range []Step{withoutLeader, withoutLearner, withoutQuorum} {
		if want := "DNS lookups fail"; !strings.Contains(s.Message, want) {
			t.Errorf("message = %q, want it to contain %q", s.Message, want)
		}
	}
}
