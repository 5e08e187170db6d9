package admission_test

import (
	"context"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

// TestWatchersAreCharged: a watcher counts towards the request memory even with a short key, until it ends for whatever
// reason.
func TestWatchersAreCharged(t *testing.T) {
	t.Parallel()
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

	// create creates a watcher and returns the last of its first responses.
	create := func(r *pb.WatchCreateRequest, responses int) (last *pb.WatchResponse) {
		t.Helper()
		err := w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		for i := 0; i < responses && err == nil && !last.GetCanceled(); i++ {
			last, err = w.Recv()
		}
		nodetest.NoError(t, err)
		return last
	}

	for i := range 20 { // the member cancels these itself
		if r := create(&pb.WatchCreateRequest{Key: make([]byte, 1<<20), StartRevision: 1}, 2); r.CompactRevision != 2 {
			t.Fatalf("watcher %d at a compacted revision: %q", i, r.CancelReason)
		}
	}

	const measuredBytes = 400 // of one watcher
	for n := 0; !create(&pb.WatchCreateRequest{Key: []byte("k")}, 1).Canceled; n++ {
		if n*measuredBytes > memoryBytes {
			t.Fatalf("%d watchers were created", n)
		}
	}
}

// TestWatchedKeys: the keys of a watcher count towards the request memory until the watcher is canceled or its stream
// ends. A watcher whose keys exceed the request memory is rejected.
func TestWatchedKeys(t *testing.T) {
	t.Parallel()
	const memoryBytes = 16 << 20
	cluster := nodetest.StartCluster(t, withRequestMemory(memoryBytes), "a")
	used := func() int64 { return int64(cluster.Metric("a", "raftsman_request_memory_bytes")) }
	ctx, cancel := context.WithCancel(nodetest.Context(t))
	defer cancel()

	w, err := pb.NewWatchClient(cluster.Dial("a")).Watch(ctx)
	nodetest.NoError(t, err)

	send := func(r *pb.WatchRequest) *pb.WatchResponse {
		t.Helper()
		nodetest.NoError(t, w.Send(r))
		answer, err := w.Recv()
		nodetest.NoError(t, err)
		return answer
	}

	create := &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 1<<20)}},
	}
	created := int64(0)
	answer := send(create)

	for ; !answer.Canceled; answer = send(create) {
		created++
		if created<<20 > memoryBytes {
			t.Fatalf("%d watchers with keys of 1 MiB were created", created)
		}
	}

	if full := used(); created == 0 || full < created<<20 || answer.CancelReason != "etcdserver: too many requests" {
		t.Errorf("%d watchers were created, %d bytes are used, the next one is rejected with %q",
			created, full, answer.CancelReason)
	}

	send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 0}},
	})
	if answer := send(create); answer.Canceled {
		t.Errorf("after another watcher was canceled: %q", answer.CancelReason)
	}

	cancel()
	nodetest.Eventually(t, "the release of the memory", func() error {
		if left := used(); left > 1<<20 {
			return fmt.Errorf("%d bytes are used", left)
		}
		return nil
	})
}
