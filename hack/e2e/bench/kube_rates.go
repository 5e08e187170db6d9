package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"gonum.org/v1/plot/plotter"

	"raftsman.dev/hack/e2e/lib/members"
)

// levelBy is the factor by which disk use may grow from the third to the last quarter of a run and still count as
// level. Growth at a constant rate from an empty disk gives 1.4. Events do not expire in a run, and add a few percent.
const levelBy = 1.1

// eventsInTime is the percentage of the events that the watches must have received when the writes end. A member that
// drops its watches does less work for each write, and its rate is of no use to an API server.
const eventsInTime = 99

// dropHistory compacts the history of earlier parts, and lets the members finish that work.
func (t *kubeTrial) dropHistory(ctx context.Context) error {
	conn, err := t.dial(t.leader)
	if err != nil {
		return err
	}

	revision, err := currentRevision(ctx, conn)
	if err != nil {
		return err
	}

	request := &pb.CompactionRequest{Revision: revision, Physical: t.isEtcd()} // before its defragmentation
	if err := compactTo(ctx, conn, request); err != nil {
		return err
	}
	return t.rest(ctx)
}

// defragment shrinks etcd's files, which would otherwise keep the size that the history of earlier parts has needed.
func (t *kubeTrial) defragment(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	for member := range t.cluster.Members {
		conn, err := t.dial(member)
		if err != nil {
			return err
		}
		all.Go(func() error {
			_, err := pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{})
			return err
		})
	}
	return all.Wait()
}

// highestRate lets every writer send the mix without a pause, with watches and compactions.
func (t *kubeTrial) highestRate(ctx context.Context) error {
	if err := t.dropHistory(ctx); err != nil {
		return err
	}

	if t.isEtcd() {
		if err := t.defragment(ctx); err != nil {
			return fmt.Errorf("defragment: %w", err)
		}
	}

	bytesBefore := deviceWrites(t.root)
	retriesBefore := t.api.retries.Load()
	cpuBefore, err := t.group.CPU()
	if err != nil {
		return err
	}

	sampling, stop := context.WithCancel(ctx)
	memory := t.group.watchMemory(sampling)
	disk := make(chan curve, 1)
	go func() { disk <- t.watchDisk(sampling) }()

	tr := &traffic{duration: t.highest, compactEvery: t.compactEvery}
	written := t.group.profile(ctx, "highest", t.highest)
	err = tr.run(ctx, t)
	stop()

	cpu, cpuErr := t.group.CPU()
	if err := errors.Join(err, cpuErr, written()); err != nil {
		return err
	}

	const row = "highest rate"
	writes := float64(len(tr.writes))
	bytes := deviceWrites(t.root) - bytesBefore
	received := 100 * float64(len(tr.arrivals.at)) / writes
	rate, rates := tr.podRate()
	if t.rate == 0 {
		t.rate = rate / 2
	}

	t.record(figure{row, "writes of Pods", "/s", 0, bar{}}, rate)
	t.record(figure{row, "with delivered events", "/s", 0, atLeast(1.5)}, tr.deliveredPodRate())
	t.record(figure{row, "server CPU for each write", "us", 0, atMost(0.65)}, 1e6*(cpu-cpuBefore).Seconds()/writes)
	t.record(figure{row, "written to disk for each", "KB", 1, atMost(0.7)}, bytes/1e3/writes)
	t.record(figure{row, "peak anonymous memory", "MiB", 0, atMost(0.8)}, mebibytes(memory.Load()))
	t.recordDisk(row, <-disk)
	t.record(figure{row, "compactions", "", 0, bar{}}, float64(tr.compactions))
	t.record(figure{row, "events received in time", "%", 1, ownAtLeast(eventsInTime)}, received)
	t.record(figure{row, "watches ended", "", 0, bar{}}, float64(tr.watchRestarts.Load()))
	t.record(figure{row, "idle watches ended", "", 0, ownAtMost(0)}, float64(tr.idleRestarts.Load()))
	t.record(figure{row, "attempts failed", "", 0, bar{}}, float64(t.api.retries.Load()-retriesBefore))
	t.addCurve(chart{"kube-rate.svg", "Writes of Pods at the highest rate", "per second"}, rates)
	return nil
}

// watchDisk returns the average disk use of a member in MB, twice a second until ctx ends.
func (t *kubeTrial) watchDisk(ctx context.Context) (points curve) {
	const every = 500 * time.Millisecond
	for began := time.Now(); ctx.Err() == nil; pause(ctx, every) {
		megabytes := 0.0
		for _, m := range t.cluster.Members {
			megabytes += members.Allocated(m.Dir) / 1e6 / float64(len(t.cluster.Members))
		}

		points = append(points, plotter.XY{X: time.Since(began).Seconds(), Y: megabytes})
		if len(points)%60 == 0 {
			t.progress("    %.0f s of %v: a member has %.0f MB", time.Since(began).Seconds(), t.highest, megabytes)
		}
	}
	return points
}

// recordDisk records the disk use at the end and its growth in the second half. Both are averages, because disk use
// rises and falls with every compaction.
func (t *kubeTrial) recordDisk(row string, points curve) {
	end := t.highest.Seconds()
	last := meanBetween(points, end-t.compactEvery.Seconds(), end)
	growth := meanBetween(points, 0.75*end, end) / meanBetween(points, 0.5*end, 0.75*end)

	t.record(figure{row, "disk of a member at the end", "MB", 0, atMost(0.5)}, last)
	t.record(figure{row, "disk, 4th to 3rd quarter", "", 2, ownAtMost(levelBy)}, growth)
	t.addCurve(chart{"kube-disk.svg", "Disk of a member at the highest rate", "MB"}, points)
}

// meanBetween returns the mean of Y for X from from up to to, or NaN if there is no such point.
func meanBetween(points curve, from, to float64) float64 {
	var sum, count float64
	for _, p := range points {
		if p.X >= from && p.X < to {
			sum += p.Y
			count++
		}
	}
	return ratio(sum, count)
}

// fixedRate sends the mix on a schedule, with watches, compactions and full reads.
func (t *kubeTrial) fixedRate(ctx context.Context) error {
	if t.rate == 0 {
		return errors.New("the highest rate is unknown: set --rate")
	}
	if err := t.dropHistory(ctx); err != nil {
		return err
	}

	tr := &traffic{duration: t.fixed, rate: t.rate, compactEvery: t.compactEvery, readEvery: t.readEvery}
	written := t.group.profile(ctx, "fixed", t.fixed)
	if err := errors.Join(tr.run(ctx, t), written()); err != nil {
		return err
	}

	const row = "fixed rate"
	writes, events := tr.latencies()
	t.record(figure{row, "write p50", "ms", 1, bar{}}, milliseconds(percentile(writes, 0.5)))
	t.record(figure{row, "write p99", "ms", 1, atMost(0.6)}, milliseconds(percentile(writes, 0.99)))
	t.record(figure{row, "watch delay p50", "ms", 1, bar{}}, milliseconds(percentile(events, 0.5)))
	t.record(figure{row, "watch delay p99", "ms", 1, atMost(0.6)}, milliseconds(percentile(events, 0.99)))
	t.record(figure{row, "full read", "s", 2, bar{}}, median(tr.fullReads))
	t.addCurve(chart{"kube-latency.svg", "p99 of writes at the fixed rate, for each second", "ms"}, tr.p99EachSecond())
	return nil
}

// smallKeys measures the peak memory in the row "put, 64 clients" of `make bench`, on a new cluster for each size.
func (t *kubeTrial) smallKeys(ctx context.Context) error {
	t.progress("  %s: %s", t.subject.Name, smallPart)
	for _, k := range []keys{10_000, 100_000} {
		p := t.plan
		p.keys = k
		p.filter.only = puts(k, valueBytes, 64).name

		m, err := p.measure(ctx, t.subject, t.seed)
		if err := errors.Join(err, errors.Join(m.failures...)); err != nil {
			return err
		}

		row := fmt.Sprintf("puts to %d small keys", k)
		t.record(figure{row, "peak anonymous memory", "MiB", 0, atMost(1.2)}, m.values[peakAnonymous])
	}
	return nil
}
