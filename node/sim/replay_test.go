package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime/debug"
	"testing"
)

var pebble = flag.Bool("sim.pebble", false, "use Pebble for the stores; a seed then does not always replay exactly")

// TestMain makes garbage collection less frequent. Simulations are small and short-lived, and with the default setting
// garbage collection takes a third of the time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

// runResult is the outcome of one run: its trace, the trace's checksum, its Result and its error.
type runResult struct {
	sum    string
	lines  []string
	report Result
	err    string
}

// recordRun runs a seed with the same fault plan as runSeed, and records its trace.
func recordRun(seed uint64) runResult {
	h := sha256.New()
	var t runResult
	r, err := Run(seed, RandomFaultPlan(rand.New(rand.NewPCG(seed, 0xfade))), func(line string) {
		fmt.Fprintln(h, line)
		t.lines = append(t.lines, line)
	})
	t.sum = hex.EncodeToString(h.Sum(nil))
	t.report = r
	t.err = fmt.Sprint(err)
	return t
}

// TestReplay checks that the simulator is deterministic: two runs of the same seed must have the same trace, faults and
// client history.
func TestReplay(t *testing.T) {
	t.Parallel()
	powerLosses := 0
	for seed := uint64(1); seed <= 12; seed++ {
		first, second := recordRun(seed), recordRun(seed)
		if first.sum != second.sum {
			t.Fatalf("seed %d: the traces differ: %s", seed, firstDifference(first.lines, second.lines))
		}
		if !maps.Equal(first.report.Faults, second.report.Faults) {
			t.Fatalf("seed %d: faults of the second run = %v, want those of the first run: %v",
				seed, second.report.Faults, first.report.Faults)
		}
		if !reflect.DeepEqual(first.report, second.report) {
			t.Fatalf("seed %d: the client histories or statistics of the two runs differ", seed)
		}
		if first.err != second.err {
			t.Fatalf("seed %d: error of the second run = %s, want %s", seed, second.err, first.err)
		}
		powerLosses += first.report.Faults["crash"]
	}
	// Power losses involve the most randomness, so the comparison means little unless the seeds include many.
	if powerLosses < 50 {
		t.Fatalf("only %d power losses, want at least 50", powerLosses)
	}
}

// firstDifference describes the first difference between two traces.
func firstDifference(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("line %d is\n%s\nthen\n%s", i+1, a[i], b[i])
		}
	}
	return fmt.Sprintf("%d lines, then %d", len(a), len(b))
}

// TestSimOnPebble runs a few seeds with Pebble as the storage engine, as in production.
func TestSimOnPebble(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= 6; seed++ {
		runSeed(t, seed, true, nil)
	}
}
