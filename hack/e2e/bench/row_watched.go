package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// eventGrace is how long after the last response an event still counts as delivered.
	eventGrace = 250 * time.Millisecond
	// maxOpenWrites bounds the writes in flight at a fixed rate. Further writes wait, and that counts as their latency.
	maxOpenWrites = 2000

	// The other client of a watchedLoad puts and watches this key.
	otherKey           = "other"
	otherPutsPerSecond = 20
)

// previousValueRows update more data than fits into the page cache, so that a watch needs the volume for each event.
func previousValueRows(scale, rate float64) []workload {
	highest := watchedLoad{
		name:     "prev_kv, highest rate",
		keys:     scaled(keys(60_000), scale),
		size:     objectBytes,
		duration: scaled(15*time.Second, scale),
		watches:  1,
	}
	fixed := highest
	fixed.name = fmt.Sprintf("prev_kv, %v updates a second", rate)
	fixed.rate = rate

	return []workload{
		{name: fixed.name, observe: fixed.observe, setUp: preload(fixed.keys, int(fixed.keys), objectBytes)},
		{name: highest.name, observe: highest.observe},
	}
}

// watchedLoad updates random keys through all members, while clients of one follower watch with prev_kv. Another client
// of that follower puts and watches one small key. Each watch has its own connection.
type watchedLoad struct {
	name     string
	keys     keys
	size     int     // of a value
	rate     float64 // updates per second; 0 for as many as the writers can send
	writers  int     // with the rate 0; 0 for manyWriters
	duration time.Duration

	watches     int // of all keys
	idleWatches int // of prefixes without writes
	// lateBy is how long after the first update the watches of all keys are opened.
	lateBy time.Duration
	// meanwhile, if not nil, runs during the updates, with a connection to the follower.
	meanwhile func(context.Context, *trial, *grpc.ClientConn) error
}

// watchedRun is one run of a watchedLoad. All its times count from began.
type watchedRun struct {
	watchedLoad
	began time.Time
	ended time.Duration // when the wait for events has ended

	updates, otherPuts writeLog
	receivers          []*traffic // the arrivals at each watch: of otherKey, of all keys, and the idle ones
}

// writeLog holds the outcomes of writes.
type writeLog struct {
	mu         sync.Mutex
	succeeded  []timedWrite
	failed     int
	firstError error
}

// observe runs the load and records its figures.
func (l watchedLoad) observe(ctx context.Context, t *trial) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	member, err := t.group.follower(ctx)
	if err != nil {
		return err
	}
	watches, err := l.openWatches(ctx, t.group, member)
	if err != nil {
		return err
	}

	volumeIO := func() (members.IO, error) { return members.IO{}, nil }
	if t.group.volumes != nil {
		volumeIO = t.group.volumes[member].IO
	}
	before, err := volumeIO()
	if err != nil {
		return err
	}

	r := &watchedRun{watchedLoad: l}
	peak := watchPeak(ctx, func() (uint64, error) { return t.group.MemberMemory(member) })
	written := t.group.profile(ctx, l.name, l.duration)
	err = r.run(ctx, t, watches)
	after, countErr := volumeIO()
	if err := errors.Join(err, countErr, written()); err != nil {
		return err
	}

	r.record(t)
	t.add(figure{l.name, "peak anonymous of the member", "MiB", 0, bar{}}, mebibytes(peak.Load()))
	if l.lateBy > 0 {
		r.recordCatchUp(t)
	}
	if t.group.volumes != nil {
		t.recordVolume(l.name, after.Plus(-1, before), r.ended.Seconds())
	}
	return nil
}

// openWatches returns the watches in the order of watchedRun.receivers. They end with ctx.
func (l watchedLoad) openWatches(ctx context.Context, g *group, member int) (all []*typeWatch, err error) {
	prefixes := append([]string{otherKey}, slices.Repeat([]string{keyPrefix}, l.watches)...)
	for i := range l.idleWatches {
		prefixes = append(prefixes, fmt.Sprintf("idle/%d/", i))
	}

	for _, prefix := range prefixes {
		w := &typeWatch{prefix: prefix, withoutPrevious: prefix == otherKey}
		if w.conn, err = g.dial(member); err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = w.conn.Close() }) // fails only if it is already closed

		if l.lateBy > 0 && prefix == keyPrefix { // see openLate
			w.start, err = currentRevision(ctx, w.conn)
			w.start++
		} else {
			err = w.open(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("watch %s: %w", prefix, err)
		}
		all = append(all, w)
	}
	return all, nil
}

// run sends the writes and waits for their events, for at most eventGrace. The watches receive until ctx ends.
func (r *watchedRun) run(ctx context.Context, t *trial, watches []*typeWatch) error {
	r.began = time.Now()
	var opening errgroup.Group
	for _, w := range watches {
		receiver := &traffic{began: r.began}
		receiver.arrivals.at = map[int64]time.Duration{}
		r.receivers = append(r.receivers, receiver)

		opening.Go(func() error {
			if err := r.openLate(ctx, w); err != nil {
				return err
			}
			go func() { _ = receiver.receive(ctx, w, t.progress) }() // it retries after each error
			return nil
		})
	}

	var writers sync.WaitGroup
	seed := rand.Uint64() // with the keys of the previous row, the values would be in the page cache
	writers.Go(func() {
		r.send(ctx, &r.updates, r.rate, func(n int) (*pb.PutResponse, error) {
			random := rand.New(rand.NewPCG(seed, uint64(n)))
			put := &pb.PutRequest{Key: []byte(r.keys.key(random.IntN(int(r.keys)))), Value: make([]byte, r.size)}
			fillRandom(put.Value, random)
			return pb.NewKVClient(t.group.clients[n%len(t.group.clients)].ActiveConnection()).Put(ctx, put)
		})
	})
	writers.Go(func() {
		r.send(ctx, &r.otherPuts, otherPutsPerSecond, func(n int) (*pb.PutResponse, error) {
			put := &pb.PutRequest{Key: []byte(otherKey), Value: fmt.Append(nil, n)}
			return pb.NewKVClient(watches[0].conn).Put(ctx, put)
		})
	})

	var err error
	if r.meanwhile != nil {
		err = r.meanwhile(ctx, t, watches[len(watches)-1].conn)
	}
	writers.Wait()

	r.awaitEvents(ctx)
	r.ended = time.Since(r.began)
	return errors.Join(err, opening.Wait(), ctx.Err(), t.group.Ended())
}

// send calls put at the given rate, whether or not earlier calls have ended. With the rate 0, it keeps one call for
// each writer in flight.
func (r *watchedRun) send(ctx context.Context, log *writeLog, rate float64, put func(int) (*pb.PutResponse, error)) {
	var open errgroup.Group
	open.SetLimit(cmp.Or(r.writers, manyWriters))
	if rate > 0 {
		open.SetLimit(maxOpenWrites)
	}

	for n := 0; ctx.Err() == nil; n++ {
		due := time.Since(r.began)
		if rate > 0 {
			due = time.Duration(float64(n) / rate * float64(time.Second))
			pause(ctx, due-time.Since(r.began))
		}
		if due >= r.duration {
			break
		}

		open.Go(func() error {
			response, err := put(n)
			log.add(timedWrite{written{revision: response.GetHeader().GetRevision()}, due, time.Since(r.began)}, err)
			return err
		})
	}
	log.firstError = open.Wait()
}

func (l *writeLog) add(w timedWrite, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if err != nil {
		l.failed++
		return
	}
	l.succeeded = append(l.succeeded, w)
}

func (r *watchedRun) awaitEvents(ctx context.Context) {
	// Missing events are a result, not an error.
	_ = members.Wait{Limit: eventGrace}.Until(ctx, func(context.Context) error {
		if updates, other := r.deliveries(time.Since(r.began)); updates.missing+other.missing > 0 {
			return errors.New("events are missing")
		}
		return nil
	})
}

// deliveries returns what the watches have received of the updates, and of the other client's puts, until end.
func (r *watchedRun) deliveries(end time.Duration) (updates, other delivery) {
	updates = deliveryOf(r.updates.succeeded, r.receivers[1:1+r.watches], end)
	other = deliveryOf(r.otherPuts.succeeded, r.receivers[:1], end)
	return updates, other
}

// delivery describes writes and their events. An event that is missing at the end counts as if it arrived then, so the
// delays are lower bounds in that case.
type delivery struct {
	missing       int             // writes whose event some watch lacks
	responses     []time.Duration // from the scheduled time of each write to its response
	delays        []time.Duration // from the scheduled time to the event at the slowest watch
	afterResponse []time.Duration // from the response to that event
}

func deliveryOf(writes []timedWrite, receivers []*traffic, end time.Duration) (d delivery) {
	for _, w := range writes {
		var last time.Duration
		for _, receiver := range receivers {
			arrived, ok := receiver.arrival(w.revision)
			if !ok || arrived > end {
				d.missing++
				last = end
				break
			}
			last = max(last, arrived)
		}

		d.responses = append(d.responses, w.done-w.due)
		d.delays = append(d.delays, last-w.due)
		d.afterResponse = append(d.afterResponse, max(0, last-w.done))
	}
	return d
}

func (r *watchedRun) record(t *trial) {
	updates, other := r.deliveries(r.ended)
	succeeded := float64(len(r.updates.succeeded))
	delivered := succeeded - float64(updates.missing)

	var ended int64
	for _, receiver := range r.receivers {
		ended += receiver.watchRestarts.Load()
	}
	if err := errors.Join(r.updates.firstError, r.otherPuts.firstError); err != nil {
		t.progress("    a write has failed: %v", err)
	}

	// At the highest rate, the writes may outrun the watch: watchers never slow writes.
	var share, delay bar
	if r.rate > 0 {
		share = ownAtLeast(100)
		delay = ownAtMost(milliseconds(eventGrace))
	}

	p99 := func(quantity string, asked bar, all []time.Duration) {
		slices.Sort(all)
		t.recordFigure(figure{r.name, quantity + " p99", "ms", 1, asked}, milliseconds(percentile(all, 0.99)))
	}
	t.recordFigure(figure{r.name, "rate with delivered events", "/s", 0, bar{}}, delivered/r.ended.Seconds())
	t.recordFigure(figure{r.name, "events delivered", "%", 2, share}, 100*delivered/succeeded)
	p99("write", bar{}, updates.responses)
	p99("put to event", delay, updates.delays)
	p99("other watch, put to event", bar{}, other.delays)
	p99("other watch, response to event", ownAtMost(100), other.afterResponse)
	t.add(figure{r.name, "writes failed", "", 0, ownAtMost(0)}, float64(r.updates.failed+r.otherPuts.failed))
	t.add(figure{r.name, "watches ended", "", 0, ownAtMost(0)}, float64(ended))
}
