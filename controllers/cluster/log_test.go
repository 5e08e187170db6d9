package cluster

import (
	"testing"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

func TestLogNamesBothMembersOfAReplacement(t *testing.T) {
	membership := &admin.Membership{Members: []admin.Member{{ID: "a1", Name: "db-1"}, {ID: "b1", Name: "db-1"}}}
	step := plan.Step{
		Action: plan.ChangeMembership{
			Leader:  plan.Pod{Name: "db-0", Report: &admin.Status{Membership: membership}},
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
