package clusterstatus

import (
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The status warns if the failure of one node or one zone would cause quorum loss. Learners do not count.
func TestConcentrationOfVotersIsReported(t *testing.T) {
	tests := []struct {
		places string // NODE/ZONE of each voter
		zones  int
		want   string
	}{
		{"a/x b/y c/z", 3, ""},
		{"a/x a/x c/z", 3, api.ReasonMajorityOnOneNode},
		{"a/x b/x c/z", 2, api.ReasonMajorityInOneZone},
		{"a/x b/x c/x", 3, api.ReasonMajorityInOneZone},
		// There is no warning if no other zone exists, or if the voters' zones are unknown.
		{"a/x b/x c/x", 1, ""},
		{"a/ b/ c/z", 2, ""},
		{"a/x a/x b/y b/y c/z", 3, ""},
		// Two of four voters are not a majority, but no quorum is possible without them.
		{"a/x a/x b/y c/z", 3, api.ReasonMajorityOnOneNode},
		// One or two voters tolerate no failure, wherever they run.
		{"a/x", 3, ""},
		{"a/x a/x", 3, ""},
	}

	for _, test := range tests {
		// Every case also has a learner on node a, which would tip the balance if it were counted.
		learner := model.Pod{Node: "a", Zone: "x", Report: &admin.Status{MemberID: "learner"}}
		seen := model.Observation{Zones: test.zones, Pods: []model.Pod{learner}}

		var voters []string
		for i, place := range strings.Fields(test.places) {
			node, zone, _ := strings.Cut(place, "/")
			voters = append(voters, fmt.Sprint(i))
			report := &admin.Status{MemberID: voters[i]}
			seen.Pods = append(seen.Pods, model.Pod{Name: voters[i], Node: node, Zone: zone, Report: report})
		}

		if got, message := describeConcentration(seen, voters); got != test.want {
			t.Errorf("%s in %d zones: reason = %q (%s), want %q", test.places, test.zones, got, message, test.want)
		}
	}
}
