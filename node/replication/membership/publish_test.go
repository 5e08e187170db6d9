package membership

import (
	"reflect"
	"testing"

	"raftsman.dev/node/raft"
)

// renamed returns the updates for members that report a new name. Here members 1 and 3 do, but only member 1 is
// renamed. Learner 3 is replacing the lost voter 2, and its promotion finds and removes member 2 by their common name.
// If learner 3 were renamed first, member 2 would remain a voter with the same address.
func TestRenameWaitsForAReplacement(t *testing.T) {
	members := raft.Membership{Members: []raft.Member{
		{ID: 1, Name: "a", PeerAddress: "a:1", Suffrage: raft.SuffrageVoter},
		{ID: 2, Name: "b", PeerAddress: "b:1", Suffrage: raft.SuffrageVoter},
		{ID: 3, Name: "b", PeerAddress: "b:1", Suffrage: raft.SuffrageLearner},
	}}

	got := renamed(members, map[raft.MemberID]string{1: "x", 3: "y"})
	want := []raft.AddressUpdate{{ID: 1, Name: "x"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the updates are %+v, want %+v", got, want)
	}
}
