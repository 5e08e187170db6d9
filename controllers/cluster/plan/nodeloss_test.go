package plan

import (
	"strings"
	"testing"
)

// TestPlacementProblem loses the first member. A place is written as its zone and a digit for the node, such as a1.
func TestPlacementProblem(t *testing.T) {
	for _, c := range []struct {
		name, members, candidates string
		zones                     int
		problem                   string
	}{
		{"a spare node", "a1 a2 a3", "a2 a3 a4", 1, ""},
		{"no node", "a1 a2 a3", "", 1, "no node is ready"},
		{"only the nodes of the others", "a1 a2 a3", "a2 a3", 1, "majority"},
		{"five members survive two on a node", "a1 a2 a3 a4 a5", "a2", 1, ""},
		{"but not three", "a1 a2 a2 a3 a3", "a2 a3", 1, "majority"},
		{"a spare node in the same zone", "a1 b1 c1", "b2 a2", 3, ""},
		{"the zone is lost", "a1 b1 c1", "b2 c2", 3, "majority"},
		{"two zones always have a majority in one", "a1 a2 b1", "b2", 2, ""},
		{"the others share a zone anyway", "a1 b1 b2", "b3", 3, ""},
		{"the lost member has shared a zone", "a1 a2 b1", "a3", 3, ""},
	} {
		want := Spec{Name: "db"}
		seen := Observation{Zones: c.zones}
		for _, place := range strings.Fields(c.members) {
			seen.Pods = append(seen.Pods, Pod{Name: want.Pod(want.Replicas), Node: place, Zone: place[:1]})
			want.Replicas++
		}

		lost := seen.Pods[0]
		for _, place := range strings.Fields(c.candidates) {
			lost.Candidates = append(lost.Candidates, Node{Name: place, Zone: place[:1]})
		}

		got := placementProblem(want, seen, lost)
		if (got == "") != (c.problem == "") || !strings.Contains(got, c.problem) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.problem)
		}
	}
}
