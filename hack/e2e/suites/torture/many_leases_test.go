//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/store/limit"
)

const (
	// leasedPrefix begins the key of each of the many leases.
	leasedPrefix = "leased"
	// leaseClients is how many clients grant leases at the same time.
	leaseClients = 128
	// leaseRounds is how often the members are killed, and how often a follower receives a snapshot.
	leaseRounds = 3
)

// allLeasesHeld gives small members as many leases as the default permits, each with a key. A member holds all of them
// in memory, and reads them again at each start and after each snapshot. Neither may exceed its memory limit, and nor
// may a backup or a restore.
func allLeasesHeld(t *testing.T) {
	g := newGroup(t)
	for _, m := range g.members {
		m.limitMemory(smallMemory)
	}
	g.startAll()
	g.grantAllLeases()
	g.requireAllLeases("granted")

	r := g.load()
	for range leaseRounds {
		g.kill(g.members...)
		g.startAll()
		r.more(200)
	}
	g.requireAllLeases("restarted")

	// By default the log is kept for a member that is down, which would then need no snapshot.
	g.flags = []string{"--snapshot-catchup-entries=200"}
	g.kill(g.members...)
	g.startAll()
	for round := range leaseRounds {
		leader := g.leading()
		follower := g.others(leader)[0]
		g.kill(follower)
		g.writePastLog(leader, fmt.Sprintf("fill/%d", round))
		g.start(follower)
		g.ready(follower)
		g.until(follower.Name+" has installed a snapshot", func(ctx context.Context) error {
			s, err := follower.status(ctx, admin.StatusOptions{})
			if err == nil && s.Snapshots == 0 {
				err = errors.New("got no snapshot, want one")
			}
			return err
		})

		// Only a leader answers from the leases in its memory.
		g.lead(follower)
		g.requireAllLeases("after a snapshot")
		r.more(200)
	}
	r.stop()

	restored := newTool(t)
	location := t.TempDir()
	restored.command("backup", "create", "--to="+location, "--endpoints="+strings.Join(g.endpoints(), ","))
	g.requireAllLeases("backed up")

	restored.members[0].restore(location, restored.members[0].Dir)
	restored.startAll()
	restored.requireLeases("restored", rpctypes.ErrLeaseNotFound) // a restore makes all leases non-renewable
}

// writePastLog writes below the prefix until the leader has dropped the entries that a stopped member needs next. A
// fixed number of writes would not do, because the leader keeps them until it has noticed that the member is down.
func (g *group) writePastLog(leader *member, prefix string) {
	g.t.Helper()
	before, err := leader.status(g.t.Context(), admin.StatusOptions{})
	g.must(err)

	g.until(leader.Name+" has compacted its log", func(ctx context.Context) error {
		g.must(load.Fill(g.t.Context(), g.endpoints(), prefix, 1000, 0))
		now, err := leader.status(ctx, admin.StatusOptions{})
		if err == nil && now.First <= before.Last+1 {
			err = fmt.Errorf("the log begins at %d, want after %d", now.First, before.Last+1)
		}
		return err
	})
}

// grantAllLeases grants leases up to the default limit, and attaches a key to each. The next grant must be refused.
func (g *group) grantAllLeases() {
	g.t.Helper()
	c := g.dial()
	leases := pb.NewLeaseClient(c.ActiveConnection())
	ttl := int64(time.Hour / time.Second)

	clients, ctx := errgroup.WithContext(g.t.Context())
	clients.SetLimit(leaseClients)
	for id := 1; id <= limit.DefaultLeases && ctx.Err() == nil; id++ {
		clients.Go(func() error {
			return members.Wait{Limit: waitLimit}.Until(ctx, func(ctx context.Context) error {
				// The client chooses the ID, so that a repeated request does not grant a second lease.
				_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: ttl})
				if err == nil || errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
					withLease := clientv3.WithLease(clientv3.LeaseID(id))
					_, err = c.Put(ctx, numberedKey(leasedPrefix, id), "value", withLease)
				}
				return err
			})
		})
	}
	g.must(clients.Wait())

	want := limit.ErrLeases.Error()
	if _, err := c.Grant(g.t.Context(), ttl); err == nil || !strings.Contains(err.Error(), want) {
		g.t.Fatalf("one more grant: got %v, want %q", err, want)
	}
}

// requireAllLeases is requireLeases for leases that can be renewed.
func (g *group) requireAllLeases(stage string) {
	g.t.Helper()
	g.requireLeases(stage, nil)
}

// requireLeases checks that no member has exited, that all leases and their keys exist, and the result of renewals.
func (g *group) requireLeases(stage string, wantRenewal error) {
	g.t.Helper()
	g.ready(g.members...)

	var anonymous []uint64
	for _, m := range g.members {
		bytes, err := m.memory.Anonymous()
		g.must(err)
		anonymous = append(anonymous, bytes>>20)
	}
	say("torture: many leases: %s: the members use %v MiB", stage, anonymous)

	ctx, cancel := context.WithTimeout(g.t.Context(), waitLimit)
	defer cancel()
	c := g.dial()
	list, err := c.Leases(ctx)
	g.must(err)
	keys, err := c.Get(ctx, leasedPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	g.must(err)
	if len(list.Leases) != limit.DefaultLeases || keys.Count != limit.DefaultLeases {
		g.t.Fatalf("%s: got %d leases and %d keys, want %d of each",
			stage, len(list.Leases), keys.Count, limit.DefaultLeases)
	}

	// The list comes from the store. The remaining time shows that the leader also has the lease in memory.
	const sampleEvery = 2000
	for i := 0; i < len(list.Leases); i += sampleEvery {
		id := list.Leases[i].ID
		left, err := c.TimeToLive(ctx, id)
		g.must(err)
		if _, err := c.KeepAliveOnce(ctx, id); left.TTL <= 0 || !errors.Is(err, wantRenewal) {
			g.t.Fatalf("%s: lease %d has %d s left, and its renewal returns %v, want some time and %v",
				stage, id, left.TTL, err, wantRenewal)
		}
	}
}
