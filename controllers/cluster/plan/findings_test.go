package plan

import (
	"testing"

	"raftsman.dev/controllers/cluster/model"
)

func TestAddFindingKeepsActionAndFirstRefusal(t *testing.T) {
	stalled := Step{Action: model.Wait{}, Stalled: "First", Refusal: "first"}
	acting := Step{Action: model.SetMinAvailable{MinAvailable: 2}}

	for name, test := range map[string]struct {
		step    Step
		finding finding
		want    Step
	}{
		"an action is not prevented": {acting, finding{pending: true}, acting},
		"a step that is done waits":  {Step{Action: model.None{}}, finding{pending: true}, Step{Action: model.Wait{}}},
		"the first refusal stays":    {stalled, finding{stalled: "Second", refusal: "second"}, stalled},
		"the cause comes first":      {Step{Message: "b"}, finding{cause: "a", detail: "c"}, Step{Message: "a; b; c"}},
	} {
		got := test.step
		addFinding(&got, test.finding)
		if got != test.want {
			t.Errorf("%s: got %#v, want %#v", name, got, test.want)
		}
	}
}
