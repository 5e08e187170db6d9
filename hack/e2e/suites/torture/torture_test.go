//go:build linux

package torture

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// flags are the command-line flags for the extent of the test.
type flags struct {
	cycles *int
	seed   *uint64
	all    *bool
	soak   *time.Duration
}

var asked = flags{
	cycles: flag.Int("torture.cycles", 10, "how often all members are killed or lose power, or a leader is stopped"),
	seed:   flag.Uint64("torture.seed", 0, "seed for the times and places of faults; 0 means random"),
	soak:   flag.Duration("torture.soak", 30*time.Second, "duration of the load with greedy clients"),
	all:    flag.Bool("torture.all", false, "run every scenario in its full form, not only the short ones"),
}

// The environment variables for the binary under test and for the directory of the inner process.
const (
	envBinary = "RAFTSMAN_TORTURE"
	envInner  = "RAFTSMAN_TORTURE_ROOM"
)

// scenarios are named after what they check. Continuous integration runs the short ones.
var scenarios = []struct {
	name  string
	run   func(*testing.T)
	short bool
}{
	{"all killed: no acknowledged write is lost and the history is linearizable", allKilled, true},
	{"fsync hangs: another member leads within 3 s and no read is stale", fsyncHangs, true},
	{
		"stopped on slow disks: the leader exits only after another is elected, and writes continue within a second",
		handsOverSlowly,
		true,
	},
	{"fsync fails: the process exits and reports file and error, the others continue", fsyncFails, true},
	{"log damaged: repaired from peers, on one member and on two at once", logDamaged, true},
	{"store damaged: rebuilt from a peer, on one member and on two at once", storeDamaged, true},
	{"copied: a copy of the running members does not start, and the original continues", copied, true},
	{"bootstrap killed: the members continue it, and become one cluster", killedBootstrap, true},
	{
		"disk full: puts are rejected, reads and deletes are served, and the group recovers with free space",
		tmpfsFull,
		true,
	},
	{"small members: with 128 MiB each they accept large values and restart", smallMembers, true},
	{
		"greedy clients: with 256 MiB and 512 descriptors no member exits, and other clients keep half their rate",
		greedyClients,
		true,
	},
	{"leases: none expires early and none is lost while leaders are killed and paused", leasesKept, true},
	{"bulk load: the log stays small, and grows only for a member that is down", bulkLoad, false},
	{"many leases: with 128 MiB members hold the default limit, restart, and receive snapshots", allLeasesHeld, false},
	{"leader frozen: clients of followers keep their leases, and no lock has two holders", leaderFrozen, true},
	{"ageing: old members with 128 MiB each restart, lose nothing, and fit the offline commands", ageing, true},

	// The faults of disks again, on ext4 with a journal. The machine's own file system may have none.
	{"with a journal: all killed", onJournal(allKilled), true},
	{"with a journal: fsync hangs", onJournal(fsyncHangs), true},
	{"with a journal: fsync fails", onJournal(fsyncFails), true},
	{"with a journal: log damaged", onJournal(logDamaged), true},
	{"with a journal: store damaged", onJournal(storeDamaged), true},
	{"with a journal: disk full", ext4Full, true},

	// Faults of the block device below ext4.
	{"volume: power cuts lose no acknowledged write", powerCuts, true},
	{"volume: the archive survives power cuts", powerCutsWithArchive, true},
	{"volume: an in-place restore survives a power cut at each flush", powerCutsInRestore, true},
	{"volume: a standby with 128 MiB follows a huge deletion through kills and cuts", standbyFollowsDeletion, true},
	{"volume: a failed write is not trusted after a restart", writeFails, true},
	{"volume: salvage keeps the writes before a damaged block", blockDamaged, true},
}

// TestMain runs the tests in a child process with its own mount and process namespaces, which end with it.
func TestMain(m *testing.M) {
	members.ServeVolume()
	flag.Parse()
	if os.Getenv(envBinary) == "" || os.Getenv(envInner) != "" {
		os.Exit(m.Run())
	}

	isolate := members.InNamespace
	if *partialFlags.enabled {
		isolate = members.InNetworkNamespace
	}
	code, err := isolate("raftsman-torture-", envInner)
	if err != nil {
		fmt.Fprintln(os.Stderr, "torture:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// TestTorture runs the scenarios one after the other, each with a new group.
func TestTorture(t *testing.T) {
	if os.Getenv(envBinary) == "" {
		t.Skip("NOT RUN: this test needs root and Linux, and takes a minute or more: run `make torture`")
	}
	if _, err := os.Stat(os.Getenv(envBinary)); err != nil {
		t.Fatalf("set %s to the binary: %v", envBinary, err)
	}
	if err := members.MountProc(); err != nil {
		t.Fatal(err)
	}

	var names, left []string
	ran := false
	for _, x := range scenarios {
		names = append(names, x.name)
		if !x.short && !*asked.all {
			left = append(left, x.name)
			continue
		}
		t.Run(x.name, func(t *testing.T) {
			ran = true
			began := time.Now()
			x.run(t)
			say("torture: %s: failed=%v after %v", x.name, t.Failed(), time.Since(began).Round(100*time.Millisecond))
		})
	}

	if !ran {
		t.Fatalf("RUN matches none of these scenarios:\n  %s", strings.Join(names, "\n  "))
	}
	if len(left) > 0 {
		say("torture: skipped because they are not short (set -torture.all):\n  %s", strings.Join(left, "\n  "))
	}
}

// say prints a line of progress, even if the test passes.
func say(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// seeded returns a random source and prints its seed.
func seeded(t *testing.T) *rand.Rand {
	t.Helper()
	seed := *asked.seed
	if seed == 0 {
		seed = rand.Uint64() >> 16
	}
	say("torture: seed=%d", seed)
	t.Logf("seed=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// kept returns the path of a file that remains after the run, for the analysis of failures.
func kept(name string) string {
	return filepath.Join("../../out", name)
}
