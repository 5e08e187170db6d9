//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// acquireFunc waits for a lock or for the leadership of an election. Deleting the returned key releases either.
type acquireFunc func(ctx context.Context, conn *grpc.ClientConn, name string, lease int64) (key string, err error)

func callLock(ctx context.Context, conn *grpc.ClientConn, name string, lease int64) (string, error) {
	request := &v3lockpb.LockRequest{Name: []byte(name), Lease: lease}
	response, err := v3lockpb.NewLockClient(conn).Lock(ctx, request)
	return string(response.GetKey()), err
}

func callCampaign(ctx context.Context, conn *grpc.ClientConn, name string, lease int64) (string, error) {
	request := &v3electionpb.CampaignRequest{Name: []byte(name), Lease: lease}
	response, err := v3electionpb.NewElectionClient(conn).Campaign(ctx, request)
	return string(response.GetLeader().GetKey()), err
}

// waiter is a Lock or Campaign call that waits throughout the fault, for a lock of its own. If the call fails, the
// application neither repeats it nor revokes its lease. A key that the call leaves behind then blocks the lock.
type waiter struct {
	name      string
	acquire   acquireFunc
	holderKey string
	result    chan string // receives the key of the call, or "" if the call has failed
}

// lockResult is what has happened to a lock after its holder released it.
type lockResult struct {
	WaiterFailed bool `json:",omitempty"` // the waiting call did not get the lock
	Blocked      bool `json:",omitempty"` // a new client did not get the lock afterwards
}

// grantLongLease returns a lease that outlasts the trial without renewals.
func grantLongLease(ctx context.Context, c *clientv3.Client) (int64, error) {
	lease, err := c.Grant(ctx, int64(trialTimeout/time.Second))
	if err != nil {
		return 0, fmt.Errorf("grant a lease: %w", err)
	}
	return int64(lease.ID), nil
}

// addWaiter acquires a lock, and returns when a second call on conn waits for it.
func (x *trial) addWaiter(ctx context.Context, conn *grpc.ClientConn, name string, acquire acquireFunc) error {
	// A lock belongs to the oldest key below its name. In a mild row, a Lock call that ends would count as a miss.
	holderKey := name + "/holder"
	holder := x.witnesses[x.size()].client
	_, holderErr := holder.Put(ctx, holderKey, "")
	lease, leaseErr := grantLongLease(ctx, holder)
	if err := errors.Join(holderErr, leaseErr); err != nil {
		return fmt.Errorf("acquire %s: %w", name, err)
	}

	w := waiter{
		name:      name,
		acquire:   acquire,
		holderKey: holderKey,
		result:    make(chan string, 1),
	}
	x.waiters = append(x.waiters, w)
	x.work.Go(func() {
		key, err := acquire(ctx, conn, name, lease)
		if err != nil {
			x.events.add("the call that waits for %s has failed: %v", name, err)
		} else if !x.releasing.Load() {
			x.miss("a lock has two holders")
		}
		w.result <- key
	})

	return members.Wait{}.Until(ctx, func(ctx context.Context) error {
		queue, err := holder.Get(ctx, name+"/", clientv3.WithPrefix())
		if err == nil && len(queue.Kvs) < 2 {
			return fmt.Errorf("the call that waits for %s has no key", name)
		}
		return err
	})
}

// checkLocks passes each lock from its holder to its waiter, and then to a new client.
func (x *trial) checkLocks(ctx context.Context) ([]lockResult, error) {
	c, err := x.connect(x.group.URLs())
	if err != nil {
		return nil, err
	}

	x.releasing.Store(true)
	results := make([]lockResult, len(x.waiters))
	var checks errgroup.Group
	for i, w := range x.waiters {
		checks.Go(func() (err error) {
			results[i], err = x.checkLock(ctx, c, w)
			return err
		})
	}
	return results, checks.Wait()
}

func (x *trial) checkLock(ctx context.Context, c *clientv3.Client, w waiter) (result lockResult, err error) {
	if err := release(ctx, c, w.holderKey); err != nil {
		return result, err
	}

	var key string
	select {
	case key = <-w.result:
	case <-time.After(serviceBound):
		x.events.add("a call still waits for %s after its release", w.name)
	}

	if key == "" {
		result.WaiterFailed = true
	} else if err := release(ctx, c, key); err != nil {
		return result, err
	}

	wait := members.Wait{Limit: serviceBound, Attempt: requestTimeout, Interval: requestInterval}
	blocked := wait.Until(ctx, func(ctx context.Context) error {
		_, err := w.acquire(ctx, c.ActiveConnection(), w.name, x.lockLease)
		return err
	})
	if blocked != nil {
		x.events.add("a new client cannot acquire %s: %v", w.name, blocked)
		result.Blocked = true
	}
	return result, ctx.Err()
}

func release(ctx context.Context, c *clientv3.Client, key string) error {
	wait := members.Wait{Attempt: requestTimeout, Interval: requestInterval}
	return wait.For(key+" is released").Until(ctx, func(ctx context.Context) error {
		_, err := c.Delete(ctx, key)
		return err
	})
}
