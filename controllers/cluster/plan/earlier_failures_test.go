package plan

import (
	"slices"
	"testing"
)

// These are regression tests. Each one repeats runs of TestRandomWorlds (see random_test.go) that once revealed a bug
// in the planner or in the simulated world. The numbers are the seeds of those runs, and each description says what
// went wrong before the fix. PDB stands for PodDisruptionBudget. A test fails if a run violates a safety invariant, or
// if its cluster does not reach the spec after the faults have ended.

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

// TestEarlierFailuresOfUpgrades is like TestEarlierFailures, for worlds that need faultsWithoutRestores, which consists
// of basicFaults, healthFaults and upgradeFaults.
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
