package runner_test

import (
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// TestFollowersNeedNoHeartbeat: a follower applies an entry as soon as the leader has committed it. Clients that write,
// read or watch through the follower do not wait for the next heartbeat.
func TestFollowersNeedNoHeartbeat(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.HeartbeatInterval = 500 * time.Millisecond
		cfg.ElectionTimeout = 1500 * time.Millisecond
	}, "a", "b", "c")
	follower := cluster.Follower()
	atLeader := cluster.KV(cluster.Leader())
	atFollower := cluster.KV(follower)
	ticks := func() uint64 { return cluster.Member(follower).Runner.Status().Ticks }

	// withoutHeartbeat repeats a step, each time with a new key. If the step waited for a heartbeat, that would take
	// as many heartbeats as there are steps.
	keys := 0
	withoutHeartbeat := func(what string, step func(key string)) {
		t.Helper()
		const steps = 40
		began := ticks()
		for range steps {
			keys++
			step(fmt.Sprint("k", keys))
		}
		if n := ticks() - began; n >= steps/2 {
			t.Errorf("%d times: %s: took %d heartbeats", steps, what, n)
		}
	}

	withoutHeartbeat("a get through a follower after a put at the leader", func(key string) {
		nodetest.Put(t, atLeader, key, key)
		if got := nodetest.Get(t, atFollower, key); got != key {
			t.Fatalf("%s is %q", key, got)
		}
	})
	withoutHeartbeat("a put through a follower", func(key string) {
		nodetest.Put(t, atFollower, key, key)
	})
	withoutHeartbeat("a serializable read at a follower after a put at the leader", func(key string) {
		nodetest.Put(t, atLeader, key, "v")
		awaitApplied(t, atFollower, key)
	})

	// As in etcd, a new watcher starts after the last revision that its member has applied.
	nodetest.Put(t, atLeader, "k", "before")
	awaitApplied(t, atFollower, "k")
	w := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial(follower))
	if r := w.Create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}); !r.Created {
		t.Fatalf("create a watcher: %v", r)
	}

	withoutHeartbeat("a watcher at a follower receives a put at the leader", func(key string) {
		nodetest.Put(t, atLeader, key, "v")
		if r := w.Next(); len(r.Events) != 1 || string(r.Events[0].Kv.Key) != key {
			t.Fatalf("after a put of %s: %v", key, r)
		}
	})
}

// awaitApplied waits until a serializable read finds the key.
func awaitApplied(t *testing.T, client pb.KVClient, key string) {
	t.Helper()
	nodetest.Eventually(t, "a serializable read of "+key, func() error {
		r, err := client.Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte(key), Serializable: true})
		if err != nil || len(r.Kvs) == 0 {
			return fmt.Errorf("%v, %v", r, err)
		}
		return nil
	})
}
