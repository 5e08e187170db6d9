package runner_test

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

// TestUnusedSpaceIsFreed: after a deletion and a compaction the store shrinks, although no further write follows and
// the disk has room.
func TestUnusedSpaceIsFreed(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	kv := cluster.KV("a")
	store := cluster.Member("a").Disk.Store

	value := string(nodetest.Incompressible(1 << 20))
	for i := range 150 {
		nodetest.Put(t, kv, fmt.Sprint(i), value)
	}
	if used := store.UsedBytes(); used < 150<<20 {
		t.Fatalf("%d bytes are in use", used)
	}

	ctx := nodetest.Context(t)
	deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	nodetest.NoError(t, err)
	nodetest.Expect(t, nil)(kv.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision}))

	nodetest.Eventually(t, "the store has shrunk", func() error {
		if size := store.Size(); size > 1<<20 {
			return fmt.Errorf("it takes %d bytes", size)
		}
		return nil
	})
}
