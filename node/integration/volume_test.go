//go:build integration

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

// These tests need a large volume of data or requests, so they have the integration build tag and do not run in
// parallel.

// One revision with 20,000 events matches 20,000 watchers whose client does not read. Another client's watcher must
// still get its event promptly.
func TestUnreadWatchersDoNotDelayOthers(t *testing.T) {
	nodetest.SkipUnderRace(t)
	const batches, perBatch = 200, 100
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	ok := nodetest.Expect(t, nil)
	kv := cluster.KV("a")
	for batch := range batches {
		put := func(i int) *pb.RequestOp { return nodetest.OpPut(fmt.Sprint("k", batch*perBatch+i), "v") }
		ok(kv.Txn(ctx, &pb.TxnRequest{Success: nodetest.Ops(perBatch, put)}))
	}

	unread := nodetest.OpenWatch(ctx, t, cluster.Dial("a"))
	for i := range batches * perBatch {
		unread.Create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: fmt.Append(nil, "l", i)})
	}
	reader := nodetest.OpenWatch(ctx, t, cluster.Dial("a"))
	reader.Create(&pb.WatchCreateRequest{Key: []byte("other")})

	ok(kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	began := time.Now()
	nodetest.Put(t, kv, "other", "v")
	reader.Events(1)

	took := time.Since(began)
	t.Logf("the event took %v", took)
	if took > 3*time.Second {
		t.Errorf("the event took %v, want at most 3s", took)
	}
}

// A watcher counts towards the request memory even with a short key, until it ends for whatever reason.
func TestWatchersCountAsRequestMemory(t *testing.T) {
	const memoryBytes = 8 << 20
	cluster := nodetest.StartCluster(t, withRequestMemory(memoryBytes), "a")
	client := cluster.KV("a")
	nodetest.Put(t, client, "k", "v")
	if _, err := client.Compact(nodetest.Context(t), &pb.CompactionRequest{Revision: 2}); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 5*nodetest.Timeout) // for about 14,000 round trips
	defer cancel()

	w, err := pb.NewWatchClient(cluster.Dial("a")).Watch(ctx)
	nodetest.NoError(t, err)

	// create creates a watcher, receives up to the given number of responses, and returns the last one.
	create := func(r *pb.WatchCreateRequest, responses int) (last *pb.WatchResponse) {
		t.Helper()
		err := w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		for i := 0; i < responses && err == nil && !last.GetCanceled(); i++ {
			last, err = w.Recv()
		}
		nodetest.NoError(t, err)
		return last
	}

	// Revision 1 is compacted, so each of these watchers is created and then canceled. Their keys add up to more than
	// the request memory.
	for i := range 20 { // the member cancels these watchers itself, and must release their memory
		if r := create(&pb.WatchCreateRequest{Key: make([]byte, 1<<20), StartRevision: 1}, 2); r.CompactRevision != 2 {
			t.Fatalf("watcher %d: CompactRevision = %d (reason %q), want 2", i, r.CompactRevision, r.CancelReason)
		}
	}

	const measuredBytes = 400 // the measured memory use of one watcher
	for n := 0; !create(&pb.WatchCreateRequest{Key: []byte("k")}, 1).Canceled; n++ {
		if n*measuredBytes > memoryBytes {
			t.Fatalf("created %d watchers, want a rejection after at most %d", n, memoryBytes/measuredBytes)
		}
	}
}

// The clients of a follower keep more keep-alive streams open than the leader allows on its single connection from that
// follower. All renewals must still succeed.
func TestIdleKeepAlivesDoNotBlockOthers(t *testing.T) {
	nodetest.SkipUnderRace(t)

	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		if cfg.Name == "a" { // the leader
			cfg.Sizes = config.SizesFor(config.MinMemory)
		}
	}, "a", "b")
	leases := pb.NewLeaseClient(cluster.Dial("b"))
	ctx := nodetest.Context(t)

	for i := range 2000 {
		stream, err := leases.LeaseKeepAlive(ctx)
		nodetest.NoError(t, err)
		nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		if _, err := stream.Recv(); err != nil {
			t.Fatalf("stream %d: %v", i, err)
		}
	}
}

// After a deletion and a compaction the store shrinks, even if no further write follows and the disk has room.
func TestUnusedSpaceIsFreed(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	kv := cluster.KV("a")
	store := cluster.Member("a").Disk.Store

	value := string(nodetest.Incompressible(1 << 20))
	for i := range 400 {
		nodetest.Put(t, kv, fmt.Sprint(i), value)
	}
	if used := store.UsedBytes(); used < 400<<20 {
		t.Fatalf("UsedBytes = %d, want at least 400 MiB", used)
	}

	ctx := nodetest.Context(t)
	deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	nodetest.NoError(t, err)
	nodetest.Expect(t, nil)(kv.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision}))

	// If Pebble's own compactions free most of the space first, up to 128 MiB may remain, because that is not worth a
	// rewrite.
	nodetest.Eventually(t, "the store has shrunk", func() error {
		if size := store.Size(); size > 129<<20 {
			return fmt.Errorf("store size = %d, want at most 129 MiB", size)
		}
		return nil
	})
}
