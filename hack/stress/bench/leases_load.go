package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// leasedPrefix is the prefix of the leases' keys.
const leasedPrefix = "leased/"

// term computes TTLs such that leases that are granted one after the other expire together, within the second that
// begins at due. A TTL is a whole number of seconds.
type term struct{ begun, due time.Time }

// secondsFor returns the TTL of a lease that is granted now, and a time to wait first. Late in a second it waits for
// the next one, because the response could otherwise arrive in the next second and the lease expire too late.
func (t term) secondsFor(now time.Time) (ttl int64, wait time.Duration) {
	const early = 850 * time.Millisecond
	into := now.Sub(t.begun)
	if rest := into % time.Second; rest > early {
		wait = time.Second - rest
		into += wait
	}
	return int64(t.due.Sub(t.begun.Add(into.Truncate(time.Second))) / time.Second), wait
}

// grantAll grants n leases, in batches of which the given number run at the same time, and puts a key with each. last
// is the latest time at which any of them can expire, if the members' clocks run at the same speed as ours.
func (t term) grantAll(ctx context.Context, clients []*clientv3.Client, n, workers int) (last time.Time, err error) {
	var mu sync.Mutex // guards last
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(workers)
	for first := 0; first < n; first += batch {
		all.Go(func() error {
			ends, err := t.grantBatch(ctx, clients[first/batch%len(clients)], first, min(first+batch, n))
			mu.Lock()
			defer mu.Unlock()
			if ends.After(last) {
				last = ends
			}
			return err
		})
	}

	err = all.Wait()
	return last, err
}

// grantBatch grants the leases first to end-1 and puts their keys.
func (t term) grantBatch(ctx context.Context, c *clientv3.Client, first, end int) (last time.Time, err error) {
	var puts []clientv3.Op
	for i := first; i < end; i++ {
		ttl, wait := t.secondsFor(time.Now())
		pause(ctx, wait)
		if ttl < 5 {
			return last, fmt.Errorf("the TTL of lease %d would be only %d s: granting takes too long", i, ttl)
		}

		granted, err := c.Grant(ctx, ttl)
		if err != nil {
			return last, fmt.Errorf("grant lease %d: %w", i, err)
		}
		if ends := time.Now().Add(time.Duration(granted.TTL) * time.Second); ends.After(last) {
			last = ends
		}

		puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%08d", leasedPrefix, i), "x", clientv3.WithLease(granted.ID)))
	}

	if _, err := c.Txn(ctx).Then(puts...).Commit(); err != nil {
		return last, fmt.Errorf("put the keys of leases: %w", err)
	}
	return last, nil
}

// countLeased returns the number of keys with a lease.
func countLeased(ctx context.Context, c *clientv3.Client) (int, error) {
	r, err := c.Get(ctx, leasedPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, fmt.Errorf("count the leases' keys: %w", err)
	}
	return int(r.Count), nil
}
