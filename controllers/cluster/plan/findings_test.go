package plan

import "testing"

func TestAddFindingKeepsActionAndFirstRefusal(t *testing.T) {
	stalled := Step{Action: Wait{}, Stalled: "First", Refusal: "first"}
	acting := Step{Action: SetMinAvailable{2}}

	for name, test := range map[string]struct {
		step    Step
		finding finding
		want    Step
	}{
		"an action is not prevented": {acting, finding{pending: true}, acting},
		"a step that is done waits":  {Step{Action: None{}}, finding{pending: true}, Step{Action: Wait{}}},
		"the first refusal stays":    {stalled, finding{stalled: "Second", refusal: "second"}, stalled},
		"the cause comes first":      {Step{Message: "b"}, finding{cause: "a", detail: "c"}, Step{Message: "a; b; c"}},
	} {
		got := test.step
		got.add(test.finding)
		if got != test.want {
			t.Errorf("%s: got %#v, want %#v", name, got, test.want)
		}
	}
}
