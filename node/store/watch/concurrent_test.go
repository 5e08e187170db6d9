package watch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"raftsman.dev/node/store/kv"
)

// stressTest is a running hub and its store. The store is written to while clients connect, read, cancel and
// disconnect.
type stressTest struct {
	hub     *Hub
	store   *store
	written chan struct{} // closed when the writer is done
}

// write publishes random revisions, with an occasional compaction or snapshot installation.
func (c *stressTest) write(rng *rand.Rand, revisions int) {
	defer close(c.written)
	for i := range revisions {
		k := rng.IntN(20)
		changes := []kv.KeyValue{put(k, fmt.Sprint(i)), put(20+rng.IntN(20), "x")}
		if rng.IntN(5) == 0 {
			changes[0].Value = nil
		}

		published := c.store.write(func() bool { return rng.IntN(2) == 0 }, changes)
		revision, _ := c.store.revisions()
		switch {
		case i%500 == 250:
			c.hub.Publish(kv.Changes{Revision: published.Revision, Compacted: published.Compacted, Switched: true})
		case i%300 == 299:
			c.hub.Publish(published)
			c.hub.Publish(c.store.compact(revision - 200))
		default:
			c.hub.Publish(published)
		}

		c.hub.Tick(time.Unix(int64(i), 0))
	}
}

// runClient creates watchers of all kinds and checks each response against the store. It keeps one progress request
// open, and stops when a progress response (ID -1) shows that it has received the writer's last revision.
func (c *stressTest) runClient(ctx context.Context, seed uint64) error {
	rng := rand.New(rand.NewPCG(seed, 2))
	cl := newClient(c.hub, c.store)
	defer cl.stream.Close()

	for range 20 {
		r := randomRequest(rng, 40, 10)
		r.Start = kv.Revision(rng.IntN(3))
		id, err := cl.stream.Watch(ctx, r)
		if err != nil {
			return err
		}
		cl.live[id] = &expectation{id: id, request: r, next: r.Start}
	}

	cl.requestProgress(1)
	for len(cl.live) > 0 {
		r, err := cl.stream.Next(ctx)
		if err != nil {
			return err
		}
		cl.stream.Extend(&r, rng.IntN(1<<20))
		if err := cl.check(r); err != nil {
			return err
		}
		if r.ID != -1 {
			continue
		}

		select {
		case <-c.written:
			if revision, _ := c.store.revisions(); r.Revision >= revision {
				return nil
			}
		default:
		}

		cl.stream.Progress()
	}

	return nil
}

// churn opens streams, cancels watchers and closes the streams without reading everything, until the writer is done.
func (c *stressTest) churn(ctx context.Context, seed uint64) error {
	rng := rand.New(rand.NewPCG(seed, 3))
	for {
		s := c.hub.Stream()
		for range 10 {
			id, err := s.Watch(ctx, randomRequest(rng, 40, 10))
			if err != nil {
				return err
			}
			if _, err := s.Cancel(ctx, id-int64(rng.IntN(2))); err != nil {
				return err
			}
			if _, err := s.Next(ctx); err != nil {
				return err
			}
		}

		s.Progress()
		s.Close()
		if _, err := s.Next(ctx); !errors.Is(err, ErrClosed) {
			return fmt.Errorf("Next on a closed stream: error = %w, want ErrClosed", err)
		}

		c.hub.Stats()
		select {
		case <-c.written:
			return nil
		default:
		}
	}
}

// Each client receives exactly its events while other goroutines write, and create and cancel watchers.
func TestConcurrentWatchers(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	c := &stressTest{store: newStore(), written: make(chan struct{})}
	// The memory limits are small, so that watchers often fall behind and have to read the store's history. The hub is
	// created without its goroutine, so that the internal limits can be changed before the goroutine starts.
	c.hub = NewStepped(Options{
		History:          c.store.view,
		Revision:         1,
		RingBytes:        10_000,
		StreamBytes:      5_000,
		QueueBytes:       10_000,
		ProgressInterval: time.Second,
		Rand:             rand.New(rand.NewPCG(1, 1)),
	})

	// While the queues are full, the hub replaces events above reservedBytes by placeholders, and the client reads the
	// events from the store. Every event is larger than 100 bytes, so this path is used often.
	c.hub.limits.reservedBytes = 100
	// Never end a stream as unread, because this test ticks much faster than its clients read.
	c.hub.limits.unreadTicks = math.MaxInt64
	c.hub.running.Go(c.hub.pump.run)
	var all sync.WaitGroup
	for seed := range uint64(8) {
		all.Go(func() {
			if err := c.runClient(ctx, seed); err != nil {
				t.Errorf("client %d: %v", seed, err)
			}
		})
	}

	for seed := range uint64(2) {
		all.Go(func() {
			if err := c.churn(ctx, seed); err != nil {
				t.Errorf("churning client %d: %v", seed, err)
			}
		})
	}

	c.write(rand.New(rand.NewPCG(0, 0)), 1500)
	all.Wait()
	// Close is idempotent, and releases everything.
	c.hub.Close()
	c.hub.Close()
	if _, err := c.hub.Stream().Watch(ctx, Request{}); !errors.Is(err, ErrClosed) {
		t.Errorf("Watch on a closed hub: error = %v, want ErrClosed", err)
	}
	wantNothingQueued(t, c.hub)
	wantNoOpenViews(t, c.store)
	if got := c.hub.Stats().Streams; got != 0 {
		t.Errorf("Streams after Close = %d, want 0", got)
	}
}

// Close wakes all callers that wait for a response.
func TestCloseWakesReaders(t *testing.T) {
	s := newStore()
	h := New(Options{History: s.view, Revision: 1})
	const readers = 3
	errs := make(chan error, readers)
	stream := h.Stream()

	for range readers {
		go func() {
			_, err := stream.Next(context.Background())
			errs <- err
		}()
	}

	h.Close()
	for range readers {
		if err := <-errs; !errors.Is(err, ErrClosed) {
			t.Errorf("Next during Close: error = %v, want ErrClosed", err)
		}
	}
}
