//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/backup/format"
)

// threshold is a size, count or time whose crossings the ageing scenario observes. doc.go has the values.
type threshold struct {
	name string
	// eachMember says that each of the three members must cross it. Otherwise the crossings of all are added up.
	eachMember bool
	// short says that the short form must cross it once.
	short bool
}

var (
	logEntries      = threshold{name: "log compacted by entries", eachMember: true, short: true}
	logBytes        = threshold{name: "log compacted by size", eachMember: true}
	logSegments     = threshold{name: "new log segment", eachMember: true, short: true}
	storeTables     = threshold{name: "tables merged", eachMember: true, short: true}
	storeValues     = threshold{name: "value files rewritten", eachMember: true}
	storeManifest   = threshold{name: "manifest rotated", eachMember: true}
	historyPurge    = threshold{name: "history purged", eachMember: true}
	storeCheck      = threshold{name: "store checked"}
	stateComparison = threshold{name: "state hashes compared", short: true}
	archiveDeltas   = threshold{name: "full archive delta", short: true}
	archiveBase     = threshold{name: "new base backup"}
	archivePruning  = threshold{name: "archive pruned"}
	formerMembers   = threshold{name: "member replaced"}
	thresholds      = []threshold{
		logEntries, logBytes, logSegments, storeTables, storeValues, storeManifest, historyPurge, storeCheck,
		stateComparison, archiveDeltas, archiveBase, archivePruning, formerMembers,
	}
)

// The values of thresholds that tell one cause of a change from another.
const (
	compactionEntries = 20_000
	archiveDeltaBytes = 4 << 20
)

// Patterns of files below a cluster's directory in the archive.
const (
	deltaPattern      = format.ArchiveDir + "/*.delta"
	baseBackupPattern = format.ManifestDir + "/" + format.ArchiveBackupPrefix + "*.json"
)

// sampleInterval is the least time between two samples. More frequent ones would slow the members down.
const sampleInterval = 250 * time.Millisecond

// observations are what the scenario has seen of the cluster. Changes between two samples count once, so the numbers
// of crossings are lower bounds.
type observations struct {
	crossings  map[threshold][size]int
	lastSample time.Time
	previous   [size]memberSample
	archived   map[string]bool // the files that have been seen in the archive
	// thisAge has the samples of each member since the last call of endAge.
	thisAge [size][]memberSample
}

// memberSample is the state of one member at one time.
type memberSample struct {
	admin.Status
	members.Usage
	diskBytes float64

	purgedEvents float64
	lastCheck    float64
	// The names of files.
	newestSegment string
	manifest      string
	tables        []string
	valueFiles    []string
}

func (o *observations) count(t threshold, member int) {
	if o.crossings == nil {
		o.crossings = map[threshold][size]int{}
	}
	counts := o.crossings[t]
	counts[member]++
	o.crossings[t] = counts
}

// observe takes a sample of each member and of the archive, unless the last one is recent.
func (c *agedCluster) observe(ctx context.Context) {
	o := &c.observed
	if time.Since(o.lastSample) < sampleInterval {
		return
	}
	o.lastSample = time.Now()

	for i := range size {
		now, err := c.sample(ctx, i)
		if err != nil {
			continue // a member that never answers crosses no threshold, which fails the test
		}
		if now.Diverged != nil || now.Suspected != 0 || now.Damage != "" || now.Lost != 0 {
			c.t.Fatalf("%s reports a divergence or damage: %+v", now.Name, now.Status)
		}

		for _, t := range crossedBetween(o.previous[i], now) {
			o.count(t, i)
		}
		o.previous[i] = now
		o.thisAge[i] = append(o.thisAge[i], now)
	}

	c.observeArchive()
}

func (c *agedCluster) sample(ctx context.Context, i int) (s memberSample, err error) {
	m := c.Members[i]
	s.Status, err = c.status(ctx, i, admin.StatusOptions{})
	if err != nil {
		return s, err
	}
	s.Usage, err = c.Usage(i)
	if err != nil {
		return s, err
	}

	metrics, err := members.Metrics(ctx, m.Metrics,
		"etcd_debugging_mvcc_db_compaction_keys_total", "raftsman_store_last_check_timestamp_seconds")
	if err != nil {
		return s, err
	}
	s.purgedEvents = metrics[0]
	s.lastCheck = metrics[1]

	segments, segmentsErr := matches(m.Dir, "member/log/*.log")
	manifests, manifestsErr := matches(m.Dir, "member/store/gen-*/MANIFEST-*")
	if err := errors.Join(segmentsErr, manifestsErr); err != nil {
		return s, err
	}
	s.newestSegment = slices.Max(segments)
	s.manifest = slices.Max(manifests)
	s.tables, _ = matches(m.Dir, "member/store/gen-*/*.sst") // a new store has none
	s.valueFiles, _ = matches(m.Dir, "member/store/gen-*/*.val")
	s.diskBytes = members.Allocated(m.Dir)
	return s, nil
}

// crossedBetween returns the thresholds that a member has crossed between two samples. What a start or a snapshot
// changes does not count.
func crossedBetween(before, now memberSample) (crossed []threshold) {
	if before.MemberID != now.MemberID || before.Incarnation != now.Incarnation || before.Snapshots != now.Snapshots {
		return nil
	}

	compacted := now.First > before.First
	hadManyEntries := now.Applied >= before.First+compactionEntries
	isGone := func(file string) bool {
		return !slices.Contains(now.tables, file) && !slices.Contains(now.valueFiles, file)
	}

	for t, isCrossed := range map[threshold]bool{
		logEntries:      compacted && hadManyEntries,
		logBytes:        compacted && !hadManyEntries,
		logSegments:     now.newestSegment != before.newestSegment,
		storeTables:     slices.ContainsFunc(before.tables, isGone),
		storeValues:     slices.ContainsFunc(before.valueFiles, isGone),
		storeManifest:   now.manifest != before.manifest,
		historyPurge:    now.purgedEvents > before.purgedEvents,
		storeCheck:      now.lastCheck > before.lastCheck,
		stateComparison: now.Attested > before.Attested,
	} {
		if isCrossed {
			crossed = append(crossed, t)
		}
	}
	return crossed
}

// observeArchive counts the new full deltas and base backups.
func (c *agedCluster) observeArchive() {
	o := &c.observed
	if o.archived == nil {
		o.archived = map[string]bool{}
	}

	for _, file := range c.archiveFiles(deltaPattern) {
		if o.archived[file] {
			continue
		}
		o.archived[file] = true
		if info, err := os.Stat(file); err == nil && info.Size() >= archiveDeltaBytes {
			o.count(archiveDeltas, 0)
		}
	}

	for _, file := range c.archiveFiles(baseBackupPattern) {
		// The archive begins with a backup, for which it crosses no threshold.
		if !o.archived[file] && o.archived[filepath.Dir(file)] {
			o.count(archiveBase, 0)
		}
		o.archived[file] = true
		o.archived[filepath.Dir(file)] = true
	}
}

// times returns how often the cluster has crossed a threshold.
func (o *observations) times(t threshold) (sum int) {
	counts := o.crossings[t]
	if t.eachMember {
		return slices.Min(counts[:])
	}
	for _, n := range counts {
		sum += n
	}
	return sum
}

// checkCrossings returns an error for each threshold that the full or the short form has not crossed often enough.
func (o *observations) checkCrossings(full bool) (err error) {
	for _, t := range thresholds {
		want := 0
		if full {
			want = wantCrossings
		} else if t.short {
			want = 1
		}

		if got := o.times(t); got < want {
			err = errors.Join(err, fmt.Errorf("%s: observed %d times, want at least %d", t.name, got, want))
		}
	}
	return err
}

func (o *observations) printCrossings() {
	for _, t := range thresholds {
		say("torture:   %5d times: %s", o.times(t), t.name)
	}
}

// ageFigures are the resources that the cluster has used in one age. Each is that of the member that has used the most.
type ageFigures struct {
	// memoryBytes is the median of the anonymous memory, and openFiles the median of the descriptors.
	memoryBytes float64
	openFiles   float64
	// diskBytes is the minimum of the size of the data directory. The maximum depends on the speed of the machine,
	// because the history is retained by time. Whatever accumulates raises the minimum too.
	diskBytes     float64
	peakDiskBytes float64
	archiveBytes  float64
	start         startCost
}

// endAge returns the figures of the samples since its last call.
func (o *observations) endAge() (f ageFigures) {
	for _, samples := range o.thisAge {
		var memory, files, disk []float64
		for _, s := range samples {
			memory = append(memory, float64(s.Anonymous))
			files = append(files, float64(s.OpenFiles))
			disk = append(disk, s.diskBytes)
		}
		if len(samples) == 0 {
			continue
		}

		f.memoryBytes = max(f.memoryBytes, median(memory))
		f.openFiles = max(f.openFiles, median(files))
		f.diskBytes = max(f.diskBytes, slices.Min(disk))
		f.peakDiskBytes = max(f.peakDiskBytes, slices.Max(disk))
	}

	o.thisAge = [size][]memberSample{}
	return f
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func mib(bytes float64) float64 { return bytes / (1 << 20) }

// resource is a column of the table of ages.
type resource struct {
	name string
	of   func(ageFigures) float64
	// noise is the difference between two ages that means nothing, in the unit of the column. It is 0 for a column that
	// depends so much on the machine that it is only printed.
	noise float64
}

// resources judge the start time by the CPU time and the bytes that a start needs. A busy machine changes these little.
var resources = []resource{
	{"memory MiB", func(f ageFigures) float64 { return mib(f.memoryBytes) }, 5},
	{"open files", func(f ageFigures) float64 { return f.openFiles }, 30},
	{"least disk MiB", func(f ageFigures) float64 { return mib(f.diskBytes) }, 128},
	{"most disk MiB", func(f ageFigures) float64 { return mib(f.peakDiskBytes) }, 0},
	{"archive MiB", func(f ageFigures) float64 { return mib(f.archiveBytes) }, 128},
	{"start ms", func(f ageFigures) float64 { return float64(f.start.took.Milliseconds()) }, 0},
	{"start CPU ms", func(f ageFigures) float64 { return float64(f.start.CPU.Milliseconds()) }, 300},
	{"start read MiB", func(f ageFigures) float64 { return mib(float64(f.start.ReadBytes)) }, 128},
}

// growthFactor is how much more of a resource the last ages may use than the first ages. A resource that grows in
// proportion to the age exceeds it: the median of the ages 6 to 8 is 1.75 times age 4.
const growthFactor = 1.25

// checkLevelsOff compares the median of the last three ages with the maximum of the first four, so that no single
// disturbed age fails the check.
func checkLevelsOff(ages []ageFigures) (err error) {
	for _, r := range resources {
		var values []float64
		for _, age := range ages {
			values = append(values, r.of(age))
		}

		limit := growthFactor*slices.Max(values[:4]) + r.noise
		if late := median(values[len(values)-3:]); r.noise > 0 && late > limit {
			err = errors.Join(err,
				fmt.Errorf("%s does not level off: %.0f in the last ages, want at most %.0f", r.name, late, limit))
		}
	}
	return err
}

func printAges(ages []ageFigures) {
	table := tabwriter.NewWriter(os.Stderr, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(table, "age\t")
	for _, r := range resources {
		fmt.Fprint(table, r.name, "\t")
	}

	for i, age := range ages {
		fmt.Fprintf(table, "\n%d\t", i+1)
		for _, r := range resources {
			fmt.Fprintf(table, "%.0f\t", r.of(age))
		}
	}

	fmt.Fprintln(table)
	_ = table.Flush() // only progress is lost
}

func TestLevelsOff(t *testing.T) {
	for _, test := range []struct {
		name    string
		diskMiB []float64
		grows   bool
	}{
		{"constant after the first age", []float64{0, 400, 400, 400, 400, 400, 400, 400}, false},
		{"one disturbed age", []float64{0, 400, 400, 400, 400, 400, 400, 1500}, false},
		{"two segments are left over in each age", []float64{0, 128, 256, 384, 512, 640, 768, 896}, true},
	} {
		var ages []ageFigures
		for _, disk := range test.diskMiB {
			ages = append(ages, ageFigures{diskBytes: disk * (1 << 20)})
		}

		err := checkLevelsOff(ages)
		if grows := err != nil && strings.Contains(err.Error(), "least disk"); grows != test.grows {
			t.Errorf("%s: got the error %v, want growth = %v", test.name, err, test.grows)
		}
	}
}
