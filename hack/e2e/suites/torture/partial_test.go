//go:build linux

package torture

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/seeds"
)

var partialFlags = struct {
	enabled  *bool
	etcd     *string
	rows     *string
	system   *string
	record   *string
	parallel *int
	trials   *int
}{
	enabled:  flag.Bool("partial", false, "run the table of partial failures"),
	etcd:     flag.String("partial.etcd", "etcd", "the etcd binary"),
	rows:     flag.String("partial.rows", "", "severe, mild, or a regular expression for the names of rows"),
	system:   flag.String("partial.system", "", "only raftsman or only etcd"),
	record:   flag.String("partial.record", "", "store runs of the fixed rows on etcd: all, or the missing ones"),
	parallel: flag.Int("partial.parallel", 6, "number of clusters that run at the same time, except in heavy rows"),
	trials:   flag.Int("partial.trials", 0, "number of generated mild rows; 0 means the default, or one with a seed"),
}

// startInterval separates the starts of two clusters. A start needs much more CPU time than the rest of a light row.
const startInterval = time.Second

// defaultTrials generated rows take about six minutes on each system.
const defaultTrials = 40

// TestPartialFailures runs each row on a new cluster, and prints the tables. It fails if Raftsman misses a bound, if a
// kind of client loses more than in etcd's stored runs, or if a row cannot be measured.
func TestPartialFailures(t *testing.T) {
	if !*partialFlags.enabled || os.Getenv(envInner) == "" {
		t.Skip("NOT RUN: this test needs root, Linux and etcd: run `make partial-failures`")
	}
	t.Setenv("NO_PROXY", "*")

	// This process carries the members' packets and disk writes, so its garbage collections delay them.
	defer debug.SetGCPercent(debug.SetGCPercent(400))

	// On a shared disk, the fsyncs of one cluster would delay all others. The mount ends with this process.
	if err := syscall.Mount("torture", os.Getenv(envInner), "tmpfs", 0, "mode=0700"); err != nil {
		t.Fatal(err)
	}

	out, err := filepath.Abs(kept(filepath.Base(os.Getenv(envInner))))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		t.Fatal(err)
	}

	etcd, err := readColumn(etcdFile)
	if err != nil {
		t.Fatal(err)
	}

	trials := selectTrials(t, out, etcd)
	if *partialFlags.record != "" {
		trials = recordings(t, trials, etcd)
	}
	runTrials(t, trials)

	// A deficit must show twice: see judgeByEtcd. A missed bound gets no second chance.
	var repeated []*trial
	for i, x := range trials {
		if x.err == nil && len(x.deficits) > 0 && len(x.mu.misses) == 0 {
			trials[i] = x.repetition(uint8(len(trials) + i))
			trials[i].note("repeated after more %v than on etcd", x.deficits)
			repeated = append(repeated, trials[i])
		}
	}
	runTrials(t, repeated)

	// A busy machine is a further fault, with which the generated fault may no longer be mild.
	for i, x := range trials {
		if x.failed() && x.disturbed.Load() {
			trials[i] = x.repetition(uint8(len(trials) + i))
			trials[i].note("repeated after %q on a busy machine", x.mu.misses)
			trials[i].report(t)
		}
	}
	for _, x := range trials {
		if x.failed() {
			t.Errorf("%s: %s failed; the logs are in %s", x.row.name, x.system.Name, x.logDir)
		}
		if !x.isEtcd() && x.row.mild == nil && len(x.etcd) < etcdRuns {
			t.Errorf("%s: %s lacks runs of this row: run `make partial-failures RECORD=missing`", x.row.name, etcdFile)
		}
	}

	table := markdownTable(trials)
	file := filepath.Join(out, "partial-failures.md")
	if err := os.WriteFile(file, []byte(table), 0o644); err != nil {
		t.Error(err)
	}
	fmt.Printf("\n%s\nThis table is in %s\n", table, file)
}

// runTrials runs the light trials side by side, and then each heavy trial alone.
func runTrials(t *testing.T, trials []*trial) {
	var withDisks, others []*trial
	for _, x := range trials {
		switch {
		case x.row.heavy:
		case x.row.fault.needsDisks && x.row.mild == nil:
			withDisks = append(withDisks, x)
		default:
			others = append(others, x)
		}
	}

	// Simulated disks need much CPU time, and the fixed rows that have them are neighbours. If six of them run at once
	// on two cores, etcd does not recover from the fault. So they get at most a third of the slots.
	slots := make(chan struct{}, max(*partialFlags.parallel, 1))
	var light sync.WaitGroup
	light.Go(func() { runSideBySide(t, withDisks, max(cap(slots)/3, 1), slots) })
	light.Go(func() { runSideBySide(t, others, cap(slots), slots) })
	light.Wait()

	for _, x := range trials {
		if x.row.heavy {
			x.report(t)
		}
	}
}

// runSideBySide runs up to limit trials at a time, each of which occupies one of the slots.
func runSideBySide(t *testing.T, trials []*trial, limit int, slots chan struct{}) {
	own := make(chan struct{}, limit)
	var running sync.WaitGroup
	for _, x := range trials {
		own <- struct{}{}
		slots <- struct{}{}
		running.Go(func() {
			x.report(t)
			<-slots
			<-own
		})
		pause(t.Context(), startInterval)
	}
	running.Wait()
}

// recordings returns the runs to store, for the fixed rows among the trials. It goes through all rows for each run, so
// that a row shares the machine with the same rows as on Raftsman.
func recordings(t *testing.T, trials []*trial, etcd *column) (all []*trial) {
	mode := *partialFlags.record
	if mode != "all" && mode != "missing" {
		t.Fatalf("RECORD is %q, but must be all or missing", mode)
	}

	for run := range etcdRuns {
		for _, x := range trials {
			wanted := mode == "all" || run >= len(x.etcd)
			if wanted && x.row.mild == nil {
				all = append(all, &trial{
					row:    x.row,
					system: x.system,
					number: uint8(len(all)),
					logDir: fmt.Sprint(x.logDir, "-", run+1),
					etcd:   x.etcd,
					record: etcd,
				})
			}
		}
	}
	return all
}

// selectRows returns the rows that the flags select. A seed selects only generated rows.
func selectRows(t *testing.T) []row {
	var severe, mild []row
	first := *asked.seed
	count := cmp.Or(*partialFlags.trials, 1)
	if first == 0 {
		severe = fixedRows()
		first = 1 + rand.Uint64N(1e9)
		count = cmp.Or(*partialFlags.trials, defaultTrials)
	}
	for i := range count {
		mild = append(mild, mildRow(first+uint64(i)))
	}

	switch *partialFlags.rows {
	case "severe":
		return severe
	case "mild":
		return mild
	}

	pattern, err := regexp.Compile(*partialFlags.rows)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(slices.Concat(severe, mild), func(r row) bool { return !pattern.MatchString(r.name) })
}

// selectTrials returns a trial for each row and system that the flags select.
func selectTrials(t *testing.T, out string, etcd *column) (trials []*trial) {
	systems := []members.System{
		members.Raftsman([]string{os.Getenv(envBinary)}, "--insecure"), // only the metrics port is in plain text
		members.Etcd(size, []string{*partialFlags.etcd}, "--log-level=warn"),
	}
	only := *partialFlags.system
	if *partialFlags.record != "" {
		only = "etcd"
	}
	if only != "" {
		systems = slices.DeleteFunc(systems, func(s members.System) bool { return s.Name != only })
	}

	for _, r := range selectRows(t) {
		for _, system := range systems {
			isStored := system.Name == "etcd" && r.mild == nil
			if isStored && only == "" {
				continue
			}

			system.TLS = true
			system.Gateway = r.mild == nil
			name := regexp.MustCompile(`\W+`).ReplaceAllString(system.Name+" "+r.name, "-")
			if r.mild != nil {
				system = r.mild.configure(system)
				name = fmt.Sprintf("%s-seed-%d", system.Name, r.mild.seed)
			}

			trials = append(trials, &trial{
				row:    r,
				system: system,
				number: uint8(len(trials)),
				logDir: filepath.Join(out, name),
				etcd:   etcd.runs[r.name],
			})
		}
	}

	if len(trials) == 0 {
		t.Fatal("nothing to run: RUN must match the name of a row, and SYSTEM must be raftsman or etcd")
	}
	return trials
}

// repetition returns a new trial of the same row and system.
func (x *trial) repetition(number uint8) *trial {
	return &trial{
		row:    x.row,
		system: x.system,
		number: number,
		logDir: x.logDir + "-again",
		etcd:   x.etcd,
		first:  x,
	}
}

// replayCommand returns the command that runs this trial alone.
func (x *trial) replayCommand() string {
	command := "make partial-failures SYSTEM=" + x.system.Name
	if x.row.mild != nil {
		return fmt.Sprintf("%s SEED=%d", command, x.row.mild.seed)
	}

	pattern := strings.ReplaceAll(regexp.QuoteMeta(x.row.name), "'", ".") // an apostrophe would end the shell's quotes
	return fmt.Sprintf("%s RUN='^%s$'", command, pattern)
}

// report runs the trial and prints its figures.
func (x *trial) report(t *testing.T) {
	began := time.Now()
	seeds.Try(t, x.replayCommand(), func() bool {
		x.run(t.Context())
		return !x.failed()
	})
	if x.err == nil && x.record != nil {
		x.err = x.record.add(x.row.name, x.figures)
	}

	say("%s (%.0f s)", x.tableLine(x.row.name, nil), time.Since(began).Seconds())
	if x.err != nil {
		t.Logf("%s: %v", x.row.name, x.err)
	}
}
