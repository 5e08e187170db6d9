package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"
)

// broadOptions are the flags of `bench broad`.
type broadOptions struct {
	options
	seed uint64
	rows []broadRow // those that --rows selects
}

func parseBroad(args []string) (*broadOptions, error) {
	o := &broadOptions{}
	o.system = "both"

	f := flag.NewFlagSet("bench broad", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program")
	f.StringVar(&o.etcd, "etcd", "", "the etcd program")
	f.StringVar(&o.etcdctl, "etcdctl", "", "the etcdctl program")
	f.StringVar(&o.etcdutl, "etcdutl", "", "the etcdutl program")
	f.StringVar(&o.before, "before", "", "another raftsman program to compare with, instead of etcd")
	f.Func("rows", "run only the rows that match this regular expression, such as \"^lease|HTTP\"",
		func(text string) (err error) {
			o.filter.rows, err = regexp.Compile(text)
			return err
		})
	f.BoolVar(&o.list, "list", false, "print the names of the rows, and exit")
	f.Uint64Var(&o.seed, "seed", 1, "seed for the keys, the values and their sizes")
	f.IntVar(&o.pairs, "pairs", 3, "number of turns of each system in a row")
	f.DurationVar(&o.measured, "turn", 150*time.Millisecond, "duration of a turn")
	f.IntVar(&o.conns, "conns", 8, "number of gRPC connections to each member")
	f.StringVar(&o.profiles, "profiles", "", "existing directory for CPU profiles of Raftsman's members in every row")
	f.StringVar(&o.root, "data-dir", "", dataDirUsage+"; with /dev/shm, no write waits for a disk")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	o.rows = slices.DeleteFunc(broadRows(o.seed), func(r broadRow) bool { return !o.filter.takes(r.name) })
	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("unknown argument %q", f.Arg(0))
	case len(o.rows) == 0:
		return nil, errors.New("--rows matches no row: see --list")
	case o.pairs < 1 || o.conns < 1 || o.measured <= 0:
		return nil, errors.New("--pairs, --conns and --turn must be positive")
	case o.before != "":
		o.etcd = ""
	case o.etcd == "" && !o.list:
		return nil, errors.New("--etcd is missing: run make bench SUITE=broad")
	}
	return o, nil
}

// broad compares the systems briefly on every operation that users call.
func broad(ctx context.Context, args []string) (err error) {
	o, err := parseBroad(args)
	if err != nil {
		return err
	}
	if o.list {
		for _, row := range o.rows {
			fmt.Println(row.name)
		}
		return nil
	}

	systems, err := o.systems()
	if err != nil {
		return err
	}
	if o.before != "" {
		slices.Reverse(systems) // the ratios divide the first system by the second
	}

	if o.root, err = os.MkdirTemp(o.root, "bench-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.root)) }()

	debug.SetGCPercent(400) // the load generator shares the cores with the members, and there is enough memory
	o.progress = timedProgress
	host := observeMachine()
	o.progress("%v", host)

	results, err := o.measureRows(ctx, systems)

	// If a run fails, the results up to then are still reported.
	fmt.Printf("\n%v; seed %d, %d turns of %v, data in %s\n\n", host, o.seed, o.pairs, o.measured, o.root)
	return errors.Join(err, printWorstFirst(os.Stdout, systems[1].Name, results))
}

func (r broadRow) sharesClusterWith(other broadRow) bool {
	return r.security == other.security && r.cluster == other.cluster
}

// measureRows measures all rows.
func (o *broadOptions) measureRows(ctx context.Context, systems []system) (results []broadResult, err error) {
	var clusters []*broadCluster
	stop := func() {
		for _, c := range clusters {
			err = errors.Join(err, c.stop(ctx, c.Ended()))
		}
		clusters = nil
	}
	defer stop()

	for i, row := range o.rows {
		if i == 0 || !row.sharesClusterWith(o.rows[i-1]) {
			stop()
			for _, s := range systems {
				c, failure := o.startCluster(ctx, s, row.security)
				if failure != nil {
					return results, errors.Join(err, failure)
				}
				clusters = append(clusters, c)
			}
		}

		r, failure := o.measureRow(ctx, row, clusters)
		if failure == nil {
			results = append(results, r)
			o.progress("%3d/%d  %-56s rate %5.2f  efficiency %5.2f",
				i+1, len(o.rows), row.name, r.ratio, r.efficiency())
			continue
		}

		o.progress("%3d/%d  %-56s !!! %v", i+1, len(o.rows), row.name, failure)
		err = errors.Join(err, fmt.Errorf("%s: %w", row.name, failure))
		if over := cmp.Or(ctx.Err(), clusters[0].Ended(), clusters[1].Ended()); over != nil {
			return results, err
		}
	}
	return results, err
}

// broadResult is the result of a row. Each array has Raftsman first.
type broadResult struct {
	name   string
	goal   bar
	totals [2]tally
	ratios []number  // of the rates, for each pair of turns
	ratio  number    // their median
	memory [2]uint64 // anonymous memory of all members after the row
}

// efficiency returns how many operations Raftsman serves in the CPU time that the other system needs for one.
func (r broadResult) efficiency() number { return number(ratio(r.totals[1].cpu(), r.totals[0].cpu())) }

// measureRow lets the two clusters take turns, in the order A B, B A, A B and so on.
func (o *broadOptions) measureRow(ctx context.Context, row broadRow, clusters []*broadCluster) (broadResult, error) {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout+time.Duration(2*o.pairs+1)*o.measured)
	defer cancel() // also ends the streams of the row

	r := broadResult{name: row.name, goal: atLeast(cmp.Or(row.goal, defaultGoal))}
	var sessions [2][]*session
	for side, c := range clusters {
		var err error
		if sessions[side], err = c.prepare(ctx, row); err != nil {
			return r, fmt.Errorf("%s: set up: %w", c.system.Name, err)
		}
	}
	for side, c := range clusters {
		if _, err := takeTurn(ctx, sessions[side], row.do, o.measured/2); err != nil {
			return r, fmt.Errorf("%s: warm up: %w", c.system.Name, err)
		}
	}

	// The CPU time of a cluster includes the turns of the other cluster, in which it finishes its deferred work.
	written := clusters[0].profile(ctx, row.name, time.Duration(2*o.pairs)*o.measured)
	before, err := cpuTimes(clusters)
	if err != nil {
		return r, err
	}
	for pair := range o.pairs {
		var turns [2]tally
		for _, side := range []int{pair % 2, 1 - pair%2} {
			if turns[side], err = takeTurn(ctx, sessions[side], row.do, o.measured); err != nil {
				return r, fmt.Errorf("%s: %w", clusters[side].system.Name, err)
			}
			r.totals[side].merge(turns[side])
		}
		r.ratios = append(r.ratios, number(ratio(turns[0].perSecond(), turns[1].perSecond())))
	}
	r.ratio = median(r.ratios)

	after, err := cpuTimes(clusters)
	for side, c := range clusters {
		r.totals[side].used.cpu = after[side] - before[side]
		_, anonymous, memoryErr := c.Memory()
		r.memory[side] = anonymous
		err = errors.Join(err, memoryErr, each(revokeLeases)(ctx, sessions[side]))
	}
	return r, errors.Join(err, written())
}

func cpuTimes(clusters []*broadCluster) (times [2]time.Duration, err error) {
	for side, c := range clusters {
		if times[side], err = c.CPU(); err != nil {
			break
		}
	}
	return times, err
}

// takeTurn lets all sessions repeat a step for the duration d, and at least once. The turn lasts until the last step
// has ended, so that no request runs during the turn of the other system.
func takeTurn(ctx context.Context, sessions []*session, do step, d time.Duration) (tally, error) {
	counts := make([]int, len(sessions))
	began := time.Now()

	var all errgroup.Group
	for i, s := range sessions {
		all.Go(func() error {
			for ; counts[i] == 0 || time.Since(began) < d; counts[i]++ {
				if err := do(ctx, s); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := all.Wait()

	t := tally{elapsed: time.Since(began)}
	for _, count := range counts {
		t.counted += count
	}
	return t, err
}

// printWorstFirst prints the results in ascending order of their ratios. The goals apply only to etcd.
func printWorstFirst(out io.Writer, other string, results []broadResult) error {
	if len(results) == 0 {
		return nil
	}
	slices.SortStableFunc(results, func(a, b broadResult) int { return cmp.Compare(a.ratio, b.ratio) })

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "row\tratio\tmin–max\traftsman/s\t%[1]s/s\tCPU efficiency\traftsman µs\t%[1]s µs\t"+
		"raftsman MiB\t%[1]s MiB\tgoal\n", other)

	var all []number
	missed := 0
	for _, r := range results {
		if other != "etcd" {
			r.goal = bar{}
		}
		if !r.goal.met(float64(r.ratio)) {
			missed++
		}
		all = append(all, r.ratio)

		ours, theirs := &r.totals[0], &r.totals[1]
		fmt.Fprintf(w, "%s\t%s\t%s\t%.1f\t%.1f\t%s\t%.0f\t%.0f\t%.0f\t%.0f\t%s\n",
			r.name, r.ratio.text(2), spread(r.ratios, 2), ours.perSecond(), theirs.perSecond(),
			r.efficiency().text(2), ours.cpu(), theirs.cpu(), mebibytes(r.memory[0]), mebibytes(r.memory[1]),
			r.goal.verdict(float64(r.ratio)))
	}

	fmt.Fprintf(w, "\n%d rows; median ratio: %s; goals missed: %d\n", len(results), median(all).text(2), missed)
	return w.Flush()
}
