package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// The Lock and Election services keep a queue of keys under the name of the lock. Each caller puts the key NAME/LEASE,
// and the key with the lowest create revision holds the lock. Most tests here use the name "a".

func grantLeases(ctx context.Context, t *testing.T, conn *grpc.ClientConn, ids ...int64) {
	t.Helper()
	for _, id := range ids {
		nodetest.Expect(t, nil)(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 600}))
	}
}

// awaitQueue waits until the keys of the lock "a", sorted and separated by spaces, equal want.
func awaitQueue(ctx context.Context, t *testing.T, conn *grpc.ClientConn, want string) {
	t.Helper()
	nodetest.Eventually(t, "the keys "+want, func() error {
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")})
		var keys []string
		for _, x := range r.GetKvs() {
			keys = append(keys, string(x.GetKey()))
		}
		if err == nil && strings.Join(keys, " ") != want {
			err = fmt.Errorf("keys = %q, want %s", keys, want)
		}
		return err
	})
}

type lockResult struct {
	*v3lockpb.LockResponse
	err error
}

// startLock requests the lock "a" in the background, and returns a channel for the result.
func startLock(ctx context.Context, conn *grpc.ClientConn, lease int64) <-chan lockResult {
	done := make(chan lockResult, 1)
	go func() {
		r, err := v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("a"), Lease: lease})
		done <- lockResult{r, err}
	}()
	return done
}

// checkUnknownCodeError checks that err has the gRPC code Unknown and the message, as etcd's lock errors do.
func checkUnknownCodeError(t *testing.T, err error, message string) {
	t.Helper()
	if !errors.Is(err, status.Error(codes.Unknown, message)) {
		t.Errorf("got %v, want Unknown: %s", err, message)
	}
}

// Callers on different members get the lock in the order of their requests, not of their keys. The revision in each
// response shows that it was not sent before the previous holder released the lock.
func TestLockOrder(t *testing.T) { inVirtualTime(t, testLockOrder) }

func testLockOrder(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	ctx := nodetest.Context(t)
	a := cluster.Dial("a")
	grantLeases(ctx, t, a, 0x1f, 3, 2)

	first := <-startLock(ctx, a, 0x1f)
	again := <-startLock(ctx, a, 0x1f)
	if string(first.GetKey()) != "a/1f" || string(again.GetKey()) != "a/1f" {
		t.Fatalf("two Lock calls with one lease returned %v and %v, want the key a/1f for both", first, again)
	}

	second := startLock(ctx, cluster.Dial("b"), 3)
	awaitQueue(ctx, t, a, "a/1f a/3")
	third := startLock(ctx, cluster.Dial("c"), 2)
	awaitQueue(ctx, t, a, "a/1f a/2 a/3")

	unlocked, err := v3lockpb.NewLockClient(a).Unlock(ctx, &v3lockpb.UnlockRequest{Key: first.GetKey()})
	nodetest.NoError(t, err)
	if r := <-second; r.GetHeader().GetRevision() != unlocked.GetHeader().GetRevision() {
		t.Errorf("second Lock = %v, want the revision of the unlock, %d", r, unlocked.GetHeader().GetRevision())
	}

	revoked, err := pb.NewLeaseClient(a).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 3})
	nodetest.NoError(t, err)
	if r := <-third; r.GetHeader().GetRevision() != revoked.GetHeader().GetRevision() {
		t.Errorf("third Lock = %v, want the revision of the revocation, %d", r, revoked.GetHeader().GetRevision())
	}
}

// A waiter that disconnects or loses its lease leaves the queue, and does not pass the lock to the next waiter.
func TestLockWaitersLeaveTheQueue(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	conn := cluster.Dial("a")
	grantLeases(ctx, t, conn, 1, 2, 3, 4)
	nodetest.NoError(t, (<-startLock(ctx, conn, 1)).err)

	impatient := cluster.Dial("a")
	startLock(ctx, impatient, 2)
	awaitQueue(ctx, t, conn, "a/1 a/2")
	expiring := startLock(ctx, conn, 3)
	awaitQueue(ctx, t, conn, "a/1 a/2 a/3")
	last := startLock(ctx, conn, 4)
	awaitQueue(ctx, t, conn, "a/1 a/2 a/3 a/4")

	nodetest.Expect(t, nil)(pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 3}))
	checkUnknownCodeError(t, (<-expiring).err, "mutex: session is expired")

	nodetest.NoError(t, impatient.Close())
	awaitQueue(ctx, t, conn, "a/1 a/4")

	cluster.Stop("a")
	if r := <-last; !errors.Is(r.err, rpctypes.ErrGRPCStopped) {
		t.Errorf("result of the last waiter when the member stopped = %v, want ErrGRPCStopped", r)
	}
}

// The waiter's member learns that the lock was released, but is partitioned before the leader confirms that the
// member's state is current. The waiter's key is already first in the queue, so the call must keep waiting rather than
// fail and leave that key behind.
func TestLockReleasedJustBeforePartition(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		ctx := t.Context()
		unhealthy := cluster.Follower()
		leader := cluster.Dial(cluster.Leader())
		grantLeases(ctx, t, leader, 1, 2)

		nodetest.NoError(t, (<-startLock(ctx, leader, 1)).err)
		waiting := startLock(ctx, cluster.Dial(unhealthy), 2)
		awaitQueue(ctx, t, cluster.Dial(unhealthy), "a/1 a/2")

		release := nodetest.OpenWatch(ctx, t, cluster.Dial(unhealthy))
		release.Create(&pb.WatchCreateRequest{Key: []byte("a/1")})

		// The delay lets the release arrive at the member, but not the leader's confirmation that follows it.
		setLinksOf(cluster, unhealthy, memnet.Link{Delay: 100 * time.Millisecond})
		nodetest.Expect(t, nil)(v3lockpb.NewLockClient(leader).Unlock(ctx, &v3lockpb.UnlockRequest{Key: []byte("a/1")}))
		release.Events(1)

		setLinksOf(cluster, unhealthy, memnet.Link{Cut: true})
		<-time.After(2 * clientRedirectDelay)
		if len(waiting) > 0 {
			t.Fatalf("Lock returned during the partition with error %v, want it to keep waiting", (<-waiting).err)
		}

		setLinksOf(cluster, unhealthy, memnet.Link{})
		nodetest.NoError(t, (<-waiting).err)
	})
}

// A call is canceled just as its key becomes the first in the queue. The member normally deletes the key of a canceled
// call. However, a key that is first holds the lock, and a retry with the same lease may already rely on it. Such a key
// must therefore stay.
func TestFirstKeyIsNotWithdrawn(t *testing.T) { inVirtualTime(t, testFirstKeyIsNotWithdrawn) }

func testFirstKeyIsNotWithdrawn(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	conn, keys := cluster.Dial("a"), cluster.KV("a")
	grantLeases(ctx, t, conn, 1, 2)

	for range 30 {
		nodetest.NoError(t, (<-startLock(ctx, conn, 1)).err)
		impatient, cancel := context.WithCancel(ctx)
		startLock(impatient, conn, 2)
		awaitQueue(ctx, t, conn, "a/1 a/2")

		// Let the cancellation race with the release. atRelease shows whether a/2 still existed at the release.
		go cancel()
		released, err := keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("a/1")})
		nodetest.NoError(t, err)
		atRelease, err := keys.Range(ctx, &pb.RangeRequest{Key: []byte("a/2"), Revision: released.Header.Revision})
		nodetest.NoError(t, err)

		// Retry. If a/2 existed at the release, the retry must hold the lock with that same key.
		nodetest.NoError(t, (<-startLock(ctx, conn, 2)).err)
		held, err := keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("a/2"), PrevKv: true})
		nodetest.NoError(t, err)
		if held.Deleted == 0 {
			t.Fatal("a/2 is missing after the retry, want it to hold the lock")
		}
		if atRelease.Count == 1 && atRelease.Kvs[0].CreateRevision != held.PrevKvs[0].CreateRevision {
			t.Fatalf("key after the retry = %v, want %v, which was first at the release", held.PrevKvs, atRelease.Kvs)
		}
	}
}

// Lock fails with an unknown lease. Without a lease, it grants one with a TTL of 60 s.
func TestLockRequiresOrGrantsALease(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	conn := cluster.Dial("a")
	checkUnknownCodeError(t, (<-startLock(ctx, conn, 7)).err, "etcdserver: requested lease not found")

	held := <-startLock(ctx, conn, 0)
	var lease int64
	if _, err := fmt.Sscanf(string(held.GetKey()), "a/%x", &lease); err != nil {
		t.Fatalf("Lock without a lease = %v, want a key of the form a/LEASE", held)
	}

	r, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true})
	if err != nil || r.GetGrantedTTL() != 60 || len(r.GetKeys()) != 1 {
		t.Errorf("lease of %s = %v, %v; want GrantedTTL 60 and one key", held.GetKey(), r, err)
	}
}

// Lock waiters and election observers hold request memory until they leave.
func TestLockWaitersHoldRequestMemory(t *testing.T) {
	t.Parallel()
	const each = 20
	const leastBytes = 30 << 10 // an ordinary request holds only 14 KiB, and an ordinary stream 22 KiB

	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	conn := cluster.Dial("a")
	grantLeases(ctx, t, conn, 1, 2)
	nodetest.NoError(t, (<-startLock(ctx, conn, 1)).err)

	before := cluster.Metric("a", "raftsman_request_memory_bytes")
	awaitGrowth := func(what string, accept func(bytes float64) bool) {
		nodetest.Eventually(t, what, func() error {
			if growth := cluster.Metric("a", "raftsman_request_memory_bytes") - before; !accept(growth) {
				return fmt.Errorf("the memory has grown by %v bytes", growth)
			}
			return nil
		})
	}

	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	for range each {
		startLock(waiting, conn, 2)
		request := &v3electionpb.LeaderRequest{Name: []byte("b")}
		nodetest.Expect(t, nil)(v3electionpb.NewElectionClient(conn).Observe(waiting, request))
	}
	awaitGrowth("the charges", func(bytes float64) bool { return bytes >= 2*each*leastBytes })

	cancel()
	awaitGrowth("their release", func(bytes float64) bool { return bytes < 4*leastBytes })
}

func TestLocksAndElectionsCheckPermissions(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	conn := cluster.Dial("a")
	locks := v3lockpb.NewLockClient(conn)
	elections := v3electionpb.NewElectionClient(conn)
	denied := nodetest.Expect(t, rpctypes.ErrGRPCPermissionDenied)

	// User u has no access to the name z, so every call for it is denied.
	foreign := []byte("z")
	won, err := elections.Campaign(cluster.Root, &v3electionpb.CampaignRequest{Name: foreign})
	nodetest.NoError(t, err)
	leader := &v3electionpb.LeaderKey{Key: won.GetLeader().GetKey(), Rev: won.GetLeader().GetRev()}

	denied(locks.Lock(cluster.User, &v3lockpb.LockRequest{Name: foreign}))
	denied(locks.Unlock(cluster.User, &v3lockpb.UnlockRequest{Key: leader.GetKey()}))
	denied(elections.Campaign(cluster.User, &v3electionpb.CampaignRequest{Name: foreign}))
	denied(elections.Proclaim(cluster.User, &v3electionpb.ProclaimRequest{Leader: leader}))
	denied(elections.Resign(cluster.User, &v3electionpb.ResignRequest{Leader: leader}))
	denied(elections.Leader(cluster.User, &v3electionpb.LeaderRequest{Name: foreign}))
	observer, err := elections.Observe(cluster.User, &v3electionpb.LeaderRequest{Name: foreign})
	nodetest.NoError(t, err)
	denied(observer.Recv())

	leases, err := pb.NewLeaseClient(conn).LeaseLeases(cluster.Root, &pb.LeaseLeasesRequest{})
	if err != nil || len(leases.GetLeases()) != 1 {
		t.Errorf("LeaseLeases = %v, %v; want only root's lease, and none from the denied calls", leases, err)
	}

	// A waiter that loses its permission gets an error.
	grantLeases(cluster.User, t, conn, 1, 2)
	nodetest.NoError(t, (<-startLock(cluster.User, conn, 1)).err)
	waiter := startLock(cluster.User, conn, 2)
	awaitQueue(cluster.Root, t, conn, "a/1 a/2")

	revocation := &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}
	nodetest.Expect(t, nil)(cluster.Auth.UserRevokeRole(cluster.Root, revocation))
	denied(nil, (<-waiter).err)
}

// This test follows one election through all methods of the service. The observer sees each new value of the leader.
func TestElectionService(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	conn := cluster.Dial("a")
	elections := v3electionpb.NewElectionClient(conn)
	ok := nodetest.Expect(t, nil)
	grantLeases(ctx, t, conn, 1, 2)

	name := &v3electionpb.LeaderRequest{Name: []byte("a")}
	_, err := elections.Leader(ctx, name)
	checkUnknownCodeError(t, err, "election: no leader")

	observer, err := elections.Observe(ctx, name)
	nodetest.NoError(t, err)
	observe := func(want string) {
		t.Helper()
		r, err := observer.Recv()
		if got := fmt.Sprintf("%s=%s", r.GetKv().GetKey(), r.GetKv().GetValue()); got != want {
			t.Fatalf("observed %s, %v; want %s", got, err, want)
		}
	}
	campaign := func(lease int64, value string) (*v3electionpb.CampaignResponse, error) {
		request := &v3electionpb.CampaignRequest{Name: name.Name, Lease: lease, Value: []byte(value)}
		return elections.Campaign(ctx, request)
	}

	won, err := campaign(2, "first")
	nodetest.NoError(t, err)
	observe("a/2=first")

	// A second candidate waits.
	next := make(chan error, 1)
	go func() {
		_, err := campaign(1, "next")
		next <- err
	}()
	awaitQueue(ctx, t, conn, "a/1 a/2")

	// The leader changes its value, with Proclaim and with another Campaign.
	proclamation := &v3electionpb.ProclaimRequest{Leader: won.GetLeader(), Value: []byte("proclaimed")}
	ok(elections.Proclaim(ctx, proclamation))
	observe("a/2=proclaimed")
	ok(campaign(2, "again"))
	observe("a/2=again")

	if r, err := elections.Leader(ctx, name); string(r.GetKv().GetValue()) != "again" {
		t.Fatalf("Leader = %v, %v; want the value \"again\"", r, err)
	}
	if len(next) > 0 {
		t.Fatalf("the second campaign returned %v, want it to wait until the leader resigns", <-next)
	}

	// When the leader resigns, the second candidate takes over.
	ok(elections.Resign(ctx, &v3electionpb.ResignRequest{Leader: won.GetLeader()}))
	nodetest.NoError(t, <-next)
	observe("a/1=next")

	_, err = elections.Proclaim(ctx, proclamation)
	checkUnknownCodeError(t, err, "election: not leader")
}

func TestLocksAndElectionsOverHTTP(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	grantLeases(nodetest.Context(t), t, cluster.Dial("a"), 1)

	// The requests run in order. In base64, "YQ==" is the name a, "YS8x" is the key a/1, and "dg==" is the value v.
	for _, c := range []struct{ path, body, want string }{
		{"lock/lock", `{"name":"YQ==","lease":1}`, `"YS8x"`},
		{"lock/unlock", `{"key":"YS8x"}`, `"revision"`},
		{"election/leader", `{"name":"YQ=="}`, "election: no leader"},
		{"election/campaign", `{"name":"YQ==","lease":1,"value":"dg=="}`, `"YS8x"`},
		{"election/leader", `{"name":"YQ=="}`, `"dg=="`},
	} {
		url := "http://" + cluster.Member("a").ClientAddress() + "/v3/" + c.path
		if p := nodetest.Fetch(t, http.DefaultClient, url, c.body); !strings.Contains(p.Text, c.want) {
			t.Errorf("%s %s: got %d %s, want %s in it", c.path, c.body, p.Code, p.Text, c.want)
		}
	}
}
