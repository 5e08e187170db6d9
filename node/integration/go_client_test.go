package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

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

// dialAll returns a client that has all members as its endpoints.
func dialAll(t *testing.T, cluster *nodetest.Cluster) *clientv3.Client {
	t.Helper()
	config := clientv3.Config{Logger: zap.NewNop()}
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
