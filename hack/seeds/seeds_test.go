package seeds

import (
	"slices"
	"testing"
)

func TestLengths(t *testing.T) {
	t.Setenv("RAFTSMAN_SEED", "")

	t.Setenv(EnvAll, "")
	if Count(300) != 30 || Count(1) != 1 || Step(7) != 77 || !slices.Equal(Of(t, 12), []uint64{1, 2}) {
		t.Errorf("by default: %d of 300, %d of 1, step %d, seeds %v", Count(300), Count(1), Step(7), Of(t, 12))
	}

	t.Setenv(EnvAll, "1")
	if Count(300) != 300 || Step(7) != 7 || !slices.Equal(Of(t, 3), []uint64{1, 2, 3}) {
		t.Errorf("in full length: %d of 300, step %d, seeds %v", Count(300), Step(7), Of(t, 3))
	}

	t.Setenv("RAFTSMAN_SEED", "77")
	if got := Of(t, 3); !slices.Equal(got, []uint64{77}) {
		t.Errorf("with RAFTSMAN_SEED=77: seeds %v", got)
	}
}
