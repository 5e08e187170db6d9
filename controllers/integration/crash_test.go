//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/controllers"

	api "raftsman.dev/api/v1beta1"
)

// The operator must be able to crash at any point, because its successor knows only what is stored in Kubernetes and in
// the members. These tests stop operators around their write requests, which a crashPlan identifies by labels such as
// "patch statefulsets" (API server) or "POST /v1/change" (a member's admin API).

// crashes records the crash points that the tests have covered so far.
type crashes struct {
	mu sync.Mutex
	at map[crash]bool
}

// crash is a crash point: just before a request, or just after it, with the response lost.
type crash struct {
	request      string
	afterRequest bool
}

// next implements crashPlan.choose. The first time that it sees a kind of request, it crashes the operator just before
// the request. The second time, it crashes the operator just after the request.
func (d *crashes) next(request string) (crashes, afterRequest bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, afterRequest := range []bool{false, true} {
		if at := (crash{request, afterRequest}); !d.at[at] {
			d.at[at] = true
			return true, afterRequest
		}
	}
	return false, false
}

// runCrashingOperators runs operators one after the other until done returns true. Each operator crashes after a few
// write requests, or at the request that choose selects. what describes the goal, for the failure message.
func (c *cluster) runCrashingOperators(
	t *testing.T,
	rng *rand.Rand,
	choose func(request string) (crash, afterRequest bool),
	what string,
	done func() bool,
) {
	t.Helper()
	over := time.After(waitLimit)
	for !done() {
		f := &crashPlan{remaining: 1 + rng.IntN(8), afterRequest: rng.IntN(2) == 0, choose: choose}
		op, err := c.suite.startOperator(c.namespace, f, c.logs)
		if err != nil {
			t.Fatal(err)
		}

		// Wait until this operator has crashed, or the goal is reached.
		tick := time.NewTicker(pollInterval)
		for alive := true; alive; {
			select {
			case <-op.done:
				alive = false
			case <-over:
				tick.Stop()
				_ = op.crash()
				t.Fatalf("%s: not reached after %s", what, waitLimit)
			case <-tick.C:
				alive = !done()
			}
		}

		tick.Stop()
		crashedAt := f.lastRequest
		if err := op.crash(); err != nil {
			t.Fatal(err)
		}
		if crashedAt != "" {
			c.logs.add(fmt.Sprintf("==== the operator crashed, afterRequest=%v, at %s", f.afterRequest, crashedAt))
		}
	}
}

// This test runs the life cycle of a cluster with operators that crash between any two steps. Bootstrap, scaling,
// replacement, rolling update and volume expansion all complete, and no step that must happen once happens twice.
func TestOperatorCrashes(t *testing.T) {
	d := &crashes{at: map[crash]bool{}}

	// Run three life cycles in parallel, which share the record of crash points. This subtest returns when all have
	// finished.
	t.Run("lives", func(t *testing.T) {
		for n := range 3 {
			t.Run(fmt.Sprint(n), func(t *testing.T) {
				c := newCluster(t, "replicas: 3")
				c.testCrashes(t, d, uint64(n))
			})
		}
	})
	// Operators must have crashed both before and after every kind of request.
	for _, request := range []string{
		"update raftclusters/status", "patch statefulsets", "patch services", "patch serviceaccounts",
		"patch poddisruptionbudgets",
		"patch persistentvolumeclaims", "delete persistentvolumeclaims", "create pods/eviction", "delete statefulsets",
		"create secrets",
		"POST /v1/form", "POST /v1/change", "POST /v1/access", "POST /v1/open", "POST /v1/transfer",
	} {
		for _, afterRequest := range []bool{false, true} {
			if !d.at[crash{request, afterRequest}] {
				t.Errorf("seed=%d: no operator crashed at %q with afterRequest=%t", shared.seed, request, afterRequest)
			}
		}
	}
}

// testCrashes runs one life cycle. n varies the random seed.
func (c *cluster) testCrashes(t *testing.T, d *crashes, n uint64) {
	rng := rand.New(rand.NewPCG(c.suite.seed, n))
	readyWith := func(voters int) func() bool {
		return func() bool {
			r := c.get(t)
			ready := condition(r, api.ConditionReady)
			return ready.Status == metav1.ConditionTrue && ready.ObservedGeneration == r.Generation &&
				len(c.voters()) == voters
		}
	}

	c.runCrashingOperators(t, rng, d.next, "bootstrap", readyWith(3))
	id := c.get(t).Status.ClusterID
	c.checkSettledMembers(t, 3)

	// scaleTo also checks that the voters change in a single joint configuration.
	scaleTo := func(size int) {
		c.scale(t, size)
		before := len(c.membershipChanges())
		c.runCrashingOperators(t, rng, d.next, fmt.Sprintf("%d voters", size), readyWith(size))
		c.checkSettledMembers(t, size)

		// In the recorded changes, + adds a learner, ^ promotes a member and - removes a member. Keep the changes that
		// promote or remove, and add no learner.
		joint := slices.DeleteFunc(c.membershipChanges()[before:], func(s string) bool {
			return !strings.ContainsAny(s, "^-") || strings.Contains(s, "+")
		})
		if len(joint) != 1 {
			t.Errorf("scaling to %d made the joint changes %q, want exactly one", size, joint)
		}
	}

	// Scale out and in. The scale-in removes the leader, so that it needs a leadership transfer.
	scaleTo(5)
	c.suite.sim.withGroup(c.namespace, func(g *group, members map[string]*process) {
		g.leader = members["demo-3"].member.disk.member
	})
	scaleTo(3)

	// Replace a member that has lost its disk.
	first := c.suite.sim.memberIDs(c.namespace)["demo-0"]
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-0"); err != nil {
		t.Fatal(err)
	}

	c.runCrashingOperators(t, rng, d.next, "pod 0 replaced", func() bool {
		return readyWith(3)() && c.suite.sim.memberIDs(c.namespace)["demo-0"] != first
	})

	// Roll out a new Pod template.
	c.setSpec(t, "{replicas: 3, podTemplate: {metadata: {annotations: {note: rolled}}}}")

	c.runCrashingOperators(t, rng, d.next, "rolled", readyWith(3))
	c.checkSettledMembers(t, 3)

	// Expand the volumes, which must not restart any Pod.
	before := c.podUIDs(t)
	c.setSpec(t, "{replicas: 3, podTemplate: {metadata: {annotations: {note: rolled}}}, storage: {size: 2Gi}}")

	c.runCrashingOperators(t, rng, d.next, "larger volumes", func() bool {
		return readyWith(3)() && c.templateVolumeSize(t) == "2Gi"
	})
	c.checkExpansion(t, 3, "2Gi", before)
	c.checkSettledMembers(t, 3)
	c.checkOnlyCluster(t, id)

	c.checkStatusHistory(t)
}

// An operator is suspended just before it persists the bootstrap member, or sends the bootstrap request. Another
// operator takes over, and the cluster is bootstrapped and loses its first disk. When the old operator resumes, it must
// not bootstrap a second cluster.
func TestSuspendedOperatorDoesNotBootstrap(t *testing.T) {
	for _, at := range []string{"update raftclusters/status", "POST /v1/form"} {
		t.Run(strings.NewReplacer("/", "-", " ", "-").Replace(strings.ToLower(at)),
			func(t *testing.T) { testSuspendedOperator(t, at) })
	}
}

// testSuspendedOperator suspends the first operator just before the request with the label at.
func testSuspendedOperator(t *testing.T, at string) {
	c := newCluster(t, "")
	suspended := make(chan struct{})
	resume := make(chan struct{})
	var wasSuspended atomic.Bool
	old := &crashPlan{remaining: noCrash}

	old.block = func(label string) {
		// The bootstrap member is persisted by the first status write after all Pods have reported empty volumes.
		r := c.get(t)
		waiting := condition(r, api.ConditionReady).Reason == api.ReasonWaitingForFirstMember
		if label != at || (!waiting && r.Status.ClusterID == "") {
			return
		}
		if wasSuspended.CompareAndSwap(false, true) {
			close(suspended)
			<-resume
		}
	}

	first, err := c.suite.startOperator(c.namespace, old, c.logs)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := first.crash(); err != nil {
			t.Error(err)
		}
	})

	c.setSpec(t, "replicas: 3")

	select {
	case <-suspended:
	case <-time.After(waitLimit):
		t.Fatalf("the first operator never reached %s", at)
	}

	// A second operator bootstraps the cluster, and replaces demo-0 after the loss of its disk.
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	before := c.suite.sim.memberIDs(c.namespace)["demo-0"]
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-0"); err != nil {
		t.Fatal(err)
	}

	c.waitReplaced(t, "demo-0", before)

	// The first operator now sends its outdated request, which must have no effect.
	close(resume)
	c.checkNotWrittenFor(t, 3*time.Second, c.waitQuiet(t).ResourceVersion)
	c.checkOnlyCluster(t, id)

	c.checkSettledMembers(t, 3)
}

// TestOneOperatorWorksAtATime runs two operators with leader election: the second does nothing until the first has
// stopped.
func TestOneOperatorWorksAtATime(t *testing.T) {
	c := newCluster(t, "")
	elect := func(o *controllers.Options) { o.LeaderElect, o.LeaseName = true, "election-test" }
	first := c.runOperator(t, elect)
	c.setSpec(t, "replicas: 3")

	c.waitReady(t)
	idle := &logTail{}
	second, err := c.suite.startOperator(c.namespace, &crashPlan{remaining: noCrash}, idle, elect)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := second.crash(); err != nil {
			t.Error(err)
		}
	})

	// The first operator performs a scale-out. An operator logs each step that it performs, with the key "step".
	c.scale(t, 5)
	c.waitReady(t)
	if strings.Contains(idle.tail(1000), `"step"=`) {
		t.Errorf("the second operator performed a step, want it idle while the first is the leader:\n%s", idle.tail(20))
	}

	// The second operator takes over, and performs a scale-in.
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}

	c.scale(t, 3)
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}
