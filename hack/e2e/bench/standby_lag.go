package main

import (
	"context"
	"errors"
	"fmt"
	"math"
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
	// maxLag is the archive's default interval plus 5 s.
	maxLag = 10 * time.Second
	// lagInterval is how often the standby's members are asked for their revisions.
	lagInterval = 100 * time.Millisecond
	// minRateShare is the share of the intended rate, in percent, below which the lag would say too little.
	minRateShare = 95
)

// updates is a load of puts to random keys.
type updates struct {
	row        string
	clients    int
	valueBytes int
	key        func() string
}

// lags measures the lag with small and with large values.
func (t *standbyTrial) lags(ctx context.Context) error {
	if err := t.awaitArchive(ctx); err != nil {
		return err
	}

	smallKey := func() string { return fmt.Sprint("small/", rand.IntN(100_000)) }
	loadedKey := func() string { return t.keys.key(rand.IntN(int(t.keys))) }
	if err := t.lag(ctx, updates{"puts of 256 bytes", 256, valueBytes, smallKey}); err != nil {
		return err
	}
	return t.lag(ctx, updates{"puts of 10 KB", 64, objectBytes, loadedKey})
}

// lag finds production's highest rate, and observes the standby at half of it. The standby is stopped for the highest
// rate, which it would lower by taking its share of the cores.
func (t *standbyTrial) lag(ctx context.Context, u updates) error {
	if err := errors.Join(t.other.Kill(), t.rest(ctx)); err != nil {
		return err
	}
	highest, err := t.update(ctx, u, math.Inf(1), t.measured, &timeline{})
	if err != nil {
		return err
	}
	t.record(figure{u.row, "highest rate", "/s", 0, bar{}}, highest)

	if err := t.other.Launch(); err != nil {
		return err
	}
	if err := errors.Join(t.awaitStandby(ctx), t.restBoth(ctx)); err != nil {
		return err
	}

	var acknowledged timeline
	var rate float64
	var writing errgroup.Group
	written := make(chan struct{})
	writing.Go(t.groupOf(t.other).profile(ctx, u.row, t.measured))
	writing.Go(func() (err error) {
		defer close(written)
		rate, err = t.update(ctx, u, highest/2, t.lagTime, &acknowledged)
		return err
	})

	longest, err := t.observeLag(ctx, &acknowledged, written)
	if err := errors.Join(err, writing.Wait()); err != nil {
		return err
	}
	t.record(figure{u.row, "reached of half that rate", "%", 0, ownAtLeast(minRateShare)}, 100*rate/(highest/2))
	t.record(figure{u.row, "longest lag", "s", 1, ownAtMost(maxLag.Seconds())}, longest.Seconds())
	return nil
}

// update writes to all members of production for the duration d, and returns the writes per second. A client that has
// fallen behind the intended rate catches up.
func (t *standbyTrial) update(
	ctx context.Context,
	u updates,
	rate float64,
	d time.Duration,
	acknowledged *timeline,
) (float64, error) {
	var conns []*grpc.ClientConn
	for member := range members.Size {
		conn, err := t.dial(member)
		if err != nil {
			return 0, err
		}
		conns = append(conns, conn)
	}

	began := time.Now()
	all, ctx := errgroup.WithContext(ctx)
	for client := range u.clients {
		all.Go(func() error {
			kv := pb.NewKVClient(conns[client%len(conns)])
			for n := client; ; n += u.clients {
				due := time.Duration(float64(n) / rate * float64(time.Second))
				if max(due, time.Since(began)) >= d {
					return nil
				}
				pause(ctx, due-time.Since(began))

				r, err := kv.Put(ctx, randomPut(u.key(), u.valueBytes).GetRequestPut())
				switch {
				case err == nil:
					acknowledged.add(r.Header.Revision, time.Now())
				case ctx.Err() != nil:
					return err
				default: // only acknowledged writes count towards the rate
					pause(ctx, probeInterval)
				}
			}
		})
	}

	err := all.Wait()
	return float64(acknowledged.writes) / time.Since(began).Seconds(), err
}

// observeLag returns the greatest age of an acknowledged write that a member of the standby lacked. It returns once
// written is closed, and the standby has all writes.
func (t *standbyTrial) observeLag(
	ctx context.Context,
	acknowledged *timeline,
	written <-chan struct{},
) (longest time.Duration, _ error) {
	wait := members.Wait{Interval: lagInterval, Abort: t.other.Ended}
	err := wait.For("the standby has all writes").Until(ctx, func(ctx context.Context) error {
		isWriting := true
		select {
		case <-written:
			isWriting = false
		default:
		}

		all, err := t.other.Statuses(ctx)
		if err != nil {
			return err
		}
		var lag time.Duration
		for _, s := range all {
			lag = max(lag, acknowledged.ageAfter(s.Revision, time.Now()))
		}

		longest = max(longest, lag)
		if isWriting || lag > 0 {
			return fmt.Errorf("the lag is %v", lag)
		}
		return nil
	})
	return longest, err
}

// timeline records when the acknowledged revision has risen. It is safe for concurrent use.
type timeline struct {
	mu        sync.Mutex
	writes    int
	revisions []int64
	times     []time.Time
}

func (l *timeline) add(revision int64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.writes++
	if n := len(l.revisions); n == 0 || revision > l.revisions[n-1] {
		l.revisions = append(l.revisions, revision)
		l.times = append(l.times, now)
	}
}

// ageAfter returns the time since the first acknowledgement of a later revision, or 0 if there is none.
func (l *timeline) ageAfter(revision int64, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()

	i, _ := slices.BinarySearch(l.revisions, revision+1)
	if i == len(l.revisions) {
		return 0
	}
	return now.Sub(l.times[i])
}
