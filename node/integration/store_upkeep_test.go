package integration

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

// A store normally flushes once enough bytes have been written. This test sends entries that take long to apply and
// write nothing. The store must still flush them, or every start would apply them again.
func TestSlowEntriesAreFlushed(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.StartCluster(t, nil, "a")
	client, store := cluster.KV("a"), cluster.Member("a").Disk.Store
	for i := range 50 {
		nodetest.Put(t, client, fmt.Sprint("k", i), strings.Repeat("x", 1<<20))
	}
	nodetest.NoError(t, store.Flush())
	before := store.Applied().Index

	// This transaction compares all 50 MiB of values, and deletes a key that does not exist.
	slow := &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key:      []byte("k"),
			RangeEnd: []byte("l"),
			Target:   pb.Compare_VALUE,
			Result:   pb.Compare_NOT_EQUAL,
		}},
		Success: []*pb.RequestOp{nodetest.OpDelete("absent", "")},
	}

	const entries = 2000 // too few for a compaction of the log
	for range entries {
		_, err := client.Txn(nodetest.Context(t), slow)
		nodetest.NoError(t, err)

		durable, err := store.DurableIndex()
		nodetest.NoError(t, err)
		if durable > before {
			return
		}
	}
	t.Errorf("none of %d slow entries is durable in the store, want a flush", entries)
}
