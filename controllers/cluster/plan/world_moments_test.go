package plan

import (
	"cmp"
	"encoding/json"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	exported "raftsman.dev/hack/worlds"
)

// This file checks nothing itself. It exports test data, called moments, for tests in other packages. A moment
// describes a simulated cluster (see world_test.go) at one instant: the members' reports, the status that the operator
// would write, and the true state of the cluster. The other tests compare what they tell the user with that true state.

var printMoments = flag.Bool("plan.print", false, "print moments of the random worlds, for hack/worlds")

// TestPrintMoments prints random moments as JSON. They are the input for TestStatementsAreTrue in cmd/internal/page.
func TestPrintMoments(t *testing.T) {
	if !*printMoments {
		t.Skip("only hack/worlds runs it")
	}

	out := json.NewEncoder(os.Stdout)
	for i := range uint64(*worlds) {
		w := newRandomWorld(*seed+i, newTally(), false)

		// Use a separate generator, so that the world runs exactly as in TestRandomWorlds with the same faults.
		rng := rand.New(rand.NewPCG(*seed+i, 8))

		_ = w.runWithFaults(faultsWithoutRestores(), func() { // TestRandomWorlds checks the result
			if rng.IntN(4) > 0 { // consecutive moments differ little, so print only one in four
				return
			}
			if err := out.Encode(w.moment(*seed+i, rng)); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// moment returns the current moment of the world. Its status is computed for an operator that reaches all members, a
// random subset, or none.
func (w *world) moment(seed uint64, rng *rand.Rand) exported.Moment {
	m := exported.Moment{
		Seed:         seed,
		Iteration:    w.tally.iterations,
		Deleting:     w.want.Deleting,
		HasPasswords: seed%2 == 0, // the worlds do not simulate users, so give passwords to every other world
	}
	w.addTruth(&m)

	// m.Pods must have the report of every running member, including those that the operator cannot reach.
	s := w.observeAllMembers()
	for _, p := range s.seen.Pods {
		if p.Report != nil {
			completeReport(p.Report, p.Name, m.HasPasswords)
		}
		m.Pods = append(m.Pods, exported.Pod{Name: p.Name, Ready: p.Ready, NodeLost: p.NodeNotReady, Report: p.Report})
	}

	// m.Status is computed from fewer reports: the operator misses each with a probability of 0, 1/3, 2/3 or 1.
	missedThirds := rng.IntN(4)
	for i := range s.seen.Pods {
		if rng.IntN(3) < missedThirds {
			s.seen.Pods[i].Report = nil
		}
	}

	// All worlds accept clients without TLS. Describe copies this field to the status, but observe leaves it empty.
	s.seen.TLS.Status.Clients = api.TLSAllow
	m.Status.ClusterID = w.persisted.ClusterID
	Describe(&m.Status, 0, s.want, s.seen, s.plan(w.now), w.now)
	return m
}

// observeAllMembers returns the observation of an operator that can reach every Pod. It observes a copy of the world,
// so that the world's own operator still cannot reach the unreachable Pods.
func (w *world) observeAllMembers() *snapshot {
	reachable := *w
	clear(reachable.unreachable[:])

	// Make observe allocate a new snapshot. It would otherwise overwrite one on which the world's operator may act.
	clear(reachable.snapshots[:])
	return reachable.observe()
}

// completeReport adds the fields that a real member reports and the other tests rely on, but that the simulation omits.
func completeReport(r *admin.Status, name string, hasPasswords bool) {
	r.Name = name
	r.Disk = cmp.Or(r.Disk, &admin.Disk{}) // the simulation reports a disk only after a fault has filled it

	// Passwords enable authentication. The digest matches the simulated spec, which has no users, so that the status
	// shows no pending access change.
	r.Access = &admin.AccessStatus{Enabled: hasPasswords, UsersDigest: admin.UsersDigest(nil)}
}

// addTruth adds the true state of the cluster to m, without using the planner's functions.
func (w *world) addTruth(m *exported.Moment) {
	g := w.currentGroup()
	if g == nil {
		return
	}

	up := w.healthyMembers(g)
	// writing are the members that can store new entries. healthy are those among them that are not slow either.
	var writing, healthy ids
	for n, p := range w.pods {
		if p == nil || !up.has(w.claims[n].member) {
			continue
		}

		c := w.claims[n]
		leads := c.member == g.leader
		if leads {
			m.Leader = w.names[n]
		}
		m.Serves = m.Serves || w.serves(n)

		hasLog := c.caughtUp || leads
		if hasLog && w.impairmentOf(n) != frozen {
			writing = append(writing, c.member)
		}
		if hasLog && w.impairmentOf(n) == unimpaired {
			healthy = append(healthy, c.member)
		}
	}

	m.Writes = m.Serves && hasQuorum(g.membership, writing)

	// Whether a slow member counts toward the failure tolerance is debatable, so give a lower and an upper bound.
	m.SurvivesAtLeast = survivedFailures(g.membership, healthy)
	m.SurvivesAtMost = survivedFailures(g.membership, writing)

	for _, e := range g.membership.Members {
		if (votesInNew(e) || votesInOld(e)) && !up.has(e.ID) {
			m.Down = append(m.Down, e.Name)
		}
		if votesInNew(e) && !healthy.has(e.ID) {
			m.Unhealthy = append(m.Unhealthy, e.Name)
		}
	}
}

// survivedFailures returns how many more voters can fail before the quorum is lost, given that the members in up are
// running. It lets the voters of each configuration fail one by one.
func survivedFailures(m *Membership, up ids) int {
	survived := func(isVoter func(admin.Member) bool) (n int) {
		left := slices.Clone(up)
		for _, e := range m.Members {
			if !isVoter(e) || !left.has(e.ID) {
				continue
			}

			left = slices.DeleteFunc(left, func(id string) bool { return id == e.ID })
			if hasQuorum(m, left) {
				n++
			}
		}
		return n
	}
	return min(survived(votesInNew), survived(votesInOld))
}
