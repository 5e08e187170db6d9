package plan

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/hack/seeds"
)

// TestRandomWorlds runs the planner against thousands of simulated clusters, called worlds (see world_test.go). A world
// is determined entirely by its seed, and runs in iterations of one simulated second and one reconcile.
//
// Each run has two phases. In the first phase random faults are injected, and the world checks every step for safety,
// for example that it does not lose the quorum. In the second phase all faults end, and the cluster must reach the
// state that its spec describes. A failure prints the world's last steps and the flags that repeat it.

var (
	worlds = flag.Int("plan.worlds", seeds.Count(10_000), "how many random worlds to run")
	seed   = flag.Uint64("plan.seed", 0, "seed of the first random world, the others follow; 0 picks a random seed")
)

// runWorld runs both phases for the world with the given seed. It picks faults from all, and adds its statistics to
// into.
func runWorld(seed uint64, all []fault, into *tally, verbose bool) (*world, error) {
	w := newRandomWorld(seed, into, verbose)
	return w, w.runWithFaults(all, func() {})
}

// runStandbyWorld is like runWorld, but spec.standby keeps changing. It is separate because any additional random draw
// would change the worlds that TestEarlierFailures repeats.
func runStandbyWorld(seed uint64, all []fault, into *tally, verbose bool) (*world, error) {
	w := newRandomWorld(seed, into, verbose)
	w.want.Standby = w.oneIn(2)
	return w, w.runWithFaults(all, func() {
		if w.oneIn(12) {
			w.want.Standby = !w.want.Standby
			w.resourceVersion++
			w.logf("spec.standby = %t", w.want.Standby)
		}
	})
}

// runAnyWorld runs the seed's world, and for every fifth seed also its world with a standby.
func runAnyWorld(seed uint64, all []fault, into *tally, verbose bool) (*world, error) {
	w, err := runWorld(seed, all, into, verbose)
	if err != nil || seed%5 != 0 {
		return w, err
	}
	return runStandbyWorld(seed, all, into, verbose)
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

	// The seed decides this without a random draw, which would change all worlds that TestEarlierFailures repeats.
	if seed%4 == 3 {
		w.want.MinReady = 3 * time.Second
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

	// Vary both the length of the run and the average number of iterations between two faults.
	iterations, faultInterval := 15+rng.IntN(30), 3+rng.IntN(8)
	for range iterations {
		w.tick()
		afterTick()
		if rng.IntN(faultInterval) == 0 {
			w.injectFault(all)
		}

		// Sometimes an operator that was suspended acts on an old observation, and sometimes the operator crashes
		// between its status write and its step.
		if rng.IntN(12) == 0 {
			w.resumeOldOperator()
		}
		w.reconcileOrCrash(rng.IntN(10) == 0)
		if len(w.violations) > 0 {
			return fmt.Errorf("invariants violated: %v", w.violations)
		}
	}

	w.endFaults()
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
					_, err = runAnyWorld(first+i, all, own, false)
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

		// Run the first failed world again, this time with a log.
		w, err := runAnyWorld(failed[0], faults(), newTally(), true)
		t.Fatalf("seed=%d: %v\n%s\n(again with -plan.seed %d -plan.worlds 1)", failed[0], err, w.recentLog(), failed[0])
	}

	t.Logf("seed=%d: %d worlds, %d iterations in %.0f s",
		first, sum.worlds, sum.iterations, time.Since(began).Seconds())

	// The rarest events occur in 3 of 1,000 worlds, so a shorter run would sometimes miss one by chance.
	if *worlds >= 10_000 {
		checkCoverage(t, sum)
	}
}

// checkCoverage checks that every fault, every kind of step and every important event has occurred in some world. A
// failure means that the simulation no longer exercises that part of the planner.
func checkCoverage(t *testing.T, sum *tally) {
	for _, f := range slices.Concat(faults(), faultsDuringRestore(), memberFailures(), eventsDuringRecovery()) {
		if sum.faults[f.name] == 0 {
			t.Errorf("no world had the fault: %s", f.name)
		}
	}

	for _, a := range []model.Action{
		model.None{}, model.Wait{}, model.ApplyObjects{}, model.ScaleStatefulSet{}, model.SetMinAvailable{},
		model.PatchStatus{}, model.BootstrapCluster{}, model.ChangeMembership{}, model.TransferLeadership{},
		model.OpenToClients{}, model.AnnotateClaim{}, model.SetClaimOwner{}, model.EvictPod{}, model.DeletePod{},
		model.DeleteClaim{}, model.ExpandClaim{}, model.RecreateStatefulSet{}, model.DeleteEmptyClaim{},
		model.FinalizeUpgrade{}, model.RunJob{}, model.DeleteJob{}, model.CreateClaim{}, model.ModifyClaim{},
		model.CreateUpgradeBackup{}, model.SetRole{},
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
