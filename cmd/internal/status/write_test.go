package status

import (
	"strings"
	"testing"
)

func TestFindingOfTwoTopicsIsPrintedOnce(t *testing.T) {
	c := &Cluster{}
	c.Add(TopicStandby, Warning, runbookNotFollowing, "not following")
	c.Add(TopicDisks, Warning, "", "another problem")
	c.Add("spec", Warning, runbookNotFollowing, "not following")

	var out strings.Builder
	c.Write(&out)
	for _, finding := range []string{"not following", "another problem"} {
		if n := strings.Count(out.String(), finding); n != 1 {
			t.Errorf("%q is printed %d times, want once:\n%s", finding, n, &out)
		}
	}
}
