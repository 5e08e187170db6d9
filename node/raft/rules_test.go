package raft_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/rules"
)

// For a longer run: go test ./node/raft -run TestChaos -v -chaos.from=1000 -chaos.for=10m
var (
	chaosFrom  = flag.Uint64("chaos.from", 0, "first seed of TestChaos")
	chaosSeeds = flag.Uint64("chaos.seeds", uint64(seeds.Count(1000)), "number of seeds of TestChaos")
	chaosFor   = flag.Duration("chaos.for", 0, "run seeds of TestChaos for this long; replaces -chaos.seeds")
)

func init() {
	raft.NewRules = func(first raft.Membership, fail func(error)) raft.Rules { return rules.New(first, fail) }
}

// TestChaos runs seeded clusters with message loss, duplication, reordering, partitions, crashes that lose unsynced
// data, damaged disks, membership changes, transfers, reads and compactions. It checks every step against package
// rules. Then it removes all faults and checks that the cluster converges.
//
// With -v it prints how often each rule, and each departure from the thesis (see divergence.md), was exercised.
func TestChaos(t *testing.T) {
	began := time.Now()
	shouldContinue := func(done uint64) bool {
		if *chaosFor > 0 {
			return time.Since(began) < *chaosFor
		}
		return done < *chaosSeeds
	}

	reached := map[string]int{}
	var done uint64
	for ; shouldContinue(done); done++ {
		seed := *chaosFrom + done
		func() {
			passed := false
			defer func() { // also after a panic
				if !passed {
					fmt.Printf("replay: go test ./node/raft -run TestChaos -chaos.from %d -chaos.seeds 1\n", seed)
				}
			}()

			for name, n := range raft.Chaos(t, seed) {
				reached[name] += n
			}
			passed = true
		}()
	}

	t.Logf("%d seeds have reached:", done)
	for _, name := range slices.Sorted(maps.Keys(reached)) {
		t.Logf("%10d  %s", reached[name], name)
	}
	if done >= enoughSeeds {
		requireAllReached(t, reached)
	}
}

// enoughSeeds is the number of seeds that must suffice to exercise every rule and departure.
const enoughSeeds = 100

// requireAllReached checks that the random runs exercised every rule and departure, because a rule that never applies
// checks nothing. It reads the rule names from the source of package rules.
func requireAllReached(t *testing.T, reached map[string]int) {
	source, err := os.ReadFile("rules/rules.go")
	if err != nil {
		t.Fatal(err)
	}

	wanted := []string{"lost entry restored", "lost store restored"}
	for _, rule := range regexp.MustCompile(`c\.require\(m, "(.+?)",`).FindAllSubmatch(source, -1) {
		wanted = append(wanted, string(rule[1]))
	}
	for row := 1; row <= rules.Departures; row++ {
		wanted = append(wanted, rules.Departure(row))
	}

	for _, name := range wanted {
		if reached[name] == 0 {
			t.Errorf("no seed exercised %q, want at least one", name)
		}
	}
}
