package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// figure identifies a measured quantity.
type figure struct {
	Workload string `json:"workload"`
	Quantity string `json:"quantity"`
	Unit     string `json:"unit"`
	// digits is the number of decimal places in the table.
	digits int
	// bar is the limit for the ratio to etcd's figure.
	bar bar
}

// measurement holds the figures of one run of one system, in the order in which they were measured.
type measurement struct {
	order  []figure
	values map[figure]float64
	// curves are the courses of quantities, for plots.
	curves map[chart]curve
	// failures are the errors of rows without figures.
	failures []error
}

func (m *measurement) add(f figure, v float64) {
	if m.values == nil {
		m.values = map[figure]float64{}
	}
	m.order = append(m.order, f)
	m.values[f] = v
}

func (m *measurement) addCurve(c chart, points curve) {
	if m.curves == nil {
		m.curves = map[chart]curve{}
	}
	m.curves[c] = points
}

// allSmall names the figures that cover all rows of smallPart.
const allSmall = "all small values"

// peakAnonymous is the largest anonymous memory of the members in smallPart.
var peakAnonymous = figure{allSmall, "peak anonymous", "MiB", 0, bar{}}

// plan is the configuration of every run.
type plan struct {
	place
	keys     keys
	clients  int
	warm     time.Duration
	measured time.Duration
	settling time.Duration // maximum time to wait until the members are idle after loading
	sizes    dataSizes
	filter   filter
	volume   volumeOptions
	hosts    []members.Host // of members on volumes; nil for loopback
}

// million is the smallest number of keys for which there is a bar for peak memory. Current memory always has one.
const million = 1_000_000

// rowTimeout is how much longer than its measured time a row may take before it fails.
const rowTimeout = 2 * time.Minute

// setUpTimeout is the time limit for writing the data of a row.
const setUpTimeout = 10 * time.Minute

// trial is one run of one part on one system.
type trial struct {
	*plan
	*measurement
	group  *group
	cgroup *members.Cgroup // of the members; nil if its memory is not measured
	memory *atomic.Uint64  // largest anonymous memory until now, in bytes
	seed   uint64
}

// measure runs the selected rows on one system once.
func (p *plan) measure(ctx context.Context, s system, seed uint64) (m measurement, err error) {
	for _, pt := range p.selectedParts() {
		if err := p.measurePart(ctx, s, seed, pt, &m); err != nil {
			return m, fmt.Errorf("%s: %w", s.Name, err)
		}
	}
	return m, nil
}

// measurePart runs one part, starting with an empty disk, and adds its figures to m.
func (p *plan) measurePart(ctx context.Context, s system, seed uint64, pt part, m *measurement) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if p.volume.class != "" {
		return p.measureOnVolumes(ctx, s, seed, pt, m)
	}

	cgroup, cerr := members.NewCgroup(fmt.Sprintf("raftsman-bench-%d", os.Getpid()))
	if cerr != nil {
		p.progress("    !!! the peak memory of the control group is NOT MEASURED: %v", cerr)
	} else {
		defer func() { err = errors.Join(err, cgroup.Remove()) }()
	}

	if pt.goMemory > 0 && s.Name != "etcd" {
		s.System = s.WithEnv(fmt.Sprint("GOMEMLIMIT=", pt.goMemory))
	}

	where := p.place
	where.conns = cmp.Or(pt.conns, p.conns)
	g, err := where.start(ctx, s, cgroup)
	if err != nil {
		return err
	}
	defer func() { err = g.stop(ctx, err) }()

	t := trial{
		plan:        p,
		measurement: m,
		group:       g,
		cgroup:      cgroup,
		memory:      g.watchMemory(ctx),
		seed:        seed,
	}

	if pt.name != smallPart {
		return t.runRows(ctx, pt.rows)
	}

	if err := t.load(ctx); err != nil {
		return err
	}
	if err := t.runRows(ctx, pt.rows); err != nil {
		return err
	}

	resident, _, err := g.Memory()
	t.add(figure{allSmall, "peak resident", "MiB", 0, bar{}}, mebibytes(resident))
	t.add(peakAnonymous, mebibytes(t.memory.Load()))
	t.add(figure{allSmall, "cgroup peak", "MiB", 0, bar{}}, t.cgroupPeak())
	return err
}

// runRows sets up all given rows, and measures the selected ones.
func (t *trial) runRows(ctx context.Context, rows []workload) error {
	for _, wl := range rows {
		if err := t.setUp(ctx, wl); err != nil {
			return fmt.Errorf("set up %s: %w", wl.name, err)
		}
		if !t.filter.takes(wl.name) {
			continue
		}

		if err := t.row(ctx, wl); err != nil {
			err = fmt.Errorf("%s: %w", wl.name, err)
			if over := errors.Join(ctx.Err(), t.group.Ended()); over != nil {
				return errors.Join(err, over)
			}

			// The other rows continue if one fails, because loading the keys takes long.
			t.progress("    !!! %v", err)
			t.failures = append(t.failures, fmt.Errorf("%s: %w", t.group.system.Name, err))
		}
	}
	return t.group.Ended()
}

// setUp writes the data of a row, and waits until the members are idle.
func (t *trial) setUp(ctx context.Context, wl workload) error {
	if wl.setUp == nil && t.group.volumes == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, setUpTimeout+t.settling)
	defer cancel()

	if t.group.volumes != nil {
		return t.unthrottled(ctx, wl.setUp)
	}
	if err := wl.setUp(ctx, t); err != nil || wl.skipSettle {
		return err
	}

	settled, err := t.group.settle(ctx, 500*time.Millisecond, t.settling)
	if err == nil {
		t.progress("    %s", settled)
	}
	return err
}

// load loads the keys and records the time and the memory that this takes. This is the row loadName.
func (t *trial) load(ctx context.Context) error {
	loaded, err := t.group.metered(ctx, "load", t.measured, func() (tally, error) { return t.fill(ctx) })
	if err != nil {
		return err
	}

	peak := t.memory.Load()
	settled, err := t.group.settle(ctx, time.Second, t.settling)
	if err != nil {
		return err
	}

	t.progress("    %s", settled)
	_, rest, err := t.group.Memory()
	if err != nil || !t.filter.takes(loadName(t.keys)) {
		return err
	}

	asked := bar{}
	if t.keys >= million {
		asked = atMost(1)
	}

	wl := workload{name: loadName(t.keys), writes: true}
	t.record(wl, loaded)
	t.add(figure{wl.name, "peak anonymous", "MiB", 0, asked}, mebibytes(peak))
	t.add(figure{wl.name, "anonymous at rest", "MiB", 0, asked}, mebibytes(rest))
	t.add(figure{wl.name, "cgroup peak", "MiB", 0, asked}, t.cgroupPeak())
	return nil
}

// steps returns the numbers of keys at which memory is compared. The small ones matter because most clusters are small.
func (k keys) steps() []keys {
	return append(slices.DeleteFunc([]keys{10_000, 100_000}, func(few keys) bool { return few >= k }), k)
}

// fill loads all keys and records the members' memory at each step.
func (t *trial) fill(ctx context.Context) (sum tally, err error) {
	first := keys(0)
	for _, k := range t.keys.steps() {
		part, err := t.group.fill(ctx, first, k, t.seed)
		if err != nil {
			return sum, err
		}

		sum.merge(part)
		first = k
		_, anonymous, err := t.group.Memory()
		if err != nil {
			return sum, err
		}
		if t.filter.takes(loadName(t.keys)) {
			t.add(figure{loadName(k), "anonymous", "MiB", 0, atMost(1)}, mebibytes(anonymous))
		}
	}
	return sum, nil
}

// row runs one workload and records its figures.
func (t *trial) row(ctx context.Context, wl workload) (err error) {
	if wl.observe != nil {
		ctx, cancel := context.WithTimeout(ctx, t.sizes.quiet.steady+rowTimeout)
		defer cancel()
		return wl.observe(ctx, t)
	}

	ctx, cancel := context.WithTimeout(ctx, t.warm+t.measured+rowTimeout)
	defer cancel()

	if wl.prepare != nil {
		if wl.do, err = wl.prepare(ctx, t.group.clients); err != nil {
			return err
		}
	}

	got, err := t.group.run(ctx, wl, t.seed, t.warm, t.measured)
	switch {
	case err != nil:
		return errors.Join(err, got.lastError)
	case len(got.latencies) == 0:
		return errors.Join(fmt.Errorf("no operation succeeded within %v", t.measured), got.lastError)
	case got.errors > 0:
		t.progress("    %s: %s: %d errors, the last: %v", t.group.system.Name, wl.name, got.errors, got.lastError)
	}

	t.record(wl, got)
	return nil
}

// record adds the figures of a row and prints the most important ones.
func (t *trial) record(wl workload, got tally) {
	p50, p99 := percentile(got.latencies, 0.50), percentile(got.latencies, 0.99)
	us := func(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
	rate := rateOf(wl.name)
	rate.bar = cmp.Or(wl.rate, rate.bar)
	t.add(rate, got.perSecond())
	if fresh, ok := t.values[rateOf(wl.baseline)]; ok {
		t.add(figure{wl.name, "rate / fresh rate", "", 2, ownAtLeast(0.5)}, got.perSecond()/fresh)
	}

	t.add(figure{wl.name, "p50", "us", 0, bar{}}, us(p50))
	t.add(figure{wl.name, "p99", "us", 0, atMost(1)}, us(p99))
	t.add(figure{wl.name, "server CPU each", "us", 1, wl.cpu}, got.cpu())
	t.add(figure{wl.name, "log fsyncs", "/s", 0, bar{}}, got.used.syncs/got.elapsed.Seconds())
	if wl.writes {
		t.add(figure{wl.name, "entries a sync", "", 1, bar{}}, ratio(got.used.entries, got.used.syncs))
	}
	if wl.size > kibibyte {
		t.add(figure{wl.name, "written to disk each", "KB", 0, bar{}}, got.used.written/1e3/float64(got.succeeded()))
	}
	if volumes := float64(len(t.group.volumes)); volumes > 0 {
		operations := got.used.volumes.Reads + got.used.volumes.Writes
		t.add(figure{wl.name, "volume operations a sync", "", 2, bar{}}, ratio(operations, got.used.syncs))
		t.recordVolume(wl.name, got.used.volumes, volumes*got.elapsed.Seconds())
	}

	if got.errors > 0 {
		t.add(figure{wl.name, "errors", "", 0, bar{}}, float64(got.errors))
	}

	t.progress("    %-9s %-30s %9.0f/s  p50 %v  p99 %v  CPU %.0f us", t.group.system.Name, wl.name, got.perSecond(),
		p50.Round(time.Microsecond), p99.Round(time.Microsecond), got.cpu())
}

func rateOf(row string) figure { return figure{row, "rate", "/s", 0, atLeast(1)} }

func mebibytes(n uint64) float64 { return float64(n) / (1 << 20) }

// cgroupPeak returns the peak memory use of the control group in MiB, or NaN if it was not measured.
func (t *trial) cgroupPeak() float64 {
	if t.cgroup == nil {
		return math.NaN()
	}
	n, err := t.cgroup.Peak()
	if err != nil {
		return math.NaN()
	}
	return mebibytes(n)
}
