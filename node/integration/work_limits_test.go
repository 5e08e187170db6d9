package integration

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// A small request can cause much work or a large response, and these tests check the limits on both. Responses are paid
// for from the request memory, a fixed part of the member's memory.
//
// A member cannot know in advance what a write will cost. It therefore proposes the write with limits on its response
// size and its work. If the write exceeds them when it is applied, all members reject it, and the proposer tries again
// with larger limits in a new log entry. The first limits are generous on an idle member, and small while other writes
// are in flight.

// A write transaction that would scan the same keys again and again is rejected, because no other write can be applied
// meanwhile.
func TestScansAreBounded(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	for batch := range 400 {
		puts := nodetest.Ops(128, func(i int) *pb.RequestOp {
			return nodetest.OpPut(fmt.Sprintf("k/%d/%d", batch, i), "v")
		})
		if _, err := client.Txn(nodetest.Context(t), &pb.TxnRequest{Success: puts}); err != nil {
			t.Fatal(err)
		}
	}

	// Each comparison (version > 0) scans all 51,200 keys. 60 nested transactions with 60 comparisons each make 3600
	// scans.
	compares := &pb.TxnRequest{}
	for range 60 {
		compares.Compare = append(compares.Compare, &pb.Compare{
			Key:      []byte("k/"),
			RangeEnd: []byte("k0"),
			Result:   pb.Compare_GREATER,
		})
	}

	nested := nodetest.Ops(60, func(int) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: compares}}
	})
	write := nodetest.OpPut("a", "1")
	_, err := client.Txn(nodetest.Context(t), &pb.TxnRequest{Success: append(nested, write)})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "key visits") {
		t.Errorf("Txn with 3600 scans: error = %v, want InvalidArgument with \"key visits\"", err)
	}

	_, err = client.Txn(nodetest.Context(t), &pb.TxnRequest{
		Compare: compares.Compare[:2],
		Success: []*pb.RequestOp{write},
	})
	if err != nil {
		t.Errorf("Txn with 2 scans: error = %v, want nil", err)
	}
}

// A range that needs more than the request memory is rejected, and its memory is released. The same range succeeds as a
// stream.
func TestRangesAreBounded(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, withRequestMemory(2<<20), "a")
	kv := cluster.KV("a")
	ctx := nodetest.Context(t)
	for i := range 100 {
		nodetest.Put(t, kv, fmt.Sprintf("k%03d", i), fmt.Sprintf("%020000d", i))
	}

	all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}

	// If a rejected range kept its memory, the smaller range would soon fail too.
	for range 3 {
		const want = "needs more than the 1.8 MiB of memory that this member allows for one: read fewer keys"
		_, err := kv.Range(ctx, all)
		if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), want) {
			t.Errorf("Range of 2 MB: error = %v, want ResourceExhausted with %q", err, want)
		}
		r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 30})
		if err != nil || len(r.Kvs) != 30 || r.Count != 100 {
			t.Errorf("Range of 600 kB: %d keys, Count %d, error %v; want 30 of 100", len(r.GetKvs()), r.GetCount(), err)
		}
	}

	stream, err := kv.RangeStream(ctx, all)
	nodetest.NoError(t, err)
	keys := 0
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		nodetest.NoError(t, err)
		keys += len(part.RangeResponse.Kvs)
	}

	if keys != 100 {
		t.Errorf("RangeStream returned %d keys, want 100", keys)
	}
}

// largeResponseTxn returns a transaction of a few hundred bytes that puts one key, and then reads all keys the given
// number of times.
func largeResponseTxn(reads int) command.Txn {
	t := command.Txn{Success: []command.Op{{Put: &command.PutRequest{Key: []byte("small"), Value: []byte("v")}}}}
	for range reads {
		t.Success = append(t.Success, command.Op{Range: &command.RangeRequest{Key: []byte{0}, End: []byte{0}}})
	}
	return t
}

// A transaction with a response of 80 MiB allocates that memory only on the member that proposed it, not on all three.
func TestOnlyProposerBuildsResponse(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const data, reads = 4 << 20, 20
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	follower := cluster.Member(cluster.Follower())
	putBytes(t, follower, data)

	took := allocated(func() {
		res, err := follower.Runner.Propose(t.Context(), command.Command{Txn: largeResponseTxn(reads)})
		if err != nil || len(res.Responses) != reads+1 {
			t.Fatalf("Propose returned %d responses and error %v, want %d", len(res.Responses), err, reads+1)
		}
		awaitRevision(t, cluster, res.Revision)
	})

	t.Logf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	if took > reads*data*3/2 {
		t.Errorf("three members allocated %d MiB, want at most %d MiB", took>>20, reads*data*3/2>>20)
	}
}

// After a crash, a member reapplies the transactions that its store had not flushed. It does not build their responses
// again.
func TestReplayBuildsNoResponses(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const data, reads = 4 << 20, 20
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	putBytes(t, m, data)
	_, err := m.Runner.Propose(t.Context(), command.Command{Txn: largeResponseTxn(reads)})
	nodetest.NoError(t, err)

	revision := m.Disk.Store.Revision()
	last := m.Disk.Store.Applied().Index
	if durable, err := m.Disk.Store.DurableIndex(); err != nil || durable >= last {
		t.Fatalf("DurableIndex = %d, %v; want less than %d, so that an entry is replayed", durable, err, last)
	}

	crashed := nodetest.CopyDir(t, cluster.Config("a").DataDir)
	cluster.Stop("a")
	nodetest.ReplaceDir(t, cluster.Config("a").DataDir, crashed)

	took := allocated(func() {
		cluster.Restart("a")
		cluster.Leader()
		awaitRevision(t, cluster, revision)
	})

	t.Logf("the member has allocated %d MiB for its restart", took>>20)
	if took >= reads*data {
		t.Errorf("the replay allocated %d MiB, want less than the response size of %d MiB",
			took>>20, reads*data>>20)
	}
}

// putBytes puts 64 keys whose values together have the given number of bytes.
func putBytes(t *testing.T, m *nodetest.Member, bytes int) {
	t.Helper()
	for i := range 64 {
		op := command.Op{Put: &command.PutRequest{Key: fmt.Appendf(nil, "%02d", i), Value: make([]byte, bytes/64)}}
		_, err := m.Runner.Propose(t.Context(), command.Command{Txn: command.Txn{Success: []command.Op{op}}})
		nodetest.NoError(t, err)
	}
}

// awaitRevision waits until the store of every member has reached a revision.
func awaitRevision(t *testing.T, cluster *nodetest.Cluster, at kv.Revision) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprintf("revision %d on every member", at), func() error {
		for name, m := range cluster.Members() {
			if now := m.Disk.Store.Revision(); now < at {
				return fmt.Errorf("%s is at revision %d", name, now)
			}
		}
		return nil
	})
}

// A write that exceeds its initial limits on response size and work is proposed again with larger limits, but is
// executed only once. If it exceeds the largest allowed response, it is rejected and changes nothing. The branch that
// is not taken does not count.
func TestWriteWithLargeResponseExecutesOnce(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Sizes = config.SizesFor(128 << 20) }, "a")
	m := cluster.Member("a")
	putBytes(t, m, 8<<20)

	everything := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	putAndRead := func(reads int) []*pb.RequestOp {
		return append(nodetest.Ops(reads, func(int) *pb.RequestOp {
			return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: everything}}
		}), nodetest.OpPut("k", "v"))
	}

	// Each read returns 8 MiB. With 128 MiB of memory, a response may take 44.8 MiB.
	for name, test := range map[string]struct {
		txn    *pb.TxnRequest
		writes kv.Revision
	}{
		"40 MiB":                     {&pb.TxnRequest{Success: putAndRead(5)}, 1},
		"80 MiB":                     {&pb.TxnRequest{Success: putAndRead(10)}, 0},
		"80 MiB in the other branch": {&pb.TxnRequest{Success: putAndRead(0), Failure: putAndRead(10)}, 1},
	} {
		before := m.Disk.Store.Revision()
		_, err := cluster.KV("a").Txn(nodetest.Context(t), test.txn, grpc.MaxCallRecvMsgSize(1<<30))
		writes := m.Disk.Store.Revision() - before

		checkEqual(t, name+": number of writes", writes, test.writes)
		if test.writes == 0 {
			checkErrorContains(t, name, err, "44.8 MiB of memory")
		} else if err != nil {
			t.Errorf("%s: error = %v, want nil", name, err)
		}
	}
}

// On an idle member, the first limits are so generous that even these expensive writes take only one log entry.
func TestOneWriteIsOneEntry(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	client := cluster.KV("a")

	large := strings.Repeat("v", 1200_000)
	for i := range 10 {
		nodetest.Put(t, client, fmt.Sprint("large", i), large)
	}
	var puts command.Txn
	for i := range 40_000 {
		puts.Success = append(puts.Success, command.Op{Put: &command.PutRequest{Key: fmt.Appendf(nil, "k%05d", i)}})
	}
	nodetest.Expect(t, nil)(m.Runner.Propose(t.Context(), command.Command{Txn: puts}))

	checkOneEntry := func(name string, txn *pb.TxnRequest) {
		t.Helper()
		before := m.Disk.Store.Applied().Index
		_, err := client.Txn(nodetest.Context(t), txn, grpc.MaxCallRecvMsgSize(1<<30))
		if got := m.Disk.Store.Applied().Index - before; err != nil || got != 1 {
			t.Errorf("%s took %d log entries with error %v, want 1", name, got, err)
		}
	}
	txnOf := func(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

	replace := nodetest.OpPut("large0", "small")
	replace.GetRequestPut().PrevKv = true
	checkOneEntry("a put that returns 1.2 MB", txnOf(replace))
	checkOneEntry("a put that returns a small value", txnOf(replace))

	keep := nodetest.OpPut("large1", "")
	keep.GetRequestPut().IgnoreValue = true
	checkOneEntry("a put that keeps 1.2 MB", txnOf(keep))

	create := txnOf(nodetest.OpPut("large1", "small"))
	// The comparison is version == 0, which fails because the key exists.
	create.Compare = []*pb.Compare{{Key: []byte("large1")}}
	create.Failure = []*pb.RequestOp{nodetest.OpGet("large1")}
	checkOneEntry("a conflict that returns 1.2 MB", create)

	remove := nodetest.OpDelete("large", "m")
	remove.GetRequestDeleteRange().PrevKv = true
	checkOneEntry("a deletion that returns 10 MB", txnOf(remove))
	checkOneEntry("a deletion of 40,000 keys", txnOf(nodetest.OpDelete("k", "l")))
}

// Among many concurrent writes, each write starts with small limits on its response, and is proposed again with larger
// limits. It takes up to three log entries, and is executed once.
func TestConcurrentWritesWithLargeResponses(t *testing.T) {
	t.Parallel()
	const writers, valueBytes = 40, 200_000

	cluster := nodetest.StartCluster(t, nil, "a")
	store := cluster.Member("a").Disk.Store
	client := cluster.KV("a")
	for i := range writers {
		nodetest.Put(t, client, fmt.Sprint(i), strings.Repeat("v", valueBytes))
	}

	before := store.Applied().Index
	var all sync.WaitGroup
	for i := range writers {
		all.Go(func() {
			r, err := client.Put(nodetest.Context(t), &pb.PutRequest{Key: fmt.Append(nil, i), PrevKv: true})
			if got := len(r.GetPrevKv().GetValue()); got != valueBytes {
				t.Errorf("the previous value has %d bytes (error %v), want %d", got, err, valueBytes)
			}
		})
	}
	all.Wait()

	if entries := store.Applied().Index - before; entries > 3*writers {
		t.Errorf("%d writes took %d log entries, want at most %d", writers, entries, 3*writers)
	}
}
