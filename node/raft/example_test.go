package raft_test

import (
	"fmt"
	"math/rand/v2"

	"raftsman.dev/node/raft"
)

// In this example, three cores elect a leader and replicate a value. The example stands in for their network, disks and
// stores: it delivers every message immediately and pretends that every batch is durable. In production, package
// replica does this work.
func Example() {
	// All three begin with the same committed entry, which makes them voters.
	var membership raft.Membership
	for id := raft.MemberID(1); id <= 3; id++ {
		membership.Members = append(membership.Members, raft.Member{ID: id, Suffrage: raft.SuffrageVoter})
	}
	first := raft.Entry{Index: 1, Term: 1, Kind: raft.EntryMembership, Payload: membership.AppendTo(nil)}
	first.Seal()

	cores := map[raft.MemberID]*raft.Core{}
	for _, m := range membership.Members {
		config := raft.Config{ID: m.ID, Incarnation: 1, Rand: rand.New(rand.NewPCG(1, uint64(m.ID)))}
		disk := raft.Restored{Hard: raft.HardState{Term: 1, Commit: 1}, Entries: []raft.Entry{first}}
		core, err := raft.New(config, disk)
		if err != nil {
			panic(err)
		}
		cores[m.ID] = core
	}

	// Time passes only for member 1, so its election timer fires first.
	for cores[1].Status().Role != raft.RoleLeader {
		cores[1].Tick()
		run(cores, 1)
	}
	fmt.Println("member 1 leads term", cores[1].Status().Term)

	// Any member accepts a command. A follower forwards it to the leader.
	cores[2].Propose([]raft.Proposal{{Ref: 1, Payload: []byte("x=1")}})
	run(cores, 2)

	// 3@2 means index 3 in term 2. Entry 2 is the no-op that the leader appended at the start of its term.

	// Unordered output:
	// member 1 leads term 2
	// member 1 applies "x=1" at 3@2
	// member 2 applies "x=1" at 3@2
	// member 3 applies "x=1" at 3@2
}

// run carries out the pending work of member id, and all work that results from it, until every core is idle.
func run(cores map[raft.MemberID]*raft.Core, id raft.MemberID) {
	core := cores[id]
	out := core.Take()

	for _, e := range out.Commit {
		if e.Kind == raft.EntryCommand {
			fmt.Printf("member %d applies %q at %v\n", id, e.Payload, e.Position())
		}
		core.Applied(e.Index, nil, false) // no state checksums, and no snapshot was installed
	}

	// A real member writes the batch and syncs its log here. Only then may it send votes and acks.
	if !out.Persist.Empty() {
		core.Persisted(out.Persist.Seq)
		run(cores, id)
	}

	for _, m := range append(out.Messages, out.MessagesAfterPersist...) {
		if err := cores[m.To].Step(m); err != nil {
			panic(err)
		}
		run(cores, m.To)
	}
}
