package plan

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/seeds"
)

// TestRandomWorlds runs the planner against thousands of simulated clusters, called worlds (see world_test.go). Each
// run has two phases. In the first phase random faults are injected, and every step is checked for safety. In the
// second phase all faults are healed, and the cluster must reach the state that its spec describes. A world is
// determined entirely by its seed.

var (
	worlds = flag.Int("plan.worlds", seeds.Count(10_000), "how many random worlds to run")
	seed   = flag.Uint64("plan.seed", 0, "seed of the first random world, the others follow; 0 picks a random seed")
)

// maxIterations is the maximum number of iterations that a world without faults may take to reach its desired state.
const maxIterations = 400

// runUntilDone runs the world without new faults until the planner has nothing left to do. Where the status asks the
// user to intervene, it does what the user would do.
func (w *world) runUntilDone() error {
	for range maxIterations {
		w.tick()
		s := w.reconcile()
		if s.Done() && s.Stalled == "" && (s.Reason == api.ReasonQuorumHealthy || s.Reason == api.ReasonHibernated) {
			return nil
		}
		if len(w.violations) > 0 {
			break
		}
		w.restoreLostData()
		if s.Waiting() && s.Operation == api.OperationScaleIn {
			w.slowRevision = "" // a scale-in precedes the rollout, and correctly waits for healthy members
		}
		if s.Refusal != "" || (w.serving != nil && w.minor < w.serving.minor) {
			w.revertVersion()
		}
		if s.Stalled != "" && strings.Contains(s.Message, "set replicas to 3") {
			w.want.Replicas = 3
			w.resourceVersion++
		}
	}
	return fmt.Errorf("the planner is not done after %d iterations; violations: %v", maxIterations, w.violations)
}

// requireDone runs the world without new faults, and fails the test unless it reaches its desired state.
func (w *world) requireDone(t *testing.T) {
	t.Helper()
	w.verbose = true
	err := w.runUntilDone()
	if err == nil {
		err = w.checkDone()
	}
	if err != nil {
		t.Fatalf("the cluster does not reach its spec: %v\n%s", err, w.recentLog())
	}
}

func (w *world) recentLog() string {
	return strings.Join(w.log[max(0, len(w.log)-80):], "\n")
}

// checkDone returns an error if the world differs from its spec.
func (w *world) checkDone() error {
	g := w.group(w.persisted.ClusterID)
	size := int(w.want.Replicas)
	if size == 0 {
		if n := count(w.pods); n > 0 {
			return fmt.Errorf("hibernated with %d Pods", n)
		}
		return nil
	}

	voters := g.membership.Voters()
	switch {
	case w.want.FinalizeUpgrade == clusterVersionOf(w.minor) && g.minor != w.minor:
		return fmt.Errorf("the upgrade to %s was not finalized", w.want.FinalizeUpgrade)
	case w.persisted.Rollout != nil || w.persisted.Image != w.want.Image:
		return fmt.Errorf("the status has the image %s and the rollout %v", w.persisted.Image, w.persisted.Rollout)
	case len(voters) != size || len(g.membership.Members) != len(voters):
		return fmt.Errorf("%d voters of %d members, want %d", len(voters), len(g.membership.Members), size)
	case count(w.pods) != size:
		return fmt.Errorf("%d Pods, want %d", count(w.pods), size)
	case count(w.claims) != size && !w.want.KeepVolumes:
		return fmt.Errorf("%d claims, want %d", count(w.claims), size)
	case slices.Contains(voters, w.want.ReplaceMember) && len(voters) > 2:
		return fmt.Errorf("%s was not replaced", w.want.ReplaceMember)
	case w.statefulSet.Storage.Cmp(w.want.Storage) < 0:
		return fmt.Errorf("template volume size = %s, want at least %s", &w.statefulSet.Storage, &w.want.Storage)
	case w.templateClass != w.want.Class:
		return fmt.Errorf("template StorageClass = %q, want %q", w.templateClass, w.want.Class)
	case w.templateAttributes != w.want.AttributesClass:
		return fmt.Errorf("template VolumeAttributesClass = %q, want %q", w.templateAttributes, w.want.AttributesClass)
	case *w.minAvailable != requiredAvailable(g.membership):
		return fmt.Errorf("minAvailable = %d, want %d", *w.minAvailable, requiredAvailable(g.membership))
	case w.persisted.Operation != nil:
		return fmt.Errorf("operation = %s, want none", w.persisted.Operation.Type)
	case w.serving != g:
		return fmt.Errorf("cluster %s is in the status, but does not serve clients", g.id)
	case !w.persisted.Initialized:
		return fmt.Errorf("cluster %s is not initialized", g.id)
	}

	for n, p := range w.pods[:size] {
		if p.revision != w.revision {
			return fmt.Errorf("pod %d has revision %s, want %s", n, p.revision, w.revision)
		}
		if _, member := g.membership.Find(w.claims[n].member); !member {
			return fmt.Errorf("pod %d is not a member", n)
		}

		// The operator does not wait for an expansion to a size that the user has since removed from the spec.
		c := w.claims[n]
		awaited := c.size.Cmp(larger(w.want.Storage, w.want.MaxStorage)) <= 0
		if c.capacity.Cmp(w.want.Storage) < 0 || (awaited && c.capacity.Cmp(c.size) < 0) {
			return fmt.Errorf("volume %d has capacity %s, but requests %s and the spec has %s",
				n, &c.capacity, &c.size, &w.want.Storage)
		}
		if class := w.claims[n].class; w.want.Class != "" && class != w.want.Class {
			return fmt.Errorf("volume %d has StorageClass %q, want %q", n, class, w.want.Class)
		}
		if class := c.attributes.Current; w.want.AttributesClass != "" && class != w.want.AttributesClass {
			return fmt.Errorf("volume %d has VolumeAttributesClass %q, want %q", n, class, w.want.AttributesClass)
		}
		if w.claims[n].wrongMetadata {
			return fmt.Errorf("claim %d has the wrong owner references or labels", n)
		}

		if w.claims[n].annotated != w.claims[n].member {
			return fmt.Errorf("claim %d is annotated with member %q, want %q", n, c.annotated, c.member)
		}
	}

	return nil
}

// runWorld runs both phases for the world with the given seed. It picks faults from all, and adds its statistics to
// into.
func runWorld(seed uint64, all []fault, into *tally, verbose bool) (*world, error) {
	w := newRandomWorld(seed, into, verbose)
	return w, w.runWithFaults(all, func() {})
}

// newRandomWorld returns a world with a random spec. In two of three cases the cluster is already running.
func newRandomWorld(seed uint64, into *tally, verbose bool) *world {
	rng := rand.New(rand.NewPCG(seed, 7))
	sizes := []int32{1, 3, 3, 5, 5, 7, 11}
	w := newWorld(rng, Spec{Name: "db", Replicas: sizes[rng.IntN(len(sizes))], KeepVolumes: rng.IntN(4) == 0})
	if rng.IntN(2) == 0 {
		w.want.ReplaceAfterNodeLoss = 3 * time.Second
		w.want.MaxStorage = resource.MustParse("4Gi")
	}

	w.delays = true
	w.verbose = verbose
	w.tally = into
	into.worlds++
	if rng.IntN(3) > 0 {
		w.startCluster()
	}
	return w
}

// runWithFaults runs the world with random faults, then heals it and checks that it reaches its desired state. During
// the first phase, it calls afterTick whenever the members have reacted to the last fault.
func (w *world) runWithFaults(all []fault, afterTick func()) error {
	rng := w.rng
	iterations, faultInterval := 15+rng.IntN(30), 3+rng.IntN(8)
	for range iterations {
		w.tick()
		afterTick()
		if rng.IntN(faultInterval) == 0 {
			w.injectFault(all)
		}
		if rng.IntN(12) == 0 {
			w.resumeOldOperator()
		}
		w.reconcileOrCrash(rng.IntN(10) == 0)
		if len(w.violations) > 0 {
			return fmt.Errorf("invariants violated: %v", w.violations)
		}
	}

	w.heal()
	if err := w.runUntilDone(); err != nil {
		return err
	}
	return w.checkDone()
}

// maxFailures is the number of failed worlds after which a run stops. It is above one, so that a single long run can
// find several rare bugs.
const maxFailures = 10

// progressWorlds is the number of worlds between two progress log lines, which takes about a minute on two cores.
const progressWorlds = 20_000

// runWorlds runs n worlds with consecutive seeds on all CPUs. It returns their statistics and the seeds that failed.
func runWorlds(t *testing.T, first uint64, n int) (sum *tally, failed []uint64) {
	sum = newTally()
	var mu sync.Mutex
	var next atomic.Uint64
	var working sync.WaitGroup
	var stop atomic.Bool

	for range runtime.GOMAXPROCS(0) {
		working.Go(func() {
			own, all := newTally(), faults()
			for !stop.Load() {
				i := next.Add(1) - 1
				if i >= uint64(n) {
					break
				}
				if i > 0 && i%progressWorlds == 0 {
					t.Logf("seed=%d: %d of %d worlds", first, i, n)
				}

				var err error
				seeds.Try(t, fmt.Sprint("make fuzz-planner N=1 SEED=", first+i), func() bool {
					_, err = runWorld(first+i, all, own, false)
					return err == nil
				})
				if err != nil {
					t.Logf("seed=%d fails: %v", first+i, err)
					mu.Lock()
					failed = append(failed, first+i)
					stop.Store(len(failed) >= maxFailures)
					mu.Unlock()
				}
			}

			mu.Lock()
			defer mu.Unlock()

			sum.add(own)
		})
	}

	working.Wait()
	slices.Sort(failed)
	return sum, failed
}

func TestRandomWorlds(t *testing.T) {
	first := *seed
	if first == 0 {
		first = uint64(time.Now().UnixNano()) % 1_000_000_000
	}

	// The worlds have little live memory but produce a lot of garbage, so collect less often.
	defer debug.SetGCPercent(debug.SetGCPercent(800))

	began := time.Now()
	sum, failed := runWorlds(t, first, *worlds)
	if len(failed) > 0 {
		t.Logf("failed seeds: %v", failed)
		w, err := runWorld(failed[0], faults(), newTally(), true)
		t.Fatalf("seed=%d: %v\n%s\n(again with -plan.seed %d -plan.worlds 1)", failed[0], err, w.recentLog(), failed[0])
	}

	t.Logf("seed=%d: %d worlds, %d iterations in %.0f s",
		first, sum.worlds, sum.iterations, time.Since(began).Seconds())

	// Check that the run has covered every fault, step and event. The rarest events occur in 3 of 1,000 worlds, so a
	// shorter run would sometimes miss one by chance.
	if *worlds < 10_000 {
		return
	}

	for _, f := range slices.Concat(faults(), faultsOfRestore(), memberFailures(), eventsDuringRecovery()) {
		if sum.faults[f.name] == 0 {
			t.Errorf("no world had the fault: %s", f.name)
		}
	}

	for _, a := range []Action{
		None{}, Wait{}, ApplyObjects{}, ScaleStatefulSet{}, SetMinAvailable{}, PatchStatus{}, BootstrapCluster{},
		ChangeMembership{}, TransferLeadership{},
		OpenToClients{}, AnnotateClaim{}, SetClaimOwner{}, EvictPod{}, DeletePod{}, DeleteClaim{}, ExpandClaim{},
		RecreateStatefulSet{}, DeleteEmptyClaim{}, FinalizeUpgrade{}, RunJob{}, DeleteJob{}, CreateClaim{},
		ModifyClaim{},
	} {
		if k := (Step{Action: a}).Kind(); sum.kinds[k] == 0 {
			t.Errorf("no world needed the step %s; there were %v", k, slices.Sorted(maps.Keys(sum.kinds)))
		}
	}

	for _, e := range []string{
		api.EventMemberAdded, api.EventMemberPromoted, api.EventMemberRemoved, api.EventMemberReplaced,
		api.EventLeadershipTransferred, api.EventPodRolled, api.EventVolumeExpanded,
		api.EventRestored, "restore Canceled", "restore on a new volume", "restore Refused",
		api.EventRecovered, "recovery canceled", "recovery with an accepted loss",
	} {
		if sum.events[e] == 0 {
			t.Errorf("no world recorded the event %s", e)
		}
	}
}

func TestElevenMembersShrinkByOrdinalNotByListPosition(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(11, 1)), Spec{Name: "db", Replicas: 11})
	w.requireDone(t)
	stay := map[string]bool{}
	for _, c := range w.claims[:9] {
		stay[c.member] = true
	}

	w.want.Replicas = 9
	w.requireDone(t)
	for _, id := range w.currentGroup().membership.Voters() {
		if !stay[id] {
			t.Errorf("member %s is still a voter, want only the members with the nine lowest ordinals", id)
		}
	}
}

// checkSeeds runs the worlds with the given seeds, which are keyed by a description. A seed reproduces its world only
// with the same list of faults with which it was found.
func checkSeeds(t *testing.T, all []fault, named map[string]uint64) {
	t.Helper()
	for name, seed := range named {
		if w, err := runWorld(seed, all, newTally(), true); err != nil {
			t.Errorf("world %q fails: %v\n%s", name, err, w.recentLog())
		}
	}
}

// TestEarlierFailures repeats the worlds that once revealed a bug.
func TestEarlierFailures(t *testing.T) {
	checkSeeds(t, basicFaults(), map[string]uint64{
		"a learner is evicted while the budget is used up":      167779554,
		"the StatefulSet is recreated too small, over and over": 652799613,
		"the same with larger claims that have no volumes":      114623013,
	})
}

// TestEarlierFailuresOfHealth is like TestEarlierFailures, for worlds that also need healthFaults.
func TestEarlierFailuresOfHealth(t *testing.T) {
	checkSeeds(t, append(basicFaults(), healthFaults()...), map[string]uint64{
		"a learner is promoted after its node has lost power": 510653996,
		"the budget is lowered and raised, over and over":     73576854,
		"a scale-in waits for a member that needs the update": 696855879,
		"the budget of a larger cluster refuses that update":  895985710,
		"the status is lost while members do not answer":      896386195,
		"the same before their claims are annotated":          895773046,
	})
}

// TestEarlierFailuresOfUpgrades is like TestEarlierFailures, for worlds that also need upgradeFaults.
func TestEarlierFailuresOfUpgrades(t *testing.T) {
	checkSeeds(t, faultsWithoutRestores(), map[string]uint64{
		"new members cannot join, and the corrected image is queued": 166413732,
		"the same after a hibernation":                               166582537,
		"a finalization ends while the next one is requested":        166812199,
	})
}

// TestEarlierFailuresOfRestores is like TestEarlierFailures, for worlds that also need restoreFaults.
func TestEarlierFailuresOfRestores(t *testing.T) {
	checkSeeds(t, append(faultsWithoutRestores(), restoreFaults()...), map[string]uint64{
		"an unfinished restore starts after the RaftCluster was applied again": 37353717,
		"the same beside old members":                                          37383698,
		"the restored member is restarted, and its new Pod is refused":         37437685,
	})
}

// TestEarlierFailuresWithRecoveries is like TestEarlierFailures, for worlds that also need recoveryFaults.
func TestEarlierFailuresWithRecoveries(t *testing.T) {
	checkSeeds(t, slices.Concat(faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults()),
		map[string]uint64{
			"a claim is deleted while the restored cluster is closed": 647482073,
			"a node loses power between the plan and a removal":       647582336,
		})
}

// TestEarlierFailuresWithAttributesClasses is like TestEarlierFailures, for worlds that also need attributeFaults.
func TestEarlierFailuresWithAttributesClasses(t *testing.T) {
	earlier := slices.Concat(faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults())
	checkSeeds(t, append(earlier, attributeFaults()...), map[string]uint64{
		"a restore in place waits for a claim whose class was corrected": 579839951,
	})
}

func TestStalledAfterDeadline(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	w.template("bad", true)
	w.want.Replicas = 5
	for range int(DefaultDeadline/time.Second) + 60 {
		w.tick()
		w.reconcile()
	}

	if s := w.reconcile(); s.Stalled != api.ReasonDeadlineExceeded {
		t.Fatalf("after the deadline: step = %s, want it stalled with DeadlineExceeded", s)
	}

	w.template("good", false)
	w.requireDone(t)
}
