//go:build linux

package torture

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// The parameters of the scenario: the number of locks, the TTL of their leases, and how long the leader is stopped.
const (
	lockCount = 20
	lockTTL   = 8 * time.Second
	frozenFor = 25 * time.Second
)

// lock is a key that exists as long as the lease of its owner.
type lock struct {
	key     string
	renewed time.Time // time of the last renewal
	gap     time.Duration
	lost    bool // the client has given up the lease
}

// leaderFrozen: clients of the followers hold locks while the leader's process is stopped for longer than the TTL, and
// after it continues. Their renewals must reach the next leader in time, and no other client may get a lock.
func leaderFrozen(t *testing.T) {
	g := newGroup(t)
	g.start(g.members...)
	g.ready(g.members...)
	leader := g.leading()
	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	var clients []*clientv3.Client
	for _, m := range g.others(leader) {
		c, err := clientv3.New(clientv3.Config{
			Endpoints:   []string{"http://" + m.Client},
			DialTimeout: waitLimit,
			DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		clients = append(clients, c)
	}
	locks := make([]lock, lockCount)
	for i := range locks {
		locks[i].key = fmt.Sprint("lock/", i)
		renewals := take(ctx, t, clients[i%2], locks[i].key)
		locks[i].renewed = time.Now()
		work.Go(func() { locks[i].hold(ctx, renewals) })
	}
	var taken []string
	work.Go(func() { taken = contend(ctx, clients[0], locks) })

	g.freeze(frozenFor, leader)
	g.pause(lockTTL) // the old leader must not revoke leases whose renewals it has missed
	g.ready(g.members...)
	stop()
	work.Wait()
	gap := time.Duration(0)
	for _, l := range locks {
		gap = max(gap, l.gap)
		if l.lost {
			t.Errorf("%s: the owner has lost its lease", l.key)
		}
	}
	if len(taken) > 0 {
		t.Errorf("another client got locks that are still held: %v", taken)
	}
	g.equal()
	say("torture: %d locks with leases of %v held through followers while the leader was stopped for %v: "+
		"at most %v between two renewals, %d taken by others",
		lockCount, lockTTL, frozenFor, gap.Round(10*time.Millisecond), len(taken))
}

// take puts a key with a new lease, which the client then keeps alive.
func take(ctx context.Context, t *testing.T, c *clientv3.Client, key string) <-chan *clientv3.LeaseKeepAliveResponse {
	t.Helper()
	l, err := c.Grant(ctx, int64(lockTTL/time.Second))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(ctx, key, "holder", clientv3.WithLease(l.ID)); err != nil {
		t.Fatal(err)
	}

	renewals, err := c.KeepAlive(ctx, l.ID)
	if err != nil {
		t.Fatal(err)
	}
	return renewals
}

// hold records the renewals until ctx ends. The client closes the channel when the lease may have expired.
func (l *lock) hold(ctx context.Context, renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	for r := range renewals {
		l.gap = max(l.gap, time.Since(l.renewed))
		l.renewed = time.Now()
		l.lost = l.lost || r.TTL <= 0
	}
	l.lost = l.lost || ctx.Err() == nil
}

// contend tries to create the keys of all locks until ctx ends, as a client that competes for them does. It returns the
// keys that it created.
func contend(ctx context.Context, c *clientv3.Client, locks []lock) (taken []string) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; i++ {
		key := locks[i%len(locks)].key
		once, cancel := context.WithTimeout(ctx, waitLimit)
		r, err := c.Txn(once).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).Then(
			clientv3.OpPut(key, "another")).Commit()
		cancel()
		if err == nil && r.Succeeded {
			taken = append(taken, key)
		}

		select {
		case <-ctx.Done():
			return taken
		case <-tick.C:
		}
	}
}
