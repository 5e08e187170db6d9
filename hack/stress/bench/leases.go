package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/stress/load"
)

// leaseOptions are the flags of `bench leases`.
type leaseOptions struct {
	steady
	raftsman, etcd string
	runs, leases   int
}

// goneWithin is the time after the first expiry within which all leases must be gone.
const goneWithin = 10 * time.Second

func parseLeases(args []string) (leaseOptions, error) {
	o := leaseOptions{
		steady: steady{
			place:    place{conns: 16},
			value:    valueBytes,
			baseline: 30 * time.Second,
			timeout:  3 * time.Minute,
		},
	}
	f := flag.NewFlagSet("bench leases", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program, or \"\" to run only etcd")
	f.StringVar(&o.etcd, "etcd", "", "the etcd program, to measure it too")
	f.StringVar(
		&o.profiles, "profiles", "", "existing directory for CPU profiles of every member, "+
			"for 10 s after the first lease expires; profiling slows the members down")
	f.IntVar(&o.runs, "runs", 5, "number of runs with Raftsman")
	f.IntVar(&o.leases, "leases", 100_000, "number of leases that expire within one second, each with a key")
	f.IntVar((*int)(&o.keys), "keys", 10_000, "number of other keys, for the puts")
	if err := o.steady.parse(f, args, "the leases expire"); err != nil {
		return o, err
	}

	switch {
	case o.raftsman == "" && o.etcd == "":
		return o, errors.New("--raftsman and --etcd are both empty: set at least one")
	case o.runs < 1 || o.leases < 1 || o.keys < 1:
		return o, errors.New("--runs, --leases and --keys must be positive")
	}

	return o, nil
}

// leases measures how puts are affected when many leases expire within a second. It returns an error if Raftsman does
// not remove them in time, or if a put fails. Latencies and etcd's figures are only reported.
func leases(ctx context.Context, args []string) (err error) {
	o, err := parseLeases(args)
	if err != nil {
		return err
	}
	if err := o.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.root)) }()

	var verdict error
	if o.raftsman != "" {
		all, err := o.repeat(ctx, raftsman, o.raftsman, o.runs)
		if err != nil {
			return err
		}
		verdict = o.checkRuns(all)
	}

	if o.etcd != "" {
		_, err = o.repeat(ctx, etcd, o.etcd, 1)
	}
	return errors.Join(verdict, err)
}

// repeat measures one system the given number of times. It repeats a run if the leader changed before the leases
// expired: a new leader restarts every lease with its full TTL, so that they do not expire together.
func (o *leaseOptions) repeat(
	ctx context.Context,
	build func([]string) system,
	program string,
	runs int,
) (all []leaseFigures, err error) {
	parts, err := command(program)
	if err != nil {
		return nil, err
	}

	s := build(parts)
	for tries := 0; len(all) < runs; tries++ {
		if tries == 2*runs {
			return all, fmt.Errorf("%s: the leader changed before the leases expired in %d of %d runs: "+
				"check whether the disk is too slow", s.Name, tries-len(all), tries)
		}

		o.progress("%s: load average %s", s.Name, firstLine("/proc/loadavg"))
		figures, err := o.measure(ctx, s)
		if err != nil {
			return all, err
		}
		if figures.leaderChanged {
			o.progress("%s: the leader changed before the leases expired, which restarted them: repeating the run",
				s.Name)
			continue
		}

		figures.print(s.Name, *o)
		all = append(all, figures)
	}

	return all, nil
}

// leaseFigures are the results of one run of one system.
type leaseFigures struct {
	impact
	width         time.Duration    // upper bound for the time between the first and the last expiry
	gone          time.Duration    // time from the first expiry until all keys and leases were gone; 0 if some remained
	left          int              // keys that remained at the time limit
	hung          [2]time.Duration // longest fsync of a separate file, before and during the expiry
	leaderChanged bool             // the leader changed before the leases expired; the other results are not set
}

// measure runs one system, starting with an empty disk.
func (o *leaseOptions) measure(ctx context.Context, s system) (f leaseFigures, err error) {
	g, err := o.start(ctx, s, nil)
	if err != nil {
		return f, err
	}
	defer func() { err = g.stop(ctx, err) }()

	if err := o.fill(ctx, g); err != nil {
		return f, err
	}
	if f.impact, err = o.findRate(ctx, g); err != nil {
		return f, err
	}

	o.progress("capacity %.0f puts/s; granting %d leases", f.capacity, o.leases)
	term, err := raftTerm(ctx, g.clients[0])
	if err != nil {
		return f, err
	}

	due, err := o.grant(ctx, g.clients, &f)
	if err != nil {
		return f, err
	}
	return f, o.expire(ctx, g, due, term, &f)
}

// grant grants the leases and puts their keys. All leases expire within the second that begins at due.
func (o *leaseOptions) grant(
	ctx context.Context,
	clients []*clientv3.Client,
	f *leaseFigures,
) (due time.Time, err error) {
	began := time.Now()
	// A grant costs about as much as a put, and the keys are put in batches. The factor 4 allows for slower grants.
	seconds := 4*float64(o.leases)/f.capacity + o.baseline.Seconds() + 20
	t := term{begun: began, due: began.Add(time.Duration(seconds) * time.Second)}
	last, err := t.grantAll(ctx, clients, o.leases, o.workers)
	if err != nil {
		return due, err
	}

	took, left := time.Since(began).Round(time.Second), time.Until(t.due)
	if left < o.baseline+time.Second {
		return due, fmt.Errorf(
			"granting took %v, which leaves too little time before the leases expire: reduce --leases", took)
	}

	f.width = last.Sub(t.due)
	o.progress("granted in %v, expiring in %v within %v; %.0f puts/s",
		took, left.Round(time.Second), f.width.Round(time.Millisecond), f.rate)
	return t.due, nil
}

// raftTerm returns the current Raft term, which changes with every new leader.
func raftTerm(ctx context.Context, c *clientv3.Client) (uint64, error) {
	status, err := c.Status(ctx, c.Endpoints()[0])
	if err != nil {
		return 0, err
	}
	return status.RaftTerm, nil
}

// expire puts at the constant rate while the leases expire, and waits until they are gone. term is the Raft term before
// the first grant.
func (o *leaseOptions) expire(ctx context.Context, g *group, due time.Time, term uint64, f *leaseFigures) error {
	disk, err := load.WatchDisk(ctx, o.root, due, 0)
	if err != nil {
		return err
	}

	stop := o.begin(ctx, g, &f.impact)
	err = o.awaitExpiry(ctx, g, due, term, f)
	end := time.Now()
	stop()
	f.split(due.Add(-o.baseline), due, end)
	syncs, probeErr := disk.Stop()

	for _, sync := range syncs {
		phase := 0
		if sync.From >= 0 {
			phase = 1
		}
		f.hung[phase] = max(f.hung[phase], sync.Length())
	}

	return errors.Join(err, probeErr, ctx.Err())
}

// lookEvery is the interval at which the remaining keys are counted.
const lookEvery = 500 * time.Millisecond

// awaitExpiry checks that no lease expires early, and then waits until none is left.
func (o *leaseOptions) awaitExpiry(
	ctx context.Context,
	g *group,
	due time.Time,
	term uint64,
	f *leaseFigures,
) (err error) {
	c := g.clients[0]
	pause(ctx, time.Until(due)-o.baseline-time.Second)
	n, err := countLeased(ctx, c)
	if err != nil {
		return err
	}
	if n != o.leases {
		return fmt.Errorf("only %d keys for %d leases, although none has expired", n, o.leases)
	}

	pause(ctx, time.Until(due))
	now, err := raftTerm(ctx, c)
	if f.leaderChanged = now != term; err != nil || f.leaderChanged {
		return err
	}

	written := g.profile(ctx, "leases", goneWithin)
	defer func() { err = errors.Join(err, written()) }()

	for time.Since(due) < o.timeout {
		pause(ctx, lookEvery)
		if f.left, err = countLeased(ctx, c); err != nil {
			return err
		}
		if since := time.Since(due); since%(5*time.Second) < lookEvery || f.left == 0 {
			o.progress("%v after the first expiry, %d leases are left", since.Round(time.Millisecond), f.left)
		}
		if f.left > 0 {
			continue
		}

		list, err := c.Leases(ctx)
		if err != nil {
			return err
		}
		if len(list.Leases) == 0 {
			f.gone = time.Since(due)
			return nil
		}
	}

	return nil
}

// print reports the results of one run.
func (f *leaseFigures) print(name string, o leaseOptions) {
	gone := fmt.Sprintf("gone %v after the first expiry", f.gone.Round(time.Millisecond))
	if f.gone == 0 {
		gone = fmt.Sprintf("NOT GONE after %v: %d keys are left", o.timeout, f.left)
	}
	o.progress("%s: %d leases expiring within %v: %s", name, o.leases, f.width.Round(time.Millisecond), gone)
	o.progress("%s: %v", name, &f.impact)
	o.progress("%s: longest fsync of a separate file: %v before, %v during",
		name, f.hung[0].Round(time.Millisecond), f.hung[1].Round(time.Millisecond))
}

// checkRuns returns an error if the leases were not gone in time in every run, or if a put has failed.
func (o *leaseOptions) checkRuns(all []leaseFigures) error {
	var slower []float64
	gone := time.Duration(0)
	failed := 0
	left := 0

	for i := range all {
		gone, slower = max(gone, all[i].gone), append(slower, all[i].slower())
		failed += all[i].failed
		if all[i].gone == 0 {
			left++
		}
	}

	var errs unmet
	errs.demand(left == 0, "the leases were not gone in %d of %d runs", left, len(all))
	errs.demand(gone <= goneWithin, "the leases were gone after %v, not within %v", gone, goneWithin)
	errs.demand(failed == 0, "%d puts failed", failed)
	if len(errs) == 0 {
		o.progress("met: in %d runs all leases were gone after at most %v; the limit is %v; median p99 ratio %.2f",
			len(all), gone, goneWithin, median(slower))
	}

	return errors.Join(errs...)
}
