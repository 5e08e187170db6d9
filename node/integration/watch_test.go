package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

// Old revisions can be read, watched and compacted through every member.
func TestWatchHistory(t *testing.T) { inVirtualTime(t, testWatchHistory) }

func testWatchHistory(t *testing.T) {
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)
	kv := cluster.KV("a")
	ctx := nodetest.Context(t)
	nodetest.Put(t, kv, "k", "1")
	nodetest.Put(t, kv, "k", "2")
	if _, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}

	nodetest.Put(t, kv, "k", "3")

	// Events are described as "TYPE key=value@revision", followed by the previous value and revision.
	want := []string{"PUT k=1@2", "PUT k=2@3 was 1@2", "DELETE k=@4 was 2@3", "PUT k=3@5"}
	for _, name := range names {
		w := nodetest.OpenWatch(ctx, t, cluster.Dial(name))
		created := w.Create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2, PrevKv: true})
		if !created.Created || created.Canceled {
			t.Fatalf("%s: watch response = %v, want Created and not Canceled", name, created)
		}
		if got := w.Events(4); !slices.Equal(got, want) {
			t.Errorf("%s: events = %q, want %q", name, got, want)
		}

		r, err := cluster.KV(name).Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: 3})
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "2" || r.Header.Revision != 5 {
			t.Errorf("%s: Range at revision 3 = %v, %v; want the value 2 and header revision 5", name, r, err)
		}
	}

	// After a compaction through one member, the others reject reads and watches of earlier revisions.
	if _, err := cluster.KV("c").Compact(ctx, &pb.CompactionRequest{Revision: 4, Physical: true}); err != nil {
		t.Fatal(err)
	}

	_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: 3})
	if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("Range at a compacted revision: error = %v, want ErrGRPCCompacted", err)
	}

	w := nodetest.OpenWatch(ctx, t, cluster.Dial("b"))
	nodetest.Eventually(t, "the compaction at b", func() error {
		r, err := pb.NewMaintenanceClient(cluster.Dial("b")).HashKV(ctx, &pb.HashKVRequest{})
		if err != nil || r.CompactRevision != 4 {
			return fmt.Errorf("HashKV = %v, %v; want CompactRevision 4", r, err)
		}
		return nil
	})

	w.Create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 3})
	if r := w.Next(); !r.Canceled || r.CompactRevision != 4 {
		t.Errorf("watch from a compacted revision: response = %v, want Canceled with CompactRevision 4", r)
	}

	cluster.AwaitEqual()
}

// An idle watcher that has requested progress notifications gets one after each configured interval.
func TestWatchProgressInterval(t *testing.T) { inVirtualTime(t, testWatchProgressInterval) }

func testWatchProgressInterval(t *testing.T) {
	const interval = 100 * time.Millisecond
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.WatchProgressInterval = interval }, "a")
	w := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial("a"))

	checkIdle := func(what string, r *pb.WatchResponse, wantCreated bool) {
		t.Helper()
		checkEqual(t, what+": Created", r.Created, wantCreated)
		checkEqual(t, what+": Canceled", r.Canceled, false)
		checkEqual(t, what+": number of events", len(r.Events), 0)
		checkEqual(t, what+": revision", r.Header.GetRevision(), 1)
	}
	checkIdle("first response", w.Create(&pb.WatchCreateRequest{Key: []byte("k"), ProgressNotify: true}), true)

	for i := range 2 {
		began := time.Now()
		checkIdle(fmt.Sprint("notification ", i), w.Next(), false)
		if took := time.Since(began); took < interval || took > 2*interval {
			t.Errorf("notification %d came after %v, want about %v", i, took, interval)
		}
	}
}

// A member with the minimum memory deletes many keys in one revision. A watcher receives the events in one response or
// in fragments. It is canceled if it does not accept fragments and its one response would be too large.
func TestWatchManyDeletions(t *testing.T) {
	t.Parallel()
	const keys, perTxn = 25_600, 128
	const largeValues = 1024
	cluster := nodetest.StartCluster(t, func(c *node.Config) {
		c.Sizes = config.SizesFor(config.MinMemory)
		c.Sizes.ClientBytes = 10 << 20 // less than the values
	}, "a")

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // the race detector makes it twenty times slower
	defer cancel()
	kv := cluster.KV("a")

	// The first keys get large values, 10 MB in total. Only the watcher that asks for previous values receives them.
	for i := 0; i < keys; {
		txn := &pb.TxnRequest{}
		for ; len(txn.Success) < perTxn; i++ {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%05d", i)}
			if i < largeValues {
				put.Value = make([]byte, 10_000)
			}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		nodetest.Expect(t, nil)(kv.Txn(ctx, txn))
	}

	open := func(request *pb.WatchCreateRequest) *nodetest.Watch {
		request.Key = []byte("k")
		request.RangeEnd = []byte("l")
		w := nodetest.OpenWatch(ctx, t, cluster.Dial("a"))
		w.Create(request)
		return w
	}
	whole := open(&pb.WatchCreateRequest{})
	fragments := open(&pb.WatchCreateRequest{Fragment: true})
	tooLarge := open(&pb.WatchCreateRequest{PrevKv: true})

	deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if err != nil || deleted.Deleted != keys {
		t.Fatalf("DeleteRange deleted %d keys with error %v, want %d", deleted.GetDeleted(), err, keys)
	}

	// receive checks that w delivers the deletions of all keys in order, and returns the number of messages.
	receive := func(w *nodetest.Watch) (messages int) {
		next := 0
		for more := true; more; messages++ {
			r := w.Next()
			for _, e := range r.Events {
				if string(e.Kv.Key) != fmt.Sprintf("k%05d", next) || e.Kv.ModRevision != deleted.Header.Revision {
					t.Fatalf("event %d = %v, want key k%05d at revision %d", next, e, next, deleted.Header.Revision)
				}
				next++
			}
			more = r.Fragment
		}
		if next != keys {
			t.Errorf("received %d events, want %d", next, keys)
		}
		return messages
	}
	checkEqual(t, "number of messages without fragments", receive(whole), 1)
	if messages := receive(fragments); messages < 2 {
		t.Errorf("number of messages with fragments = %d, want at least 2", messages)
	}

	r := tooLarge.Next()
	checkEqual(t, "Canceled of the watcher whose response is too large", r.Canceled, true)
	checkContains(t, "CancelReason", r.CancelReason, "fragment")
}

// A watcher that is behind gets messages of up to 3 MiB. That size includes the previous values, which here are many
// times larger than they are in the compressed store.
func TestBacklogComesInLargeMessages(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const keys = 400
		cluster := nodetest.StartCluster(t, nil, "a")
		ok := nodetest.Expect(t, nil)
		kv := cluster.KV("a")

		// The puts alternate between a large value and an empty one, so each event has the large value exactly once: as
		// its value or as its previous value.
		value := []byte(strings.Repeat("v", 20_000))
		for range keys {
			ok(kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: value}))
			ok(kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
		}

		w := nodetest.OpenWatch(t.Context(), t, cluster.Dial("a"))
		w.Create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2, PrevKv: true})

		largest := 0
		for next := int64(2); next < 2+2*keys; {
			synctest.Wait() // until the queue is full again
			r := w.Next()
			largest = max(largest, proto.Size(r))

			for _, e := range r.Events {
				if e.Kv.ModRevision != next || len(e.Kv.Value)+len(e.PrevKv.GetValue()) != len(value) {
					t.Fatalf("the event of revision %d is missing or incomplete", next)
				}
				next++
			}
		}
		if largest < 1<<20 || largest > 3<<20 {
			t.Errorf("the largest message has %d bytes, want 1 to 3 MiB", largest)
		}
	})
}

// All watchers of a stream receive a deletion with its previous values, although it is compacted before their client
// reads it.
func TestCompactionAfterLargeDeletion(t *testing.T) {
	t.Parallel()
	const keys, perTxn = 600, 100
	watchers := 40
	if nodetest.RaceDetector {
		watchers = 8 // more might not be served within the 10 s for which the history is kept
	}

	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)
	kv := cluster.KV("a")
	value := strings.Repeat("v", 1000)
	for first := 0; first < keys; first += perTxn {
		put := func(i int) *pb.RequestOp { return nodetest.OpPut(fmt.Sprint("k", first+i), value) }
		ok(kv.Txn(ctx, &pb.TxnRequest{Success: nodetest.Ops(perTxn, put)}))
	}

	w := nodetest.OpenWatch(ctx, t, cluster.Dial("a"))
	for range watchers {
		w.Create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
	}

	ok(kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	last, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("other")})
	nodetest.NoError(t, err)
	ok(kv.Compact(ctx, &pb.CompactionRequest{Revision: last.Header.Revision, Physical: true}))

	for range watchers {
		r := w.Next()
		if len(r.Events) != keys || string(r.Events[keys-1].PrevKv.GetValue()) != value {
			t.Fatalf("%d events, want %d with previous versions; compacted: %d", len(r.Events), keys, r.CompactRevision)
		}
	}
}
