package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// TestGoClient uses a cluster through etcd's Go client while the leader crashes. The client's watch delivers every
// write once and in order, and its session keeps a lock. hack/e2e/clients runs more of this client, also on etcd.
func TestGoClient(t *testing.T) {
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

	if err := othersLock.TryLock(ctx); !errors.Is(err, concurrency.ErrLocked) {
		t.Fatalf("TryLock of another session returns %v, want %v", err, concurrency.ErrLocked)
	}
	nodetest.NoError(t, owner.Close())
	nodetest.NoError(t, othersLock.Lock(ctx))
}

// TestWritesAvoidMemberThatDoesNotServe: a client with all endpoints gets no error from a member that has not joined
// yet, or is a learner.
func TestWritesAvoidMemberThatDoesNotServe(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	b := cluster.Start(cluster.NewConfig("b"))
	client := dialAll(t, cluster)
	members := pb.NewClusterClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)

	put := clientv3.OpPut("key", "value")
	repeatUntilRefused(ctx, t, cluster, "b", client, put)

	request := &pb.MemberAddRequest{PeerURLs: []string{"http://" + b.Config.AdvertisePeer}, IsLearner: true}
	_, err := members.MemberAdd(ctx, request)
	nodetest.NoError(t, err)
	cluster.AwaitEqual()
	repeatUntilRefused(ctx, t, cluster, "b", client, put)
}

// TestRequestsAvoidMemberThatCatchesUp: while a restarted member receives a snapshot, no request of a client with all
// endpoints takes the five seconds after which etcdctl gives up, and no read fails. After seven seconds the member
// closes the connection, because it cannot know that this client has others. That fails the write which is on its way.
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
	for i := range 9 { // a second of the transfer each
		nodetest.Put(t, kv, fmt.Sprint("large", i), string(nodetest.Incompressible(1<<20)))
	}
	nodetest.Eventually(t, "the leader compacts its log", func() error {
		nodetest.PutMany(t, kv, 20)
		if first := cluster.Status(leader).First; first <= last+1 {
			return fmt.Errorf("it begins at %d", first)
		}
		return nil
	})

	restarted := cluster.Restart(stopped)
	client := dialAll(t, cluster)
	began := time.Now()

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()

	repeatUntilRefused(ctx, t, cluster, stopped, client, clientv3.OpPut("key", "value"))
	repeatUntilRefused(ctx, t, cluster, stopped, client, clientv3.OpGet("key"))

	do := func(op clientv3.Op) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		_, err := client.Do(ctx, op)
		return err
	}

	const closesAfter = 7 * time.Second
	interrupted := false
	nodetest.Eventually(t, stopped+" catches up", func() error {
		nodetest.NoError(t, do(clientv3.OpGet("key")))

		if err := do(clientv3.OpPut("key", "value")); err != nil {
			if interrupted || status.Code(err) != codes.Unavailable || time.Since(began) < closesAfter {
				t.Fatalf("a write has failed %v after the restart: %v", time.Since(began), err)
			}
			interrupted = true
		}

		if reason := restarted.Readiness.UnreadyReason(); reason != "" {
			return errors.New(reason)
		}
		return nil
	})

	if took := time.Since(began); took < closesAfter {
		t.Errorf("the member has caught up after %v, before it closes connections", took)
	}
}

// repeatUntilRefused repeats an operation until a member has refused it. The client must get no error.
func repeatUntilRefused(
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
			return errors.New("it has refused none")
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
