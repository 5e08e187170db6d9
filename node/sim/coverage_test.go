package sim

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// A simulation that never injects a fault passes without testing anything. This file therefore checks that the faults
// really occur. The simulator counts each fault by name in World.Faults, and the table below maps the faults that we
// care about to those counters.

// coveredFault is a fault that long simulator runs must exercise. counters holds prefixes of the names under which
// World.Faults counts it.
type coveredFault struct {
	name     string
	counters []string
}

// coveredFaults lists all faults that the simulator must exercise.
func coveredFaults() []coveredFault {
	// Damage to the log counts only if it had consequences: entries had to be repaired, or the member could not start.
	damage := func(kind string) []string { return []string{kind + ": repairable", kind + ": fatal"} }
	return []coveredFault{
		{"message lost", []string{"message lost"}},
		{"message duplicated", []string{"message duplicated"}},
		{"messages reordered, delayed", []string{"message delayed"}},
		{"link clogged", []string{"message clogged"}},
		{"link throttled", []string{"message throttled"}},
		{"connection broken", []string{"connection broken"}},
		{"partition, full", []string{"partition: halves"}},
		{"partition, one-way", []string{"partition: one-way", "partition: mute", "partition: deaf"}},
		{"partition, bridged", []string{"partition: bridge"}},
		{"partition, ring of majorities", []string{"partition: ring"}},
		{"leader isolated", []string{"partition: isolated leader"}},
		{"peer at a stale address", []string{"rejected at a stale address"}},
		{"peer of another cluster", []string{"rejected: of another cluster"}},
		{"crash", []string{"crash"}},
		{"crash between any two effects", []string{"process ended between two effects"}},
		{"crash of all members", []string{"power lost everywhere"}},
		{"kill", []string{"process killed"}},
		{"stopped process reported late", []string{"late report of a stopped process"}},
		{"running process reported as stopped", []string{"false report of a stopped process"}},
		{"pause", []string{"process paused"}},
		{"pause in a ReadIndex", []string{"paused in a ReadIndex"}},
		{"pause in an fsync", []string{"paused in an fsync"}},
		{"slow member", []string{"member slow"}},
		{"unsynced data lost", []string{"unsynced sector lost"}},
		{"unsynced directory entry lost", []string{"directory entry lost"}},
		{"upgrade", []string{"member upgraded"}},
		{"upgrade rolled back", []string{"member rolled back to the previous release"}},
		{"upgrade finalized", []string{"upgrade finalized"}},
		{"member too old", []string{"previous release refuses"}},
		{"torn write", []string{"power lost in a write"}},
		{"log: bit flip in the tail", damage("bit flip in the tail")},
		{"log: bit flip in the middle", damage("bit flip in the middle")},
		{"log: bit flip in metadata", damage("bit flip in metadata")},
		{"log: zeroed block", damage("block zeroed")},
		{"log: misdirected write", damage("write misdirected")},
		{"log: truncated segment", damage("segment truncated")},
		{"log: missing segment", damage("segment missing")},
		{"log: missing", damage("log missing")},
		{"identity: bit flip", damage("bit flip in the identity")},
		{"store: damage found while running", []string{"store found damaged while running"}},
		{"store: damage found at startup", []string{"damaged store quarantined"}},
		{"state altered without the member's knowledge", []string{"altered state detected"}},
		{"snapshot: damaged chunk", []string{"snapshot rejected: a chunk was corrupted"}},
		{"snapshot: cut off", []string{"snapshot cut off"}},
		{"snapshot: resumed", []string{"snapshot resumed"}},
		{"snapshot: receiver crashes between chunks", []string{"receiver of a snapshot crashes between"}},
		{"snapshot: receiver crashes as it installs", []string{"receiver of a snapshot crashes as it is"}},
		{
			"EIO once on write",
			[]string{"stopped by its disk: EIO once on a write", "start refused: EIO once on a write"},
		},
		{
			"EIO once on fsync",
			[]string{"stopped by its disk: EIO once on an fsync", "start refused: EIO once on an fsync"},
		},
		{"EIO once on read", []string{"start refused: EIO once on a read", "log read failed: EIO once"}},
		{
			"EIO for ever on write",
			[]string{"stopped by its disk: EIO for ever on writes", "start refused: EIO for ever on writes"},
		},
		{
			"EIO for ever on fsync",
			[]string{"stopped by its disk: EIO for ever on fsyncs", "start refused: EIO for ever on fsyncs"},
		},
		{"EIO for ever on read", []string{"start refused: EIO for ever on reads", "log read failed: EIO for ever"}},
		{"store: EIO", []string{"stopped by its disk: store", "start refused: store"}},
		{"full disk", []string{"disk out of space"}},
		{"full disk: no segment", []string{"log found no space and will retry"}},
		{"full disk: the store's flush", []string{"store found no space for a flush"}},
		{"full disk: write rejected", []string{"write rejected: no space"}},
		{"disk hangs for 1 to 30 s", []string{"disk hangs"}},
		{"slow disk", []string{"disk slow"}},
		{"volume rolled back", []string{"volume rolled back: rejected"}},
		{"volume swapped", []string{"swapped volume rejected"}},
		{"empty volume", []string{"empty volume"}},
		{"clock jumps", []string{"clock jumps"}},
		{"clock drifts", []string{"clock drifts"}},
		{"clock frozen", []string{"clock frozen"}},
		{"wrong wall clock: corrected", []string{"time corrected"}},
		{"wrong wall clock: a second in doubt", []string{"second refused"}},
		{"a second converted to a revision", []string{"second converted"}},
		{"member added", []string{"membership change: add"}},
		{"member removed", []string{"membership change: remove"}},
		{"member added before its start", []string{"assigned ID taken"}},
		{"assignee loses its disk", []string{"assignee loses its disk"}},
		{"member moved", []string{"membership change: move"}},
		{"member promoted", []string{"membership change: promote", "learner promoted"}},
		{"member replaced", []string{"lost member replaced"}},
		{
			"joint change interrupted",
			[]string{
				"partition while joint", "leader crashes while joint", "member crashes while joint",
				"transfer while joint",
			},
		},
		{"transfer storm", []string{"leadership transfer in a storm"}},
		{"crash or pause in a transfer", []string{"member crashes or pauses in a transfer"}},
		{"learner further behind than the log", []string{"learner further behind"}},
		{"request repeated", []string{"request repeated"}},
		{"serializable read", []string{"serializable read"}},
		{"linearizable read", []string{"linearizable read"}},
		{"compare and swap", []string{"compare-and-swap"}},
		{"revision watched", []string{"revision watched"}},
		{"watcher compacted", []string{"watcher compacted"}},
		{"transaction work limit", []string{"write rejected: work"}},
		{"response size limit", []string{"write rejected: response"}},
	}
}

// minPerHour is how often each listed fault must occur in one hour.
const minPerHour = 100

// checkCoverage prints how often each listed fault occurred. In a run of an hour or more it fails the test if a fault
// occurred fewer than minPerHour times. Runs on Pebble are exempt, because faults cannot be injected into its store.
func (s *summary) checkCoverage(t *testing.T) {
	elapsed := time.Since(s.began)
	for _, l := range coveredFaults() {
		n := 0
		for name, count := range s.faults {
			for _, counter := range l.counters {
				if strings.HasPrefix(name, counter) {
					n += count
				}
			}
		}

		note := ""
		if n == 0 {
			note = "  NEVER"
		}

		fmt.Fprintf(os.Stderr, "sim: fault  %-40s %9d %9.0f an hour%s\n", l.name, n, float64(n)/elapsed.Hours(), note)
		if elapsed >= time.Hour && n < minPerHour && !*pebble {
			t.Errorf("in %v fault %q occurred %d times, want at least %d", elapsed, l.name, n, minPerHour)
		}
	}
}

// TestEveryRecoveryOccurs checks that the simulator exercises each of the main recovery mechanisms, because a run that
// never needs a mechanism would pass without testing it. The seeds are fixed, so that the result is deterministic.
func TestEveryRecoveryOccurs(t *testing.T) {
	t.Parallel()
	const maxSeeds = 100
	missing := []string{"snapshot installed", "lost entries repaired", "damaged store quarantined", "assigned ID taken"}

	for seed := uint64(1); len(missing) > 0 && !t.Failed(); seed++ {
		if seed > maxSeeds {
			t.Fatalf("%q did not occur in %d seeds", missing, maxSeeds)
		}
		faults := runSeed(t, seed, false, nil).Faults
		missing = slices.DeleteFunc(missing, func(name string) bool { return faults[name] > 0 })
	}
}
