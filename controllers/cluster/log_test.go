package cluster

import (
	"slices"
	"testing"

	"github.com/go-logr/logr/funcr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

func TestLogNamesBothMembersOfAReplacement(t *testing.T) {
	membership := &admin.Membership{Members: []admin.Member{{ID: "a1", Name: "db-1"}, {ID: "b1", Name: "db-1"}}}
	step := model.Step{
		Action: model.ChangeMembership{
			Leader:  model.Pod{Name: "db-0", Report: &admin.Status{Membership: membership}},
			Promote: []string{"b1"},
			Remove:  []string{"a1"},
		},
		Operation: api.OperationReplaceMember,
		Reason:    api.ReasonReplacingMember,
		Message:   "its data is lost",
	}

	var got string
	log := funcr.NewJSON(func(line string) { got = line }, funcr.Options{})
	message, fields := describeAction(step.Action)
	withStep(log, step).Info(message, fields...)

	want := `{"logger":"","level":0,"msg":"replaced members","step":"ChangeMembership","operation":"ReplaceMember",` +
		`"member":"db-1","reason":"ReplacingMember","detail":"its data is lost","leader":"db-0",` +
		`"promoted":["db-1"],"promotedIDs":["b1"],"removed":["db-1"],"removedIDs":["a1"]}`
	if got != want {
		t.Errorf("log line:\n got %s\nwant %s", got, want)
	}
}

func TestLogShowsWhenAFailureBeginsAndEnds(t *testing.T) {
	healthy := []metav1.Condition{
		{Type: api.ConditionReady, Status: metav1.ConditionTrue, Reason: "Fine", Message: "done"},
		{Type: api.ConditionDegraded, Status: metav1.ConditionFalse, Reason: "Fine", Message: "all up"},
	}
	degraded := []metav1.Condition{
		{Type: api.ConditionReady, Status: metav1.ConditionFalse},
		{Type: api.ConditionDegraded, Status: metav1.ConditionTrue, Reason: "Down", Message: "db-1"},
	}

	var got []string
	log := funcr.New(func(_, line string) { got = append(got, line) }, funcr.Options{LogInfoLevel: new("")})
	logConditionChanges(log, healthy, degraded)
	logConditionChanges(log, degraded, degraded)
	logConditionChanges(log, degraded, healthy)

	want := []string{
		`"msg"="the cluster is degraded" "conditionReason"="Down" "conditionMessage"="db-1"`,
		`"msg"="the cluster is ready" "conditionReason"="Fine" "conditionMessage"="done"`,
		`"msg"="the cluster is no longer known to be degraded" "conditionReason"="Fine" "conditionMessage"="all up"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("log lines:\n got %q\nwant %q", got, want)
	}
}
