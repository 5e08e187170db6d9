//go:build root

package integration

import (
	"context"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// startWithLargeStores starts three members whose stores use more than half of their volumes. It then stops a follower,
// and returns that follower's name.
func startWithLargeStores(t *testing.T) (*nodetest.Cluster, string) {
	t.Helper()
	nodetest.SkipUnderRace(t)

	cluster, _ := startOnVolumes(t, 64)
	kv := cluster.KV(cluster.Leader())
	for i := range 550 { // 34 MiB, in values of 64 KiB
		nodetest.NoError(t, tryPut(kv, fmt.Sprint("large/", i)))
	}
	cluster.AwaitEqual()

	follower := cluster.Follower()
	cluster.Stop(follower)
	return cluster, follower
}

// putSmallValues waits until the leader notices the stopped follower. It then writes 1000 log entries, ten times as
// many as these members normally keep.
func putSmallValues(t *testing.T, cluster *nodetest.Cluster) {
	t.Helper()
	leader := cluster.Leader()
	nodetest.Eventually(t, "the leader to report an inactive follower", func() error {
		for _, p := range cluster.Status(leader).Progress {
			if !p.Active {
				return nil
			}
		}
		return errors.New("all followers are active")
	})

	kv := cluster.KV(leader)
	for i := range 1000 {
		nodetest.Put(t, kv, "small", fmt.Sprint(i))
	}
}

// A snapshot would not fit next to the follower's store, so the leader keeps the log entries that a stopped follower
// needs.
func TestShortAbsenceNeedsNoSnapshot(t *testing.T) {
	t.Parallel()
	cluster, follower := startWithLargeStores(t)
	putSmallValues(t, cluster)

	cluster.Restart(follower)
	cluster.AwaitEqual()
	if n := cluster.Status(follower).Snapshots; n != 0 {
		t.Errorf("%s installed %d snapshots, want 0", follower, n)
	}
}

// A follower needs a snapshot that does not fit next to its current store. While only one other member is running, the
// follower keeps its store and reports why it cannot catch up. Once both others are running, it deletes the store to
// make room.
func TestSnapshotReplacesALargeStore(t *testing.T) {
	t.Parallel()
	cluster, follower := startWithLargeStores(t)
	putSmallValues(t, cluster)

	// Only the leader has kept the log entries that the follower needs, so the next leader must send a snapshot.
	leader := cluster.Leader()
	cluster.Crash(leader)
	member := cluster.Restart(follower)
	nodetest.Eventually(t, "a snapshot that does not fit", func() error {
		if s := cluster.Status(follower); s.Disk.UnfitSnapshotBytes == 0 {
			return fmt.Errorf("applied index %d, disk %+v; want UnfitSnapshotBytes > 0", s.Applied, s.Disk)
		}
		return nil
	})
	select {
	case err := <-member.Failed():
		t.Fatalf("%s stopped with %v, want it to keep its store until the others form a quorum", follower, err)
	default:
	}

	// Bring back the old leader, so that the other two members form a quorum. The follower restarts itself when it
	// deletes its store, so it must run under node.Run.
	client := cluster.KV(follower)
	cluster.Stop(follower)
	cluster.Restart(leader)

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- node.Run(ctx, cluster.Config(follower)) }()
	nodetest.Eventually(t, "a read at "+follower, func() error {
		r, err := client.Range(ctx, &pb.RangeRequest{Key: []byte("small"), Serializable: true})
		if err == nil && (len(r.Kvs) == 0 || string(r.Kvs[0].Value) != "999") {
			return fmt.Errorf("Range = %v, want the value 999", r.Kvs)
		}
		return err
	})
	stop()
	nodetest.NoError(t, <-ended)

	cluster.Restart(follower)
	cluster.AwaitEqual()
}
