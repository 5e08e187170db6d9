package membership

import (
	"reflect"
	"testing"

	"raftsman.dev/node/raft"
)

// Learner 3 is replacing voter 2. If it were renamed before its promotion, the promotion would not find member 2, which
// would remain a voter with the same address.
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
