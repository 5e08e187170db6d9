package plan

import (
	"slices"
	"testing"
)

// These are regression tests. Each case repeats a run of TestRandomWorlds (see random_test.go) that once revealed a
// bug, either in the planner or in the simulation. The case states the rule that was broken, and its comment describes
// the bug. All cases have the same checks: the run must violate no safety invariant, and its cluster must reach the
// spec after the faults have ended.
//
// A run draws its faults from a list, so a seed reproduces its run only with exactly the list with which it was found.
// The list has grown over time, and there is one test for each version of it. Add new seeds to the last test, as long
// as its list equals faults().

// regression is a run of a random world that once failed.
type regression struct {
	rule string // the behavior that the bug violated
	seed uint64
}

// checkSeeds repeats each run with the faults in all.
func checkSeeds(t *testing.T, all []fault, runs []regression) {
	t.Helper()
	for _, r := range runs {
		if w, err := runWorld(r.seed, all, newTally(), true); err != nil {
			t.Errorf("seed %d (%s): %v\n%s", r.seed, r.rule, err, w.recentLog())
		}
	}
}

// TestEarlierFailures has the seeds that were found with only the basic faults.
func TestEarlierFailures(t *testing.T) {
	all := basicFaults()
	checkSeeds(t, all, []regression{
		{
			// The simulated API server rejected every eviction once the PodDisruptionBudget was used up, even for a
			// learner that was not ready. Kubernetes allows that eviction.
			rule: "an unready Pod can be evicted while the ready Pods satisfy the budget",
			seed: 167779554,
		},
		{
			// The planner recreates the StatefulSet to change the volume size in its claim template. If only members
			// that were about to be removed had expanded volumes, each new StatefulSet was too small again.
			rule: "the StatefulSet is not recreated forever if only departing members have larger volumes",
			seed: 652799613,
		},
		{
			// The planner chose the volume size for a new StatefulSet from one set of claims, and then checked that
			// size against another set. The two disagreed about claims that had no volume.
			rule: "the StatefulSet is not recreated forever if larger claims have no volumes",
			seed: 114623013,
		},
	})
}

// TestEarlierFailuresOfHealth has the seeds that were found after healthFaults were added.
func TestEarlierFailuresOfHealth(t *testing.T) {
	all := slices.Concat(basicFaults(), healthFaults())
	checkSeeds(t, all, []regression{
		{
			// A learner was promoted although its node had lost power.
			rule: "a learner that has stopped is not promoted",
			seed: 510653996,
		},
		{
			// The leader's claim was deleted during a scale-out, and no voter could take over. One rule lowered the
			// PodDisruptionBudget to evict the leader, and the next rule raised it again, forever.
			rule: "the budget is lowered only when the eviction can follow",
			seed: 73576854,
		},
		{
			// A scale-in waited for a member to become healthy, and thus blocked the rolling update that would have
			// fixed that member.
			rule: "a scale-in lets an unhealthy member be updated first",
			seed: 696855879,
		},
		{
			// The PodDisruptionBudget still had the value for a larger cluster, and blocked the eviction.
			rule: "the budget is lowered for an update that precedes a scale-in",
			seed: 895985710,
		},
		{
			// The status was lost while the members did not respond. The planner assumed that no cluster existed yet,
			// and deleted their outdated Pods.
			rule: "annotated claims prove that a cluster exists",
			seed: 896386195,
		},
		{
			// The status was lost before the operator had annotated the claims with their member IDs. The planner again
			// assumed that no cluster existed yet.
			rule: "a ready Pod proves that a cluster exists",
			seed: 895773046,
		},
	})
}

// TestEarlierFailuresOfUpgrades has the seeds that were found after upgradeFaults were added.
func TestEarlierFailuresOfUpgrades(t *testing.T) {
	all := faultsWithoutRestores() // basicFaults, healthFaults and upgradeFaults
	checkSeeds(t, all, []regression{
		{
			// The simulated user corrected the image in the spec again in every iteration (see revertVersion). The
			// rollout of that image therefore stayed in the queue, and never started.
			rule: "a corrected image is rolled out while new members cannot join",
			seed: 166413732,
		},
		{
			// This is the same bug in the simulated user, in a cluster that had been scaled to zero.
			rule: "a corrected image is rolled out after a hibernation",
			seed: 166582537,
		},
		{
			// The status kept the decision to finalize an upgrade after it had taken effect. For one reconcile, the
			// planner then overlooked the next upgrade, and reported that nothing was left to do.
			rule: "a finalized upgrade does not hide the next upgrade",
			seed: 166812199,
		},
	})
}

// TestEarlierFailuresOfRestores has the seeds that were found after restoreFaults were added.
func TestEarlierFailuresOfRestores(t *testing.T) {
	all := slices.Concat(faultsWithoutRestores(), restoreFaults())
	checkSeeds(t, all, []regression{
		{
			// The RaftCluster was deleted during an in-place restore, and was then applied again. A member switched to
			// the restored data, although the restore had never finished.
			rule: "a member uses restored data only after the operator has abandoned the old cluster",
			seed: 37353717,
		},
		{
			// After the same events, the restored cluster was opened while members of the old cluster still existed.
			rule: "an unfinished restore is not opened to clients next to the old cluster",
			seed: 37383698,
		},
		{
			// The planner deleted the restored member's Pod, although the API server would reject the new Pod.
			rule: "the restored member is not restarted while new Pods are rejected",
			seed: 37437685,
		},
	})
}

// TestEarlierFailuresWithRecoveries has the seeds that were found after incidentFaults and recoveryFaults were added.
func TestEarlierFailuresWithRecoveries(t *testing.T) {
	all := slices.Concat(faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults())
	checkSeeds(t, all, []regression{
		{
			// A claim was deleted after a restore, and the planner tried to evict its Pod. No Pod is ready until the
			// cluster is opened, so the PodDisruptionBudget rejected the eviction forever.
			rule: "no Pod is evicted before a restored cluster is opened to clients",
			seed: 647482073,
		},
		{
			// A node lost power after the planner had decided to remove a member. Unlike a real leader, the simulated
			// leader accepted the removal.
			rule: "the simulated leader rejects a removal that would lose the quorum",
			seed: 647582336,
		},
	})
}

// TestEarlierFailuresWithAttributesClasses has the seeds that were found after attributeFaults were added.
func TestEarlierFailuresWithAttributesClasses(t *testing.T) {
	earlier := slices.Concat(faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults())
	all := slices.Concat(earlier, attributeFaults())
	checkSeeds(t, all, []regression{
		{
			// The restore kept waiting for a claim that had been created with an unusable class, although the user had
			// corrected the class in the spec.
			rule: "an in-place restore continues after the VolumeAttributesClass is corrected",
			seed: 579839951,
		},
	})
}
