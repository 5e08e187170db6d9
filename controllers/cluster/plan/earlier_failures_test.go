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
		"the simulated API server refuses to evict an unready learner while the PDB is used up":       167779554,
		"the StatefulSet is recreated too small forever, as only leaving members have grown volumes":  652799613,
		"the StatefulSet is recreated forever, as larger claims without volumes count inconsistently": 114623013,
	})
}

// TestEarlierFailuresOfHealth is like TestEarlierFailures, for worlds that also need healthFaults.
func TestEarlierFailuresOfHealth(t *testing.T) {
	checkSeeds(t, append(basicFaults(), healthFaults()...), map[string]uint64{
		"a learner is promoted although its node has lost power":                               510653996,
		"the PDB is lowered before the leader can be evicted, and raised again, forever":       73576854,
		"a scale-in waits for an unhealthy member, and blocks the update that would heal it":   696855879,
		"the PDB of a larger cluster is not lowered, and blocks the update before a scale-in":  895985710,
		"the status is lost, and Pods of silent members are deleted as if no cluster existed":  896386195,
		"the status is lost before the claims are annotated, and the cluster is taken for new": 895773046,
	})
}

// TestEarlierFailuresOfUpgrades is like TestEarlierFailures, for worlds that need faultsWithoutRestores, which consists
// of basicFaults, healthFaults and upgradeFaults.
func TestEarlierFailuresOfUpgrades(t *testing.T) {
	checkSeeds(t, faultsWithoutRestores(), map[string]uint64{
		"new members cannot join, and the simulated user's repeated image fix keeps the rollout queued": 166413732,
		"after a hibernation, the simulated user's repeated image fix keeps the rollout queued":         166582537,
		"a completed finalization is not forgotten, and hides the next upgrade":                         166812199,
	})
}

// TestEarlierFailuresOfRestores is like TestEarlierFailures, for worlds that also need restoreFaults.
func TestEarlierFailuresOfRestores(t *testing.T) {
	checkSeeds(t, append(faultsWithoutRestores(), restoreFaults()...), map[string]uint64{
		"a member switches to an unfinished restore after the RaftCluster was deleted and reapplied": 37353717,
		"a reapplied RaftCluster opens an unfinished restore beside members of the old cluster":      37383698,
		"the restored member is restarted although its new Pod will be refused":                      37437685,
	})
}

// TestEarlierFailuresWithRecoveries is like TestEarlierFailures, for worlds that also need recoveryFaults.
func TestEarlierFailuresWithRecoveries(t *testing.T) {
	checkSeeds(t, slices.Concat(faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults()),
		map[string]uint64{
			"a deleted claim's Pod is evicted before the restored cluster opens, which the PDB never allows": 647482073,
			"the simulated leader accepts a removal that loses the quorum after a node has lost power":       647582336,
		})
}

// TestEarlierFailuresWithAttributesClasses is like TestEarlierFailures, for worlds that also need attributeFaults.
func TestEarlierFailuresWithAttributesClasses(t *testing.T) {
	earlier := slices.Concat(faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults())
	checkSeeds(t, append(earlier, attributeFaults()...), map[string]uint64{
		"a restore in place waits for a claim whose VolumeAttributesClass was corrected": 579839951,
	})
}
