package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/internal/members"
)

// joinOptions are the flags of `bench join`.
type joinOptions struct {
	steady
	raftsman       string
	bytesPerSecond int
	history        bool
}

func parseJoin(args []string) (joinOptions, error) {
	var gigabytes float64
	o := joinOptions{
		steady: steady{place: place{conns: 8}, value: 1024, quiet: time.Minute, patience: 15 * time.Minute},
	}
	f := flag.NewFlagSet("bench join", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program")
	f.Float64Var(&gigabytes, "gigabytes", 5, "size of the store: keys and values; the disk needs five times as much")
	f.BoolVar(&o.history, "history", false, "do not compact the filled store, which is then twice as large")
	f.IntVar(&o.bytesPerSecond, "snapshot-bytes-per-second", 0, "passed to every member (0: its default)")
	if err := o.steady.parse(f, args, "the member joins"); err != nil {
		return o, err
	}

	o.keys = keys(gigabytes * 1e9 / float64(o.pairBytes()))
	if o.keys < 1000 {
		return o, errors.New("--gigabytes must be enough for 1000 keys")
	}
	return o, nil
}

// pairBytes returns the size of a key and its value.
func (o *joinOptions) pairBytes() int { return len(o.keys.key(0)) + o.value }

// joinFigures are the results of the measurement.
type joinFigures struct {
	impact
	took                    time.Duration
	parts                   []part // before and during the join
	sent, received, resumed float64
	installed               float64 // size of the installed snapshot in bytes
	state                   float64 // size of all keys and values in bytes
}

// join measures how a new member joins a filled store under load. The snapshot connection is cut once.
func join(ctx context.Context, args []string) (err error) {
	o, err := parseJoin(args)
	if err != nil {
		return err
	}

	program, err := command(o.raftsman)
	if err != nil {
		return err
	}
	if err := o.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.root)) }()

	s := raftsman(program)
	s.Flags = o.memberFlags()
	g, err := o.start(ctx, s, nil)
	if err != nil {
		return err
	}

	figures, err := o.measure(ctx, program, g)
	if err = g.stop(ctx, err); err != nil {
		return err
	}
	return figures.print(o)
}

// defaultKeep is the default number of entries that a member keeps in its log after a snapshot.
const defaultKeep = 10_000

// memberFlags returns the flags for every member. If the store is filled with few entries, the log would still contain
// all of them and the new member would need no snapshot. In that case the members keep fewer entries.
func (o *joinOptions) memberFlags() []string {
	var flags []string
	if entries := o.keys / batch; entries < 4*defaultKeep {
		flags = append(flags, fmt.Sprintf("--log-keep-entries=%d", max(entries/8, 10)))
	}
	if o.bytesPerSecond > 0 {
		flags = append(flags, fmt.Sprintf("--snapshot-bytes-per-second=%d", o.bytesPerSecond))
	}
	return flags
}

func (o *joinOptions) measure(ctx context.Context, program []string, g *group) (f joinFigures, err error) {
	state := float64(o.keys) * float64(o.pairBytes())
	o.progress("filling the store: %d keys, %.2f GB", o.keys, state/1e9)
	if err := o.fill(ctx, g); err != nil {
		return f, err
	}
	if err := o.compact(ctx, g.clients[0]); err != nil {
		return f, err
	}

	settled, err := g.settle(ctx, 5*time.Second, 10*time.Minute)
	if err != nil {
		return f, err
	}

	o.progress("%s", settled)
	found, err := o.findRate(ctx, g)
	if err != nil {
		return f, err
	}

	f.impact, f.state = found, state
	o.progress("capacity %.0f puts/s; continuing with %.0f puts/s", f.capacity, f.rate)
	stop := o.begin(ctx, g, &f.impact)
	pause(ctx, min(o.quiet/3, 10*time.Second)) // let the load settle before the measurement
	quiet := time.Now()
	pause(ctx, o.quiet)
	begin := time.Now()
	err = o.joinOne(ctx, program, g, &f)
	end := time.Now()
	stop()
	f.took = end.Sub(begin)
	f.split(quiet, begin, end)
	f.parts = inParts(f.samples, quiet, begin, end, 10*time.Second)
	return f, err
}

// compact drops the history of the filling, as clients of such a store do regularly. Without that, each value would be
// stored twice, as the current value and in the history, and the store would be twice as large as stated.
func (o *joinOptions) compact(ctx context.Context, client *clientv3.Client) error {
	if o.history {
		return nil
	}

	newest, err := client.Get(ctx, o.keys.key(0), clientv3.WithCountOnly())
	if err == nil {
		_, err = client.Compact(ctx, newest.Header.Revision)
	}
	if err != nil {
		return fmt.Errorf("compact the filled store: %w", err)
	}

	o.progress("history compacted at revision %d", newest.Header.Revision)
	return nil
}

// joinOne starts a fourth member behind a proxy that cuts the connection when half of the state has passed. It adds the
// member and waits until it is a voter.
func (o *joinOptions) joinOne(ctx context.Context, program []string, g *group, f *joinFigures) (err error) {
	ctx, cancel := context.WithTimeout(ctx, o.patience)
	defer cancel()

	m := launch.Layout(g.Dir, o.base, members.Size+1)[members.Size]
	proxy := fmt.Sprintf("127.0.0.1:%d", o.base+39) // the last of the 40 ports
	wire, err := newCutter(proxy, m.Peer, int64(f.state/2))
	if err != nil {
		return err
	}
	defer wire.Close()

	newcomer, err := launch.Start(m.Log,
		slices.Concat(program, m.Args(nil), []string{"--advertise-peer=" + proxy}, o.memberFlags())...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, launch.Stop(time.Minute, newcomer)) }()

	if err := o.admit(ctx, g.clients[0], "http://"+proxy, m.Metrics, wire); err != nil {
		return err
	}
	return f.count(ctx, g, m.Metrics)
}

// admit adds the member as a learner and promotes it as soon as it has caught up.
func (o *joinOptions) admit(ctx context.Context, client *clientv3.Client, url, metrics string, wire *cutter) error {
	var added *clientv3.MemberAddResponse
	err := members.Poll(ctx, 0, func(ctx context.Context) (err error) {
		added, err = client.MemberAddAsLearner(ctx, []string{url})
		return err
	})
	if err != nil {
		return fmt.Errorf("add the new member: %w", err)
	}

	id := added.Member.ID
	o.progress("member %016x added", id)
	cutSeen, mentioned := false, time.Now()

	err = members.Poll(ctx, 0, func(ctx context.Context) error {
		if !cutSeen && wire.cut.Load() {
			cutSeen = true
			o.progress("snapshot connection cut")
		}

		if time.Since(mentioned) > 10*time.Second {
			mentioned = time.Now()
			values, err := members.Metrics(ctx, metrics, "raftsman_snapshot_received_bytes_total",
				"etcd_server_proposals_applied_total")
			if err == nil {
				o.progress("  %.2f GB received, entry %.0f applied", values[0]/1e9, values[1])
			}
		}

		_, err := client.MemberPromote(ctx, id)
		return err
	})
	if err != nil {
		return fmt.Errorf("the new member has not caught up: %w", err)
	}

	o.progress("member %016x promoted", id)
	return nil
}

// count reads the snapshot metrics of all members.
func (f *joinFigures) count(ctx context.Context, g *group, newcomer string) error {
	for _, m := range g.Members {
		values, err := members.Metrics(ctx, m.Metrics, "raftsman_snapshot_sent_bytes_total")
		if err != nil {
			return err
		}
		f.sent += values[0]
	}

	values, err := members.Metrics(
		ctx, newcomer, "raftsman_snapshot_received_bytes_total", "raftsman_snapshot_resumed_total",
		"raftsman_snapshots_installed_total", "raftsman_snapshot_installed_bytes_total")
	if err != nil {
		return err
	}

	f.received = values[0]
	f.resumed = values[1]
	f.installed = values[3]
	if values[2] != 1 {
		return fmt.Errorf("the new member installed %.0f snapshots, want 1", values[2])
	}
	return nil
}

// part summarizes the puts in a part of the measured time.
type part struct {
	after           time.Duration // start, relative to the join; may be negative
	p50, p99, worst time.Duration
}

// inParts divides [from, to) into parts of the given length, aligned to zero, and summarizes the puts in each. It omits
// parts without puts.
func inParts(all []sample, from, zero, to time.Time, length time.Duration) []part {
	var parts []part
	for at := zero.Add(from.Sub(zero).Truncate(length)); at.Before(to); at = at.Add(length) {
		end := at.Add(length)
		if end.After(to) {
			end = to
		}
		if took := between(all, at, end); len(took) > 0 {
			parts = append(parts, part{
				at.Sub(zero), percentile(took, 0.5), percentile(took, 0.99), percentile(took, 1),
			})
		}
	}
	return parts
}

// print reports the results. It returns an error for every requirement that is not met.
func (f *joinFigures) print(o joinOptions) error {
	o.progress("join: %v for %.2f GB of keys and values", f.took.Round(time.Millisecond), f.state/1e9)
	o.progress("snapshot: %.0f bytes; %.0f sent, %.3f of its size, %.0f received; resumed %.0f times",
		f.installed, f.sent, ratio(f.sent, f.installed), f.received, f.resumed)
	o.progress("%v", &f.impact)
	for _, part := range f.parts {
		o.progress("  %+.0f s: p50 %v, p99 %v, slowest %v", part.after.Seconds(), part.p50.Round(time.Millisecond),
			part.p99.Round(time.Millisecond), part.worst.Round(time.Millisecond))
	}

	var errs unmet
	errs.demand(f.took <= 10*time.Minute, "joining took longer than 10 minutes")
	errs.demand(f.resumed >= 1 && max(f.received, f.sent) <= 1.02*f.installed,
		"the interrupted snapshot was sent again: %.3f of its size", ratio(f.sent, f.installed))
	errs.demand(f.slower() <= 2, "the p99 of puts during the join is %.2f times that before; the limit is 2",
		f.slower())
	errs.demand(f.failed == 0, "%d puts failed", f.failed)
	if len(errs) == 0 {
		o.progress("met: joined within 10 minutes, snapshot resumed, p99 at most twice that before")
	}

	return errors.Join(errs...)
}
