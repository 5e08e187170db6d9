package clientport_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// largeResponseTxn returns a transaction of a few hundred bytes that puts one key and reads all keys as often as reads
// says.
func largeResponseTxn(reads int) command.Txn {
	t := command.Txn{Success: []command.Op{{Put: &command.PutRequest{Key: []byte("small"), Value: []byte("v")}}}}
	for range reads {
		t.Success = append(t.Success, command.Op{Range: &command.RangeRequest{Key: []byte{0}, End: []byte{0}}})
	}
	return t
}

// allocated returns how many bytes are allocated while f runs, on all goroutines.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestOnlyProposerBuildsResponse: a transaction with a response of 80 MiB allocates that memory on one of three
// members, not on all of them.
func TestOnlyProposerBuildsResponse(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const data, reads = 4 << 20, 20
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	follower := cluster.Member(cluster.Follower())
	putBytes(t, follower, data)

	took := allocated(func() {
		res, err := follower.Runner.Propose(t.Context(), command.Command{Txn: largeResponseTxn(reads)})
		if err != nil || len(res.Responses) != reads+1 {
			t.Fatalf("%d responses, %v", len(res.Responses), err)
		}
		awaitRevision(t, cluster, res.Revision)
	})

	t.Logf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	if took > reads*data*3/2 {
		t.Errorf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	}
}

// TestReplayBuildsNoResponses: after a crash a member applies the transactions again that its store had not flushed.
// It does not build their responses again.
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
		t.Fatalf("entry %d of %d is flushed, so nothing is replayed: %v", durable, last, err)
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
		t.Errorf("the member has allocated %d MiB to replay a transaction with a response of %d MiB",
			took>>20, reads*data>>20)
	}
}

// putBytes puts 64 keys, whose values have that many bytes together.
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

// TestLimitsOfWritesGrow: a write is executed once, however many attempts its response and its work need. Beyond the
// largest response it is refused, and changes nothing. The branch that is not taken does not count.
func TestLimitsOfWritesGrow(t *testing.T) {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Sizes = config.SizesFor(128 << 20) }, "a")
	m := cluster.Member("a")
	putBytes(t, m, 8<<20)

	everything := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	putAndRead := func(reads int) []*pb.RequestOp {
		return append(nodetest.Ops(reads, func(int) *pb.RequestOp {
			return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: everything}}
		}), nodetest.OpPut("k", "v"))
	}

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

		namesLimit := strings.Contains(fmt.Sprint(err), "44.8 MiB of memory")
		if writes != test.writes || (writes == 0 && !namesLimit) || (writes > 0 && err != nil) {
			t.Errorf("%s: %d writes, %v", name, writes, err)
		}
	}
}
