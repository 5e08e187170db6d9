//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
)

// The parameters of the scenario: the number of leases, half of which are renewed, and the number of disturbances.
// After a disturbance, the group needs some time before leases expire again. goneWithin is the additional time after
// the last one.
const (
	leaseCount = 60
	leaseTTL   = 4 * time.Second
	upsets     = 6
	goneWithin = 15 * time.Second
)

// promise is a lease as its owner sees it.
type promise struct {
	id    clientv3.LeaseID
	ttl   time.Duration
	mu    sync.Mutex
	until time.Time // the lease is confirmed until then: its TTL after the last successful request was sent
	lost  error
}

func (p *promise) confirmed(sent time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until = sent.Add(p.ttl)
}

// leasesKept: leases that are renewed survive kills and pauses of the leader, no lease expires before the confirmed
// time, and leases that are not renewed are deleted with their keys.
func leasesKept(t *testing.T) {
	rng := seeded(t)
	g := newGroup(t)
	g.start(g.members...)
	g.ready(g.members...)

	c, err := clientv3.New(clientv3.Config{
		Endpoints:   g.endpoints(),
		DialTimeout: waitLimit,
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 6*waitLimit)
	defer cancel()

	promises := g.promise(ctx, c)
	deletions := keyDeletions(ctx, c)
	renewing, stop := context.WithCancel(ctx)
	var owners sync.WaitGroup

	for i, p := range promises {
		if i%2 == 0 {
			owners.Go(func() { p.renew(renewing, c) })
		}
	}

	for range upsets {
		g.disruptLeader(rng)
	}

	g.untilLeft(c, leaseCount/2)
	early, gone := verdicts(promises, drain(deletions), t)
	for i, p := range promises {
		if i%2 == 0 && p.lost != nil {
			t.Errorf("lease %x was lost although it was renewed: %v", p.id, p.lost)
		}
	}

	stop()
	owners.Wait()
	faultsEnded := time.Now()
	g.untilLeft(c, 0)
	if took := time.Since(faultsEnded); took > leaseTTL+goneWithin {
		t.Errorf("the last lease expired %v after its last renewal", took)
	}

	late, rest := verdicts(promises, drain(deletions), t)
	g.equal()
	say("torture: %d leases, %d disturbances: %d expired early, %d expired while others were renewed, "+
		"and the last of %d after %v",
		leaseCount, upsets, early+late, gone, rest, time.Since(faultsEnded).Round(10*time.Millisecond))
}

// untilLeft waits until at most n leases are left.
func (g *group) untilLeft(c *clientv3.Client, n int64) {
	g.t.Helper()
	g.until("leases that are not renewed expire", func(ctx context.Context) error {
		r, err := c.Get(ctx, "lease/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && r.Count > n {
			err = fmt.Errorf("%d are left", r.Count)
		}
		return err
	})
}

// promise grants the leases, each with a key.
func (g *group) promise(ctx context.Context, c *clientv3.Client) (all []*promise) {
	g.t.Helper()
	for i := range leaseCount {
		sent := time.Now()
		ttl := leaseTTL + time.Duration(i%4)*time.Second
		l, err := c.Grant(ctx, int64(ttl/time.Second))
		if err != nil {
			g.t.Fatal(err)
		}

		p := &promise{id: l.ID, ttl: ttl}
		p.confirmed(sent)
		if _, err := c.Put(ctx, fmt.Sprintf("lease/%x", l.ID), "", clientv3.WithLease(l.ID)); err != nil {
			g.t.Fatal(err)
		}

		all = append(all, p)
	}
	return all
}

// renew renews the lease until ctx ends. If no member responds until the lease may have expired, its loss is no error.
func (p *promise) renew(ctx context.Context, c *clientv3.Client) {
	tick := time.NewTicker(p.ttl / 10)
	defer tick.Stop()
	for {
		sent := time.Now()
		once, cancel := context.WithTimeout(ctx, p.ttl/4)
		_, err := c.KeepAliveOnce(once, p.id)
		cancel()
		p.mu.Lock()
		if errors.Is(err, rpctypes.ErrLeaseNotFound) && sent.Before(p.until) {
			p.lost = fmt.Errorf("deleted %v before the confirmed time", time.Until(p.until))
		}

		p.mu.Unlock()
		if err == nil {
			p.confirmed(sent)
		}

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// keyDeletion is the deletion of a lease's key, as a watcher received it.
type keyDeletion struct {
	key string
	at  time.Time
}

// keyDeletions watches the keys of the leases.
func keyDeletions(ctx context.Context, c *clientv3.Client) <-chan keyDeletion {
	all := make(chan keyDeletion, leaseCount)
	events := c.Watch(ctx, "lease/", clientv3.WithPrefix(), clientv3.WithFilterPut())
	go func() {
		for r := range events {
			for _, e := range r.Events {
				all <- keyDeletion{string(e.Kv.Key), time.Now()}
			}
		}
	}()
	return all
}

func drain(from <-chan keyDeletion) (all []keyDeletion) {
	for {
		select {
		case d := <-from:
			all = append(all, d)
		default:
			return all
		}
	}
}

// verdicts compares the deletions with the confirmed times of the leases.
func verdicts(promises []*promise, dead []keyDeletion, t *testing.T) (early, gone int) {
	t.Helper()
	for _, d := range dead {
		gone++
		for _, p := range promises {
			p.mu.Lock()
			if until := p.until; fmt.Sprintf("lease/%x", p.id) == d.key && d.at.Before(until) {
				early++
				t.Errorf("lease %x expired %v before the confirmed time", p.id, until.Sub(d.at))
			}
			p.mu.Unlock()
		}
	}
	return early, gone
}

// disruptLeader kills and restarts the leader, or pauses it so that another member may depose it, or pauses all
// members.
func (g *group) disruptLeader(rng *rand.Rand) {
	g.t.Helper()
	l := g.leading()
	switch rng.IntN(3) {
	case 0:
		g.kill(l)
		g.pause(upTo(rng, time.Second))
		g.start(l)
	case 1:
		g.freeze(time.Second+upTo(rng, 3*time.Second), l)
	default:
		g.freeze(upTo(rng, 4*time.Second), g.members...)
	}

	g.ready(g.members...)
	g.pause(upTo(rng, time.Second))
}

// freeze stops the processes with SIGSTOP for the duration d.
func (g *group) freeze(d time.Duration, members ...*member) {
	for _, s := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		for _, m := range members {
			m.Signal(s)
		}
		if s == syscall.SIGSTOP {
			g.pause(d)
		}
	}
}

// leading waits until a member leads with a quorum, and returns it.
func (g *group) leading() (found *member) {
	g.t.Helper()
	g.until("a member leads", func(ctx context.Context) error {
		for _, m := range g.members {
			s, err := m.status(ctx, admin.StatusOptions{Quorum: true})
			if err == nil && s.Role == admin.RoleLeader && s.Quorate {
				found = m
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return found
}
