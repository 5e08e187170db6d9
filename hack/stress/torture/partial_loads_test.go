//go:build linux

package torture

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// extraLoad prepares the load of a row before the fault. It returns the part that begins with the fault, or nil.
type extraLoad func(ctx context.Context, x *trial) (during func(), err error)

// putLarge puts a value, and waits for as long as a client may be without service.
func putLarge(ctx context.Context, c *clientv3.Client, value string) error {
	ctx, cancel := context.WithTimeout(ctx, serviceBound)
	defer cancel()
	_, err := c.Put(ctx, "large", value)
	return err
}

// putsWithBurst fills 56% of the leader's link, and overloads it once. Puts may fail in the burst, but not afterwards.
func putsWithBurst(ctx context.Context, x *trial) (func(), error) {
	const perSecond, burst = 35, 300
	value := randomValue(100_000)
	c, err := x.connectTo(x.index(roleF))

	var sent, failed atomic.Int64
	put := func() {
		late := time.Since(x.began) > faultDuration/2
		sent.Add(1)
		if putLarge(ctx, c, value) == nil {
			return
		}
		failed.Add(1)
		if late {
			x.miss("large puts still fail after the burst")
		}
	}

	return func() {
		var puts sync.WaitGroup
		for i := range perSecond * int(faultDuration/time.Second) {
			pause(ctx, time.Until(x.began.Add(time.Duration(i)*time.Second/perSecond)))
			puts.Go(put)
			if i == perSecond {
				for range burst {
					puts.Go(put)
				}
			}
		}
		puts.Wait()
		x.note("%d of %d large puts failed", failed.Load(), sent.Load())
	}, err
}

// threeLargePuts sends puts through F that occupy the links for seconds. Meanwhile its client renews a short lease.
func threeLargePuts(ctx context.Context, x *trial) (func(), error) {
	value := randomValue(1_400_000)
	c, err := x.connectTo(x.index(roleF))
	if err != nil {
		return nil, err
	}

	return func() {
		var puts errgroup.Group
		for range 3 {
			puts.Go(func() error { return putLarge(ctx, c, value) })
		}
		if err := puts.Wait(); err != nil {
			x.events.add("large put: %v", err)
			x.miss("a large put failed")
		}
		x.note("the puts took %s", seconds(time.Since(x.began)))
	}, x.holdLease(ctx, c, shortTTL)
}

// shortTTL is the TTL of a lock that a delay of a few seconds endangers.
const shortTTL = 5 * time.Second

// manyLeases lets one client keep leases of 10 s alive.
func manyLeases(count int, through role) extraLoad {
	return func(ctx context.Context, x *trial) (func(), error) {
		c, err := x.connectTo(x.index(through))
		if err != nil {
			return nil, err
		}

		var grants errgroup.Group
		grants.SetLimit(256)
		for range count {
			grants.Go(func() error { return x.holdLease(ctx, c, 10*time.Second) })
		}
		return nil, grants.Wait()
	}
}

// largeDeletion deletes many keys with one request, while a client of L renews a short lease.
func largeDeletion(ctx context.Context, x *trial) (func(), error) {
	const keys, perTxn = 200_000, 125
	c, err := x.connectTo(x.index(roleL))
	if err != nil {
		return nil, err
	}

	var txns errgroup.Group
	txns.SetLimit(16)
	for first := 0; first < keys; first += perTxn {
		txns.Go(func() error {
			var puts []clientv3.Op
			for i := range perTxn {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("many/%07d", first+i), "value"))
			}
			_, err := c.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	if err := txns.Wait(); err != nil {
		return nil, err
	}

	return func() {
		if _, err := c.Delete(ctx, "many/", clientv3.WithPrefix()); err != nil {
			x.note("the deletion returned %q after %s", err, seconds(time.Since(x.began)))
			return
		}
		x.note("the deletion took %s", seconds(time.Since(x.began)))
	}, x.holdLease(ctx, c, shortTTL)
}
