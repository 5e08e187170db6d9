package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// This test uses a cluster through etcd's Go client while the leader crashes. The client's watch must deliver every
// write once and in order, and its session must keep a lock. hack/e2e/suites/clients tests more of this client, also
// against etcd.
func TestGoClientSurvivesLeaderCrash(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	client := dialAll(t, cluster)
	ctx := nodetest.Context(t)

	owner, ownersLock := newLock(t, client)
	_, othersLock := newLock(t, client)
	nodetest.NoError(t, ownersLock.Lock(ctx))
	changes := client.Watch(ctx, "counter", clientv3.WithRev(1))

	const writes = 10
	for i := range writes {
		if i == writes/2 {
			cluster.Crash(cluster.Leader())
		}
		countTo(t, client, i+1)
	}

	for next := 1; next <= writes; {
		response, open := <-changes
		if !open || response.Err() != nil {
			t.Fatalf("the watch has ended before write %d: %v", next, response.Err())
		}
		for _, event := range response.Events {
			if got := string(event.Kv.Value); got != strconv.Itoa(next) {
				t.Fatalf("the watch delivers write %s, want %d", got, next)
			}
			next++
		}
	}

	// The first session still holds the lock, and passes it on when it closes.
	if err := othersLock.TryLock(ctx); !errors.Is(err, concurrency.ErrLocked) {
		t.Fatalf("TryLock of another session returns %v, want %v", err, concurrency.ErrLocked)
	}
	nodetest.NoError(t, owner.Close())
	nodetest.NoError(t, othersLock.Lock(ctx))
}

// A client with all endpoints gets no error from a member that has not joined yet, or that is a learner.
func TestWritesAvoidMemberThatDoesNotServe(t *testing.T) {
	inVirtualTime(t, testWritesAvoidMemberThatDoesNotServe)
}

func testWritesAvoidMemberThatDoesNotServe(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	b := cluster.Start(cluster.NewConfig("b"))
	client := dialAll(t, cluster)
	members := pb.NewClusterClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)

	// Member b has not joined yet.
	put := clientv3.OpPut("key", "value")
	for range 10 {
		nodetest.Expect(t, nil)(client.Do(ctx, put))
	}

	// Member b is a learner.
	request := &pb.MemberAddRequest{PeerURLs: []string{"http://" + b.Config.AdvertisePeer}, IsLearner: true}
	_, err := members.MemberAdd(ctx, request)
	nodetest.NoError(t, err)
	cluster.AwaitEqual()
	repeatUntilRejected(ctx, t, cluster, "b", client, put)
}

// While a restarted member receives a snapshot for a minute, no request of a client with all endpoints fails or waits,
// even if the client never retries. The member's readiness probe reports why it is not ready.
func TestRequestsAvoidMemberThatCatchesUp(t *testing.T) {
	inVirtualTime(t, testRequestsAvoidMemberThatCatchesUp)
}

func testRequestsAvoidMemberThatCatchesUp(t *testing.T) {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.KeepEntries = 20
		cfg.SnapshotBytesPerSecond = 1 << 20
	}, "a", "b", "c")
	stopped := cluster.Follower()
	last := cluster.Status(stopped).Last
	cluster.Stop(stopped)

	leader := cluster.Leader()
	kv := cluster.KV(leader)
	large := string(nodetest.Incompressible(1 << 20))
	for i := range 62 { // each value takes one second of the snapshot transfer
		nodetest.Put(t, kv, fmt.Sprint("large", i), large)
	}
	nodetest.Eventually(t, "the leader compacts its log", func() error {
		nodetest.PutMany(t, kv, 20)

		core, err := cluster.Member(leader).Runner.CoreStatus(t.Context()) // Cluster.Status would hash all values
		if err == nil && uint64(core.First) <= last+1 {
			return fmt.Errorf("first log index = %d, want more than %d", core.First, last+1)
		}
		return err
	})

	restarted := cluster.Restart(stopped)
	plain := pb.NewKVClient(dialRoundRobin(t, cluster))
	client := dialAll(t, cluster)
	began := time.Now()

	if page := cluster.MetricsPage(stopped, "/readyz"); !strings.Contains(page.Text, "not caught up") {
		t.Errorf("/readyz = %d %s, want \"not caught up\"", page.Code, page.Text)
	}

	// Send a round of requests every 500 ms, until the restarted member serves one of them.
	ok := nodetest.Expect(t, nil)
	for i, served := 0, false; !served; i++ {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		ok(client.Put(ctx, "key", "value"))
		ok(client.Get(ctx, "key"))
		ok(client.RoleAdd(ctx, fmt.Sprint("role", i)))
		ok(client.Grant(ctx, 10))

		response, err := plain.Put(ctx, &pb.PutRequest{Key: []byte("key")})
		nodetest.NoError(t, err)
		served = response.Header.MemberId == uint64(restarted.Identity.Member)

		<-ctx.Done()
		cancel()
		if time.Since(began) > 3*time.Minute {
			t.Fatalf("%s still serves no client: %s", stopped, restarted.Readiness.UnreadyReason())
		}
	}

	if took := time.Since(began); took < time.Minute {
		t.Errorf("the member caught up after %v, want the transfer to take at least a minute", took)
	}
}

// repeatUntilRejected repeats op until the given member has rejected it at least once. The client must retry elsewhere,
// and never return an error.
func repeatUntilRejected(
	ctx context.Context,
	t *testing.T,
	cluster *nodetest.Cluster,
	member string,
	client *clientv3.Client,
	op clientv3.Op,
) {
	t.Helper()
	const refusals = `raftsman_rejected_requests_total{reason="not_serving"}`
	before := cluster.Metric(member, refusals)

	nodetest.Eventually(t, "a request reaches "+member, func() error {
		t.Helper()
		_, err := client.Do(ctx, op)
		nodetest.NoError(t, err)

		if cluster.Metric(member, refusals) == before {
			return errors.New("the member has not rejected any request")
		}
		return nil
	})
}

// dialAll returns a client that has all members as its endpoints.
func dialAll(t *testing.T, cluster *nodetest.Cluster) *clientv3.Client {
	t.Helper()
	config := clientv3.Config{Logger: zap.NewNop(), DialOptions: []grpc.DialOption{cluster.Dialer()}}
	for _, member := range cluster.Members() {
		config.Endpoints = append(config.Endpoints, member.ClientAddress())
	}

	client, err := clientv3.New(config)
	nodetest.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// newLock returns a new session, and its handle for a lock that all sessions share.
func newLock(t *testing.T, client *clientv3.Client) (*concurrency.Session, *concurrency.Mutex) {
	t.Helper()
	session, err := concurrency.NewSession(client)
	nodetest.NoError(t, err)
	t.Cleanup(session.Orphan)
	return session, concurrency.NewMutex(session, "lock")
}

// countTo raises the key "counter" to n. The comparison makes it safe to repeat a write whose outcome is unknown.
func countTo(t *testing.T, client *clientv3.Client, n int) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprint("write ", n), func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		_, err := client.Txn(ctx).
			If(clientv3.Compare(clientv3.Version("counter"), "=", n-1)).
			Then(clientv3.OpPut("counter", strconv.Itoa(n))).
			Commit()
		return err
	})
}
