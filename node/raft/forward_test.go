package raft

import (
	"reflect"
	"testing"
)

// TestLargeForwardsAreSplit checks that a follower splits proposals into Forward messages of at most maxForwardBytes,
// and sends an oversized proposal alone.
func TestLargeForwardsAreSplit(t *testing.T) {
	h := harnessInRole(t, RoleFollower)
	var ps []Proposal
	for i, size := range []int{maxForwardBytes - 1, 1, 1, maxForwardBytes + 1, 1, 1} {
		ps = append(ps, Proposal{Ref: uint64(i + 1), Payload: make([]byte, size)})
	}

	h.Core.Propose(ps)
	var got [][]uint64
	for _, m := range h.Take().Messages {
		if f, ok := m.Body.(Forward); ok {
			var refs []uint64
			for _, p := range f.Proposals {
				refs = append(refs, p.Ref)
			}
			got = append(got, refs)
		}
	}

	if want := [][]uint64{{1, 2}, {3}, {4}, {5, 6}}; !reflect.DeepEqual(got, want) {
		t.Errorf("proposal refs by Forward message = %v, want %v", got, want)
	}
}
