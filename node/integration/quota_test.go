package integration

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

const quotaBytes = 2 << 20

func withQuota(bytes int64) func(*node.Config) {
	return func(cfg *node.Config) { cfg.QuotaBytes = bytes }
}

// putLargeValues tries to overwrite one key 20 times with half of quotaBytes, and returns how many puts succeeded. The
// others must fail with NOSPACE.
func putLargeValues(t *testing.T, kv pb.KVClient) (accepted int) {
	t.Helper()
	request := &pb.PutRequest{Key: []byte("large"), Value: nodetest.Incompressible(quotaBytes / 2)}
	for range 20 {
		_, err := kv.Put(nodetest.Context(t), request)
		if err == nil {
			accepted++
		} else if !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			t.Fatalf("put: error = %v, want success or NOSPACE", err)
		}
	}
	return accepted
}

// awaitQuotaState waits until the member reports NOSPACE in all ways and rejects a small put, or does none of that.
func awaitQuotaState(t *testing.T, cluster *nodetest.Cluster, name string, wantNoSpace bool) {
	t.Helper()
	maintenance := pb.NewMaintenanceClient(cluster.Dial(name))
	kv := cluster.KV(name)

	nodetest.Eventually(t, fmt.Sprintf("NOSPACE = %t on %s", wantNoSpace, name), func() error {
		list, err := maintenance.Alarm(nodetest.Context(t), &pb.AlarmRequest{})
		if err != nil {
			return err
		}
		_, err = kv.Put(nodetest.Context(t), &pb.PutRequest{Key: []byte("small")})
		if err != nil && !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			return err
		}

		for what, got := range map[string]bool{
			"the alarm is listed": len(list.Alarms) == 1 && list.Alarms[0].Alarm == pb.AlarmType_NOSPACE,
			"a put fails":         err != nil,
			"/health fails":       cluster.MetricsPage(name, "/health").Code != http.StatusOK,
			"the metric is set":   cluster.Metric(name, "raftsman_no_space") == 1,
		} {
			if got != wantNoSpace {
				return fmt.Errorf("%s: %t", what, got)
			}
		}
		return nil
	})
}

// At the quota, all members reject what adds data, also after a restart. Everything that frees space still works, and
// writes resume without a defragmentation or a disarmed alarm.
func TestQuotaRejectsPutsUntilACompaction(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, withQuota(quotaBytes), names...)
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)
	follower := cluster.Follower()
	leases := pb.NewLeaseClient(cluster.Dial(follower))
	cluster.PutLeased(follower, "leased", 1)
	nodetest.Put(t, cluster.KV(follower), "unneeded", "v")

	checkEqual(t, "accepted puts", putLargeValues(t, cluster.KV(follower)), 2)
	nodetest.Expect(t, rpctypes.ErrGRPCNoSpace)(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60}))
	for _, name := range names {
		awaitQuotaState(t, cluster, name, true)
	}

	status, err := pb.NewMaintenanceClient(cluster.Dial(follower)).Status(ctx, &pb.StatusRequest{})
	nodetest.NoError(t, err)
	checkEqual(t, "DbSizeQuota", status.DbSizeQuota, quotaBytes)
	checkEqual(t, "the quota's metric", cluster.Metric(follower, "etcd_server_quota_backend_bytes"), quotaBytes)
	checkEqual(t, "QuotaReached", cluster.Status(follower).Disk.QuotaReached, true)

	used := cluster.Metric(follower, "raftsman_quota_used_bytes")
	cluster.Stop(follower)
	cluster.Restart(follower)
	awaitQuotaState(t, cluster, follower, true)
	checkEqual(t, "used bytes after a restart", cluster.Metric(follower, "raftsman_quota_used_bytes"), used)

	ctx = nodetest.Context(t)
	kv := cluster.KV(follower)
	ok(pb.NewLeaseClient(cluster.Dial(follower)).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1}))
	deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("unneeded")})
	nodetest.NoError(t, err)
	ok(kv.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision}))
	for _, name := range names {
		awaitQuotaState(t, cluster, name, false)
	}
}

// kube-apiserver compacts only after it has written compact_rev_key. That write must pass the quota, or the cluster
// would stay full. The requests are those of Compact in k8s.io/apiserver/pkg/storage/etcd3.
func TestKubernetesCompactsAtTheQuota(t *testing.T) {
	t.Parallel()
	const key = "compact_rev_key"
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, withQuota(quotaBytes), names...)
	kv := cluster.KV(cluster.Follower())
	putLargeValues(t, kv)
	for _, name := range names {
		awaitQuotaState(t, cluster, name, true)
	}

	// Each round compacts up to the revision that the previous round has seen.
	var revision int64
	for version := range int64(2) {
		response, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte(key), TargetUnion: &pb.Compare_Version{Version: version}}},
			Success: []*pb.RequestOp{nodetest.OpPut(key, fmt.Sprint(revision))},
			Failure: []*pb.RequestOp{nodetest.OpGet(key)},
		})
		nodetest.NoError(t, err)
		checkEqual(t, "Succeeded", response.Succeeded, true)

		if revision > 0 {
			nodetest.Expect(t, nil)(kv.Compact(nodetest.Context(t), &pb.CompactionRequest{Revision: revision}))
		}
		revision = response.Header.Revision
	}

	for _, name := range names {
		awaitQuotaState(t, cluster, name, false)
	}
}

// The leader's quota protects its disk from the clients of the other members too.
func TestQuotaOfTheLeaderAppliesToAllMembers(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, withQuota(quotaBytes), "a", "b", "c")
	follower := cluster.Follower()
	cluster.RestartWith(follower, withQuota(0))
	cluster.AwaitReady(follower)

	putLargeValues(t, cluster.KV(follower))
	awaitQuotaState(t, cluster, follower, true)
}

// While the quota is being raised, the followers may still be at the old one. The leader must not take that for full
// disks, or it would refuse to delete the keys of a large lease.
func TestLargeLeaseExpiresWhileTheQuotaIsRaised(t *testing.T) {
	t.Parallel()
	const keys, perTxn = 20_000, 100
	cluster := nodetest.StartCluster(t, withQuota(quotaBytes), "a", "b", "c")
	ok := nodetest.Expect(t, nil)
	cluster.RestartWith("a", withQuota(100*quotaBytes))
	cluster.AwaitReady("a")
	nodetest.Eventually(t, "a leads", func() error {
		leader := cluster.Member(cluster.Leader())
		return leader.Membership.MoveLeader(nodetest.Context(t), cluster.Member("a").Identity.Member)
	})

	kv := cluster.KV("a")
	leases := pb.NewLeaseClient(cluster.Dial("a"))
	ok(leases.LeaseGrant(nodetest.Context(t), &pb.LeaseGrantRequest{ID: 1, TTL: 5}))
	renewals, err := leases.LeaseKeepAlive(t.Context())
	nodetest.NoError(t, err)
	renew := func() {
		nodetest.NoError(t, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		ok(renewals.Recv())
	}

	for txn := range keys / perTxn {
		put := func(i int) *pb.RequestOp {
			op := nodetest.OpPut(fmt.Sprintf("leased/%03d/%03d", txn, i), "")
			op.GetRequestPut().Lease = 1
			return op
		}
		ok(kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: nodetest.Ops(perTxn, put)}))
		renew()
	}

	large := &pb.PutRequest{Key: []byte("large"), Value: nodetest.Incompressible(quotaBytes / 2)}
	for range 2 {
		ok(kv.Put(nodetest.Context(t), large))
	}
	renew()
	awaitQuotaState(t, cluster, "b", true)
	awaitQuotaState(t, cluster, "c", true)

	leased := &pb.RangeRequest{Key: []byte("leased/"), RangeEnd: []byte("leased0"), CountOnly: true}
	nodetest.Eventually(t, "the lease expires", func() error {
		left, err := kv.Range(nodetest.Context(t), leased)
		if err == nil && left.Count > 0 {
			return fmt.Errorf("%d keys are left", left.Count)
		}
		return err
	})
	awaitQuotaState(t, cluster, "a", false)
}

// There is no default quota. As in etcd, a negative value also means none.
func TestNoQuotaUnlessPositive(t *testing.T) {
	t.Parallel()
	for _, quota := range []int64{0, -1} {
		cluster := nodetest.StartCluster(t, withQuota(quota), "a")
		checkEqual(t, "accepted puts", putLargeValues(t, cluster.KV("a")), 20)
		if got := cluster.Metric("a", "etcd_server_quota_backend_bytes"); got <= quotaBytes {
			t.Errorf("with a quota of %d, the quota's metric is %v, want an estimate from the free space", quota, got)
		}
	}
}

// Data that etcd holds within a quota does not reach the same quota here, although the store keeps small values twice
// and the log holds them once more. The data was written without a quota, as by a conversion or an earlier release.
func TestQuotaHoldsWhatEtcdHolds(t *testing.T) {
	t.Parallel()
	const (
		perTxn     = 100
		valueBytes = 400
		etcdBytes  = valueBytes + 64 // at least: the key, the revision, and a page's entry
	)
	cluster := nodetest.StartCluster(t, nil, "a")
	kv := cluster.KV("a")
	value := string(nodetest.Incompressible(valueBytes))
	for txn := range quotaBytes / etcdBytes / perTxn {
		put := func(i int) *pb.RequestOp { return nodetest.OpPut(fmt.Sprintf("key/%03d/%03d", txn, i), value) }
		nodetest.Expect(t, nil)(kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: nodetest.Ops(perTxn, put)}))
	}

	cluster.RestartWith("a", withQuota(quotaBytes))
	cluster.AwaitReady("a")
	awaitQuotaState(t, cluster, "a", false)
	checkEqual(t, "accepted puts of the rest of the quota", putLargeValues(t, cluster.KV("a")), 1)
}

// Keys without values are no larger than their deletions, which a compaction at their own revision must keep. Deleting
// all keys must make room nevertheless, because no other write could create a later revision.
func TestQuotaIsFreedByDeletingKeysWithoutValues(t *testing.T) {
	t.Parallel()
	const keys = 100
	cluster := nodetest.StartCluster(t, withQuota(10*keys), "a")
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)
	kv := cluster.KV("a")
	put := func(i int) *pb.RequestOp { return nodetest.OpPut(fmt.Sprint("key/", i), "") }
	ok(kv.Txn(ctx, &pb.TxnRequest{Success: nodetest.Ops(keys, put)}))
	awaitQuotaState(t, cluster, "a", true)

	deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("key/"), RangeEnd: []byte("key0")})
	nodetest.NoError(t, err)
	ok(kv.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision, Physical: true}))
	checkEqual(t, "used bytes", cluster.Metric("a", "raftsman_quota_used_bytes"), 0)
	awaitQuotaState(t, cluster, "a", false)
}
