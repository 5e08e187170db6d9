package sim

import (
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
)

// forEachBusyCluster runs a scenario with many seeds, on simulated clusters of three and five members. Clients read and
// write throughout, and only the scenario injects faults. The test fails if the scenario calls World.fail, or if the
// client history is not linearizable.
func forEachBusyCluster(t *testing.T, seeds uint64, scenario func(w *World, leader *host, followers []*host)) {
	t.Helper()
	for _, members := range []int{3, 5} {
		for seed := uint64(1); seed <= seeds; seed++ {
			w := newWorld(seed, FaultPlan{Members: members, KeepEntries: 10_000, TailBytes: 1 << 20}, nil)
			if err := w.bootstrap(); err != nil {
				t.Fatal(err)
			}

			clients := []*client{w.addClient(0), w.addClient(1), w.addClient(2)}
			w.runUntil(w.now+w.between(4*tick, 6*tick), nil)
			leader := w.leader()
			scenario(w, leader, w.selectHosts(func(h *host) bool { return h != leader }))

			if w.failed == nil {
				w.failed = checkLinearizable(w.report(clients))
			}
			w.close()
			if w.failed != nil {
				t.Fatalf("%d members: %v", members, w.failed)
			}
		}
	}
}

// TestSimFailover checks that when the leader's process exits, pending writes and reads on its followers complete
// within half an election timeout. In some runs, followers lack the last entries and therefore cannot win the election.
func TestSimFailover(t *testing.T) {
	t.Parallel()
	const limit = 5 * tick // the election timeout is 10 ticks
	var times []int64

	forEachBusyCluster(t, 200, func(w *World, leader *host, followers []*host) {
		// Make some followers miss the last write.
		for _, h := range followers {
			w.net.link(link{leader.id, h.id}).cut = w.rng.IntN(3) == 0
		}
		writeAt(leader)
		w.runUntil(w.now+w.between(0, millisecond), nil)
		w.net.healPartitions()

		// Kill the leader, and send a write and a read to each follower.
		began := w.now
		leader.kill()
		var writes []<-chan replica.Outcome
		var reads []<-chan error
		for _, h := range followers {
			writes = append(writes, writeAt(h))
			reads = append(reads, h.barrier())
		}

		answered := func() bool { return haveAnswers(writes) && haveAnswers(reads) }
		if !w.runUntil(began+limit, answered) {
			w.fail("requests still wait %d ms after the leader was killed%s", limit/millisecond, w.describeHosts())
			return
		}
		times = append(times, w.now-began)

		for i, h := range followers {
			h.failOnError("write during the failover", (<-writes[i]).Err)
			h.failOnError("read during the failover", <-reads[i])
		}
		// Let the clients continue under the new leader, so that the history covers the failover.
		w.runUntil(w.now+2*tick, nil)
	})

	slices.Sort(times)
	t.Logf("failover: median %d us, longest %d us", times[len(times)/2], times[len(times)-1])
}

// writeAt proposes a write at a member.
func writeAt(h *host) <-chan replica.Outcome {
	p, err := h.propose(command.Command{Txn: command.Txn{Success: put(fmt.Sprint("failover-", h.name), "v")}})
	if err != nil {
		panic(err)
	}
	return p.Done()
}

// haveAnswers reports whether every channel holds a result.
func haveAnswers[T any](requests []<-chan T) bool {
	return !slices.ContainsFunc(requests, func(answer <-chan T) bool { return len(answer) == 0 })
}

// TestSimFalseReports repeatedly tells a minority of the members that the leader's process has exited, although it has
// not. The leader and the term must not change, whether the minority's links to the leader work or are cut in one or
// both directions.
func TestSimFalseReports(t *testing.T) {
	t.Parallel()
	forEachBusyCluster(t, 10, func(w *World, leader *host, followers []*host) {
		term := leader.replica.BasicStatus().Term
		minority := followers[:len(followers)/2]

		for range 100 {
			h := pick(w, minority)
			if w.rng.IntN(5) == 0 {
				w.net.link(link{leader.id, h.id}).cut = w.rng.IntN(3) == 0
				w.net.link(link{h.id, leader.id}).cut = w.rng.IntN(3) == 0
			}
			h.reportLeaderStopped()
			w.runUntil(w.now+w.between(0, 2*tick), nil)
		}

		// Once the links work again, every member must follow the original leader.
		w.net.healPartitions()
		w.runUntil(w.now+2*tick, nil)
		for _, h := range w.hosts {
			s := h.replica.BasicStatus()
			if s.Term != term || s.Leader != leader.id || s.Role == raft.RolePreCandidate {
				w.fail("want member %d to still lead term %d after the false reports; got%s",
					leader.id, term, w.describeHosts())
			}
		}
	})
}
