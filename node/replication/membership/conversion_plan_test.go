package membership

import (
	"strings"
	"testing"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// To convert a stopped etcd cluster, each member surveys the etcd files of all members, and computes a plan from the
// answers. The plan picks the member with the newest database, the "founder", whose database is imported. etcd's logs
// are not imported. If converting could lose data, there is an "obstacle" instead of a plan.

// stoppedEtcd returns the answers of a stopped etcd cluster whose databases and logs all end at index 7. The members
// use "a", "b" and so on as both their names and their addresses.
func stoppedEtcd(size int) survey {
	var peers []EtcdPeer
	for i := range size {
		name := string(rune('a' + i))
		peers = append(peers, EtcdPeer{ID: uint64(i + 1), Name: name, Address: name})
	}

	seen := survey{answers: map[string]answer{}}
	for _, x := range peers {
		a := answer{Identity: transport.Identity{Member: raft.MemberID(100 + x.ID), Name: x.Name}}
		a.Etcd = &EtcdState{
			Member:      x.ID,
			Cluster:     1,
			Applied:     7,
			Revision:    5,
			LastRequest: 7,
			Last:        7,
			Members:     append([]EtcdPeer(nil), peers...),
		}
		seen.answers[x.Address] = a
	}
	return seen
}

// planOfA returns the plan that member a computes, or the text of its obstacle. 101 is the Raftsman ID that stoppedEtcd
// gives to a.
func planOfA(seen survey) (conversionPlan, string) {
	plan, blocked := planConversion(raft.Member{ID: 101, PeerAddress: "own"}, seen.answers["a"].Etcd, seen)
	if blocked != nil {
		return plan, blocked.String()
	}
	return plan, ""
}

// The conversion is rejected if at least half of the logs have a request beyond the newest database, because that
// request may be committed. Each case gives, for every member, the applied index of its database and the last request
// in its log.
func TestConversionKeepsEveryRequestThatMayBeCommitted(t *testing.T) {
	for _, test := range []struct {
		applied, logged []uint64
		founder         string // "" if the conversion must be rejected
	}{
		{[]uint64{7}, []uint64{7}, "a"},
		{[]uint64{7}, []uint64{8}, ""},
		{[]uint64{6, 7, 6}, []uint64{7, 7, 9}, "b"},
		{[]uint64{6, 7, 6}, []uint64{7, 8, 9}, ""},
		{[]uint64{6, 7, 9}, []uint64{9, 9, 9}, "c"},
		{[]uint64{7, 6, 6, 6}, []uint64{7, 7, 7, 8}, "a"},
		{[]uint64{7, 6, 6, 6}, []uint64{7, 7, 8, 8}, ""},
		{[]uint64{7, 6, 6, 6, 6}, []uint64{7, 7, 7, 8, 8}, "a"},
		{[]uint64{7, 6, 6, 6, 6}, []uint64{7, 7, 8, 8, 8}, ""},
	} {
		seen := stoppedEtcd(len(test.applied))
		for i, a := range seen.all() {
			a.Etcd.Applied = test.applied[i]
			a.Etcd.LastRequest = test.logged[i]
			a.Etcd.Last = test.logged[i]
		}

		plan, obstacle := planOfA(seen)
		if plan.founder.Name != test.founder {
			t.Errorf("databases %v, logs %v: founder = %q (obstacle %q), want %q",
				test.applied, test.logged, plan.founder.Name, obstacle, test.founder)
		}
		if want := test.founder == ""; strings.Contains(obstacle, lacksWrites) != want {
			t.Errorf("databases %v, logs %v: obstacle = %q, want it to report missing writes = %t",
				test.applied, test.logged, obstacle, want)
		}
	}
}

// Each case maps part of the expected obstacle text to a change that breaks an otherwise convertible cluster.
func TestConversionObstacles(t *testing.T) {
	change := func(seen survey, address string, f func(*answer)) {
		a := seen.answers[address]
		f(&a)
		seen.answers[address] = a
	}

	for want, cause := range map[string]func(survey){
		"waitingFor: [c at c]": func(seen survey) { delete(seen.answers, "c") },
		"member b at b has another member list": func(seen survey) { // b was recovered with --force-new-cluster
			b := seen.answers["b"].Etcd
			b.Members = b.Members[1:2]
		},
		"member c is ahead of the logs of the majority": func(seen survey) {
			// a and b were restored from a snapshot, and etcd has run on them since. c still has the old history.
			seen.answers["c"].Etcd.Applied = 5000
			seen.answers["c"].Etcd.Last = 5000
		},
		"the members b and a have different data": func(seen survey) { // the snapshots differ only in their users
			for i, a := range seen.all() {
				a.Etcd.NeverRan = true
				a.Etcd.Checksum = uint32(i)
			}
		},
		"member c at c has no data": func(seen survey) { change(seen, "c", func(a *answer) { a.Etcd = nil }) },
		"already belongs to the Raftsman cluster": func(seen survey) {
			change(seen, "c", func(a *answer) { *a = answer{Identity: transport.Identity{Member: 9, Cluster: 9}} })
		},
		"member b at b has the files of another": func(seen survey) { seen.answers["b"].Etcd.Cluster = 2 },
		"member c at c has the files of another": func(seen survey) { seen.answers["c"].Etcd.Member = 2 },
		"has a copy of the files": func(seen survey) {
			change(seen, "a", func(a *answer) { a.Member = 9 })
		},
		"not in etcd's member list": func(seen survey) { seen.answers["a"].Etcd.Member = 9 },
		"have different data":       func(seen survey) { seen.answers["c"].Etcd.Revision-- },
		"was restored from a snapshot": func(seen survey) { // c was not restored
			seen.answers["a"].Etcd.NeverRan = true
			seen.answers["b"].Etcd.NeverRan = true
			seen.answers["c"].Etcd.Applied = 5000
		},
	} {
		seen := stoppedEtcd(3)
		cause(seen)
		if _, got := planOfA(seen); !strings.Contains(got, want) {
			t.Errorf("got the obstacle %q, want one with %q", got, want)
		}
	}
}

// The new cluster's ID is a hash of the answers. It must change whenever an earlier import may have become outdated.
// Each case changes the answer of member c, which is not the founder. The first case lowers c's applied index, because
// raising it would make c the founder.
func TestConvertedClusterIDFollowsEtcdsFiles(t *testing.T) {
	before, _ := planOfA(stoppedEtcd(3))
	if again, _ := planOfA(stoppedEtcd(3)); again.cluster != before.cluster {
		t.Errorf("the same answers gave the cluster IDs %v and %v, want one", before.cluster, again.cluster)
	}

	for name, change := range map[string]func(*answer){
		"etcd has applied an entry":  func(a *answer) { a.Etcd.Applied-- },
		"etcd has logged a request":  func(a *answer) { a.Etcd.LastRequest++ },
		"a member has lost its copy": func(a *answer) { a.Member++ },
	} {
		seen := stoppedEtcd(3)
		c := seen.answers["c"]
		change(&c)
		seen.answers["c"] = c

		if after, obstacle := planOfA(seen); after.cluster == before.cluster || obstacle != "" {
			t.Errorf("%s: got the cluster ID %v and the obstacle %q, want a new ID", name, after.cluster, obstacle)
		}
	}
}
