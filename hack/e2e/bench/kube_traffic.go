package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

// watchedTypes is the number of types that an API server watches. Only three of them are written.
const watchedTypes = 60

// traffic is a period in which an API server writes, watches and compacts.
type traffic struct {
	duration     time.Duration
	rate         float64 // writes of Pods per second; 0 for as many as possible
	compactEvery time.Duration
	readEvery    time.Duration // interval of full reads; 0 for none

	began   time.Time
	reading atomic.Int64 // revision of the full read that is running, or 0

	// The results, complete when run returns.
	writes        []timedWrite
	elapsed       time.Duration // until the last response to a write
	compactions   int
	fullReads     []float64 // their durations in seconds
	watchRestarts atomic.Int64
	idleRestarts  atomic.Int64 // the part of watchRestarts for types without writes
	arrivals      struct {
		sync.Mutex
		at map[int64]time.Duration // time of each event since began, by revision
	}
}

// timedWrite is a write with the time at which it was scheduled and the time of its response, both since traffic.began.
type timedWrite struct {
	written
	due, done time.Duration
}

// run sends the traffic. Watches go to one follower; full reads and compactions go to the other.
func (tr *traffic) run(ctx context.Context, t *kubeTrial) error {
	if err := t.connectWriters(writeTimeout, 0, 1, 2); err != nil {
		return err
	}
	reader, err := t.dial(t.followers[1])
	if err != nil {
		return err
	}

	all, ctx := errgroup.WithContext(ctx)
	watching, stopWatches := context.WithCancel(ctx)
	defer stopWatches()

	tr.arrivals.at = map[int64]time.Duration{}
	watches, err := openWatches(watching, t)
	if err != nil {
		return err
	}

	tr.began = time.Now()
	for _, w := range watches {
		all.Go(func() error { return tr.receive(watching, w, t.progress) })
	}
	all.Go(func() error { return tr.compact(ctx, reader) })
	all.Go(func() error { return tr.readInFull(ctx, reader, t.api.kinds) })
	all.Go(func() error {
		defer stopWatches()
		if err := tr.write(ctx, t.writers); err != nil || tr.rate == 0 {
			return err
		}
		return tr.awaitEvents(ctx)
	})

	return all.Wait()
}

// write lets all writers send the mix. At a fixed rate each follows a schedule, and sends every scheduled write however
// late it is.
func (tr *traffic) write(ctx context.Context, writers []*writer) error {
	parts := make([][]timedWrite, len(writers))
	all, ctx := errgroup.WithContext(ctx)

	for i, w := range writers {
		all.Go(func() error {
			for n := i; ; n += len(writers) {
				due := time.Since(tr.began)
				if tr.rate > 0 {
					due = scheduled(n, tr.rate)
				}
				if due >= tr.duration {
					return nil
				}
				if tr.rate > 0 {
					tr.waitUntil(ctx, due)
				}

				result, err := w.next(ctx)
				if err != nil {
					return err
				}
				parts[i] = append(parts[i], timedWrite{result, due, time.Since(tr.began)})
			}
		})
	}

	err := all.Wait()
	tr.elapsed = time.Since(tr.began)
	tr.writes = slices.Concat(parts...)
	return err
}

// scheduled returns the time of write n of the mix, at the given number of writes of Pods per second.
func scheduled(n int, rate float64) time.Duration {
	return time.Duration(float64(n) * podWrites / writesPerRound / rate * float64(time.Second))
}

func (tr *traffic) waitUntil(ctx context.Context, at time.Duration) {
	pause(ctx, at-time.Since(tr.began))
}

// compact compacts at every interval, to the revision of one interval before. It keeps the revision of a running full
// read, which cannot be overtaken at an API server's interval of five minutes either.
func (tr *traffic) compact(ctx context.Context, conn *grpc.ClientConn) error {
	var previous, compacted int64
	for at := tr.compactEvery / 2; at < tr.duration; at += tr.compactEvery {
		tr.waitUntil(ctx, at)
		target := min(previous, cmp.Or(tr.reading.Load(), previous))

		err := insist(ctx, func(ctx context.Context) (err error) {
			previous, err = currentRevision(ctx, conn)
			return err
		})
		if err == nil && target > compacted {
			err = compactTo(ctx, conn, &pb.CompactionRequest{Revision: target})
			compacted = target
			tr.compactions++
		}
		if err != nil {
			return fmt.Errorf("compact: %w", err)
		}
	}
	return nil
}

// compactTo compacts the history, unless it is already compacted at that revision.
func compactTo(ctx context.Context, conn *grpc.ClientConn, request *pb.CompactionRequest) error {
	return insist(ctx, func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Compact(ctx, request)
		if errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
			return nil
		}
		return err
	})
}

// insist calls do until it succeeds, for at most writeTimeout. An overloaded member may reject any request.
func insist(ctx context.Context, do func(context.Context) error) error {
	return members.Wait{Limit: writeTimeout}.Until(ctx, do)
}

// readInFull reads the cached types at a fixed revision, once in every interval. A read that is due while the previous
// one runs begins after it.
func (tr *traffic) readInFull(ctx context.Context, conn *grpc.ClientConn, k kinds) error {
	if tr.readEvery == 0 {
		return nil
	}

	for at := tr.readEvery / 3; max(at, time.Since(tr.began)) < tr.duration; at += tr.readEvery {
		tr.waitUntil(ctx, at)
		began := time.Now()
		revision, err := currentRevision(ctx, conn)
		if err != nil {
			return err
		}

		tr.reading.Store(revision)
		for _, prefix := range []string{k.pods.Prefix, k.leases.Prefix} {
			if _, err := list(ctx, conn, prefix, revision, fullReadPage); err != nil {
				return err
			}
		}
		tr.reading.Store(0)

		tr.fullReads = append(tr.fullReads, time.Since(began).Seconds())
	}
	return nil
}

// typeWatch is the watch of one type, on a connection of its own.
type typeWatch struct {
	conn   *grpc.ClientConn
	prefix string
	stream pb.Watch_WatchClient
	cancel func() // ends stream

	idle            bool // the type is never written
	withoutPrevious bool
	start           int64 // the first revision; 0 for the next one
}

// openWatches returns a watch for each type. They end with ctx.
func openWatches(ctx context.Context, t *kubeTrial) (all []*typeWatch, err error) {
	prefixes := []string{t.api.pods.Prefix, t.api.leases.Prefix, t.api.events.Prefix}
	writtenTypes := len(prefixes)
	for len(prefixes) < watchedTypes {
		prefixes = append(prefixes, fmt.Sprintf("/registry/type%d/", len(prefixes)))
	}

	for i, prefix := range prefixes {
		w := &typeWatch{prefix: prefix, idle: i >= writtenTypes}
		if w.conn, err = t.dial(t.followers[0]); err != nil {
			return nil, err
		}
		if err := w.open(ctx); err != nil {
			return nil, fmt.Errorf("watch %s: %w", prefix, err)
		}
		all = append(all, w)
	}
	return all, nil
}

// open starts the watch, and waits until the member has created it.
func (w *typeWatch) open(ctx context.Context) (err error) {
	ctx, w.cancel = context.WithCancel(clientv3.WithRequireLeader(ctx))
	w.stream, err = pb.NewWatchClient(w.conn).Watch(ctx,
		grpc.ForceCodecV2(newSkimCodec()), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}

	create := &pb.WatchCreateRequest{
		Key:            []byte(w.prefix),
		RangeEnd:       []byte(clientv3.GetPrefixRangeEnd(w.prefix)),
		StartRevision:  w.start,
		PrevKv:         !w.withoutPrevious,
		ProgressNotify: true,
	}
	err = w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	if err != nil {
		return err
	}
	return w.stream.RecvMsg(&notification{})
}

// receive records the arrival of events until ctx ends. If the member ends the watch, as it does when a compaction
// overtakes it, the watch starts again at the current revision.
func (tr *traffic) receive(ctx context.Context, w *typeWatch, progress func(string, ...any)) error {
	for {
		var n notification
		err := w.stream.RecvMsg(&n)
		now := time.Since(tr.began)

		if (err != nil || n.canceled) && ctx.Err() == nil {
			if w.idle {
				tr.idleRestarts.Add(1)
			}
			if tr.watchRestarts.Add(1)%watchedTypes == 1 { // a member may end all at once
				progress("    the watch of %s has ended: compacted at %d, error %v", w.prefix, n.compacted, err)
			}
			err = members.Wait{}.Until(ctx, func(ctx context.Context) error {
				w.cancel()
				return w.open(ctx)
			})
		}
		if err != nil {
			return nil // ctx has ended
		}

		tr.arrivals.Lock()
		for _, revision := range n.revisions {
			tr.arrivals.at[revision] = now
		}
		tr.arrivals.Unlock()
	}
}

// arrival returns the time at which the event of a revision has arrived, if it has.
func (tr *traffic) arrival(revision int64) (at time.Duration, ok bool) {
	tr.arrivals.Lock()
	defer tr.arrivals.Unlock()

	at, ok = tr.arrivals.at[revision]
	return at, ok
}

// awaitEvents waits until the watches have received an event for each write.
func (tr *traffic) awaitEvents(ctx context.Context) error {
	if n := tr.watchRestarts.Load(); n > 0 {
		return fmt.Errorf("the member has ended %d watches: choose a lower --rate", n)
	}

	return insist(ctx, func(context.Context) error {
		tr.arrivals.Lock()
		defer tr.arrivals.Unlock()

		if missing := len(tr.writes) - len(tr.arrivals.at); missing > 0 {
			return fmt.Errorf("the watches have not received the events of %d writes", missing)
		}
		return nil
	})
}

// latencies returns the sorted times from the scheduled time of each write to its response, and to its event.
func (tr *traffic) latencies() (writes, events []time.Duration) {
	for _, w := range tr.writes {
		writes = append(writes, w.done-w.due)
		if arrived, ok := tr.arrivals.at[w.revision]; ok {
			events = append(events, arrived-w.due)
		}
	}

	slices.Sort(writes)
	slices.Sort(events)
	return writes, events
}

// podRate returns the number of writes of Pods per second: overall, and in each whole second.
func (tr *traffic) podRate() (overall float64, each curve) {
	each = make(curve, tr.duration/time.Second)
	for second := range each {
		each[second].X = float64(second) + 0.5
	}

	for _, w := range tr.writes {
		if !w.isPod {
			continue
		}
		overall++
		if second := int(w.done / time.Second); second < len(each) {
			each[second].Y++
		}
	}
	return overall / tr.elapsed.Seconds(), each
}

// deliveredPodRate returns the number of writes of Pods per second whose events have arrived.
func (tr *traffic) deliveredPodRate() float64 {
	delivered := 0.0
	for _, w := range tr.writes {
		if _, ok := tr.arrival(w.revision); ok && w.isPod {
			delivered++
		}
	}
	return delivered / tr.elapsed.Seconds()
}

// p99EachSecond returns the p99 of the writes that were scheduled in each whole second, in milliseconds.
func (tr *traffic) p99EachSecond() curve {
	seconds := make([][]time.Duration, tr.duration/time.Second)
	for _, w := range tr.writes {
		if second := int(w.due / time.Second); second < len(seconds) {
			seconds[second] = append(seconds[second], w.done-w.due)
		}
	}

	points := make(curve, len(seconds))
	for second, took := range seconds {
		slices.Sort(took)
		points[second].X = float64(second) + 0.5
		points[second].Y = milliseconds(percentile(took, 0.99))
	}
	return points
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
