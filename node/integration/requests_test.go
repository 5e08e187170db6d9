package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/clientport"
)

// Errors for invalid requests have etcd's codes and exactly etcd's messages, because clients compare them.
func TestInvalidRequestsReturnEtcdErrors(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	members := pb.NewClusterClient(cluster.Dial("a"))
	maintenance := pb.NewMaintenanceClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)
	k := []byte("k")
	nodetest.Put(t, client, "there", "v")

	rangeKeys := func(r *pb.RangeRequest) error {
		_, err := client.Range(ctx, r)
		return err
	}
	putKey := func(r *pb.PutRequest) error {
		_, err := client.Put(ctx, r)
		return err
	}
	txn := func(r *pb.TxnRequest) error {
		_, err := client.Txn(ctx, r)
		return err
	}
	txnOf := func(ops ...*pb.RequestOp) error { return txn(&pb.TxnRequest{Success: ops}) }

	putA := nodetest.OpPut("a", "1")
	putAAgain := nodetest.OpPut("a", "2")
	deleteA := nodetest.OpDelete("a", "")
	nested := func(op *pb.RequestOp) *pb.RequestOp { return nodetest.OpTxn([]*pb.RequestOp{op}, nil) }

	_, emptyDelete := client.DeleteRange(ctx, &pb.DeleteRangeRequest{})
	_, promoteUnknown := members.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: 12345})
	_, removeUnknown := members.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 12345})
	_, badURL := members.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1"}, IsLearner: true})
	_, badTarget := maintenance.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 12345})

	for _, x := range []struct {
		name      string
		got, want error
	}{
		{"empty key, range", rangeKeys(&pb.RangeRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"sort order", rangeKeys(&pb.RangeRequest{Key: k, SortOrder: 9}), rpctypes.ErrGRPCInvalidSortOption},
		{"sort target", rangeKeys(&pb.RangeRequest{Key: k, SortTarget: 9}), rpctypes.ErrGRPCInvalidSortOption},
		{"future revision", rangeKeys(&pb.RangeRequest{Key: k, Revision: 999}), rpctypes.ErrGRPCFutureRev},
		{"empty key, put", putKey(&pb.PutRequest{Value: k}), rpctypes.ErrGRPCEmptyKey},
		{"value provided", putKey(&pb.PutRequest{Key: k, Value: k, IgnoreValue: true}), rpctypes.ErrGRPCValueProvided},
		{"lease provided", putKey(&pb.PutRequest{Key: k, Lease: 1, IgnoreLease: true}), rpctypes.ErrGRPCLeaseProvided},
		{"no value to keep", putKey(&pb.PutRequest{Key: k, IgnoreValue: true}), rpctypes.ErrGRPCKeyNotFound},
		{"no such lease", putKey(&pb.PutRequest{Key: k, Lease: 7}), rpctypes.ErrGRPCLeaseNotFound},
		{"too large", putKey(&pb.PutRequest{Key: k, Value: make([]byte, 3<<19)}), rpctypes.ErrGRPCRequestTooLarge},
		{"empty key, delete", emptyDelete, rpctypes.ErrGRPCEmptyKey},
		{
			"too many operations",
			txn(&pb.TxnRequest{
				Success: nodetest.Ops(129, func(i int) *pb.RequestOp {
					return nodetest.OpPut(string(rune('a'+i)), "v")
				}),
			}),
			rpctypes.ErrGRPCTooManyOps,
		},
		{"empty operation", txn(&pb.TxnRequest{Success: []*pb.RequestOp{{}}}), rpctypes.ErrGRPCKeyNotFound},
		{"empty key, compare", txn(&pb.TxnRequest{Compare: []*pb.Compare{{}}}), rpctypes.ErrGRPCEmptyKey},
		{"put twice", txnOf(putA, putAAgain), rpctypes.ErrGRPCDuplicateKey},
		{"put and deleted", txnOf(nodetest.OpPut("b", "1"), nodetest.OpDelete("a", "c")), rpctypes.ErrGRPCDuplicateKey},
		{
			"put and deleted to the end",
			txnOf(nodetest.OpPut("z", "1"), nodetest.OpDelete("a", "\x00")),
			rpctypes.ErrGRPCDuplicateKey,
		},
		{"put again in a nested transaction", txnOf(putA, nested(putAAgain)), rpctypes.ErrGRPCDuplicateKey},
		{
			"put in two nested transactions",
			txnOf(nodetest.OpTxn(nil, []*pb.RequestOp{putA}), nested(putAAgain)),
			rpctypes.ErrGRPCDuplicateKey,
		},
		{"put in both branches", txnOf(nodetest.OpTxn([]*pb.RequestOp{putA}, []*pb.RequestOp{putAAgain})), nil},
		{"put, then deleted, both nested", txnOf(nested(putA), nested(deleteA)), nil},
		{"deleted, then put, both nested", txnOf(nested(deleteA), nested(putA)), rpctypes.ErrGRPCDuplicateKey},
		{"deleted twice", txnOf(nodetest.OpDelete("a", "c"), nodetest.OpDelete("b", "d")), nil},
		{"promote an unknown member", promoteUnknown, rpctypes.ErrGRPCMemberNotFound},
		{"remove an unknown member", removeUnknown, rpctypes.ErrGRPCMemberNotFound},
		{"add without a port", badURL, rpctypes.ErrGRPCMemberBadURLs},
		{"transfer to an unknown member", badTarget, rpctypes.ErrGRPCBadLeaderTransferee},
	} {
		if !sameStatus(x.got, x.want) {
			t.Errorf("%s: error = %v, want %v as on etcd", x.name, x.got, x.want)
		}
	}

	if r, err := client.Range(ctx, &pb.RangeRequest{Key: k}); err != nil || r.Count != 0 {
		t.Errorf("Range after the rejected writes = %v, %v; want no key", r, err)
	}
}

// sameStatus reports whether two gRPC errors have the same code and the same text.
func sameStatus(a, b error) bool {
	return status.Code(a) == status.Code(b) && status.Convert(a).Message() == status.Convert(b).Message()
}

func TestDowngradeIsUnimplemented(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	conn := cluster.Dial("a")
	_, err := pb.NewMaintenanceClient(conn).Downgrade(ctx, &pb.DowngradeRequest{})
	if status.Code(err) != codes.Unimplemented {
		t.Errorf("Downgrade: error = %v, want Unimplemented", err)
	}
}

// Response headers, revisions and key metadata are the same as in etcd.
func TestRevisionsMatchEtcd(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	maintenance := pb.NewMaintenanceClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)

	empty, err := client.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	nodetest.NoError(t, err)
	checkEqual(t, "revision of an empty store", empty.Header.Revision, 1)
	if h := empty.Header; h.ClusterId == 0 || h.MemberId == 0 || h.RaftTerm < 2 {
		t.Errorf("header = %v, want a cluster ID, a member ID and a term of at least 2", h)
	}

	for want := int64(2); want < 5; want++ {
		r, err := client.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("v"), PrevKv: true})
		nodetest.NoError(t, err)
		checkEqual(t, "revision of a put", r.Header.Revision, want)
		checkEqual(t, "put returns a previous value", r.PrevKv != nil, want > 2)
	}

	// A deletion that finds no key creates no revision.
	missing, err := client.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("x")})
	nodetest.NoError(t, err)
	checkEqual(t, "Deleted", missing.Deleted, 0)
	checkEqual(t, "revision after deleting a missing key", missing.Header.Revision, 4)

	// A transaction reads its own write.
	txn, err := client.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{
			{Key: []byte("k"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 4}},
		},
		Success: []*pb.RequestOp{nodetest.OpPut("k", "w"), nodetest.OpGet("k")},
	})
	if err != nil || !txn.Succeeded {
		t.Fatalf("Txn = %v, %v; want Succeeded", txn, err)
	}
	checkEqual(t, "revision of the transaction", txn.Header.Revision, 5)

	own := txn.Responses[1].GetResponseRange().GetKvs()
	if len(own) != 1 {
		t.Fatalf("the transaction read %v, want one key", own)
	}
	checkEqual(t, "Value", string(own[0].Value), "w")
	checkEqual(t, "ModRevision", own[0].ModRevision, 5)
	checkEqual(t, "CreateRevision", own[0].CreateRevision, 2)
	checkEqual(t, "Version", own[0].Version, 4)

	st, err := maintenance.Status(ctx, &pb.StatusRequest{})
	nodetest.NoError(t, err)
	checkEqual(t, "Status.Leader", st.Leader, st.Header.MemberId)
	checkEqual(t, "Status.Version", st.Version, clientport.Versions().Server)
	if st.DbSize == 0 {
		t.Error("Status.DbSize = 0, want a positive size")
	}
}

// The chunks of a streamed range add up to the response of the same range without streaming, even at an earlier
// revision.
func TestRangeStreamMatchesRange(t *testing.T) { inVirtualTime(t, testRangeStreamMatchesRange) }

func testRangeStreamMatchesRange(t *testing.T) {
	// A chunk is limited by the request size, so the 10 KB of values take several chunks.
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Limits.RequestBytes = 2000 }, "a")
	kv := cluster.KV("a")
	ctx := nodetest.Context(t)
	for i := range 100 {
		nodetest.Put(t, kv, fmt.Sprintf("k%03d", i), fmt.Sprintf("%0100d", i))
	}

	for _, q := range []*pb.RangeRequest{
		{Key: []byte("k"), RangeEnd: []byte("l")},
		{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 55},
		{Key: []byte("k050"), RangeEnd: []byte{0}, Revision: 80},
		{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true},
		{Key: []byte("k"), RangeEnd: []byte("l"), KeysOnly: true},
		{Key: []byte("k007")},
		{Key: []byte("none")},
	} {
		want, err := kv.Range(ctx, q)
		nodetest.NoError(t, err)
		stream, err := kv.RangeStream(ctx, q)
		nodetest.NoError(t, err)
		got := &pb.RangeResponse{}
		chunks := 0

		for {
			part, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			nodetest.NoError(t, err)
			got.Kvs = append(got.Kvs, part.RangeResponse.Kvs...)
			got.Header = part.RangeResponse.Header
			got.More = part.RangeResponse.More
			got.Count = part.RangeResponse.Count
			chunks++
		}

		if got.String() != want.String() {
			t.Errorf("RangeStream(%v):\n got  %v\n want %v", q, got, want)
		}
		if len(want.Kvs) > 50 && !q.KeysOnly && chunks < 3 {
			t.Errorf("RangeStream(%v) sent %d chunks, want at least 3", q, chunks)
		}
	}
}

// Under an operator, the client API rejects membership changes and explains what to do instead.
func TestManagedClusterRejectsMembershipChanges(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.Managed = true
	cluster.Start(cfg)
	cluster.Leader()

	ctx := nodetest.Context(t)
	_, err := pb.NewClusterClient(cluster.Dial("a")).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 1})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "spec.replicas") {
		t.Errorf("MemberRemove: error = %v, want FailedPrecondition that mentions spec.replicas", err)
	}
}

// If a member has no leader, it ends the streams that require a leader, and rejects new ones. When a member stops, it
// ends all its streams, so that clients connect to other members.
func TestStreamsEndWithoutLeaderAndAtStop(t *testing.T) {
	inVirtualTime(t, testStreamsEndWithoutLeaderAndAtStop)
}

func testStreamsEndWithoutLeaderAndAtStop(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	ctx := nodetest.Context(t)
	requireLeader := metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)

	w := nodetest.OpenWatch(requireLeader, t, cluster.Dial("a"))
	other := nodetest.OpenWatch(ctx, t, cluster.Dial("a"))
	w.Create(&pb.WatchCreateRequest{Key: []byte("k")})
	other.Create(&pb.WatchCreateRequest{Key: []byte("k")})

	health := healthpb.NewHealthClient(cluster.Dial("a"))
	nodetest.Eventually(t, "healthy", func() error {
		return checkServingStatus(ctx, health, healthpb.HealthCheckResponse_SERVING)
	})

	// Stopping the other two members leaves a without a leader.
	cluster.Stop("b", "c")
	nodetest.Eventually(t, "not healthy", func() error {
		return checkServingStatus(ctx, health, healthpb.HealthCheckResponse_NOT_SERVING)
	})
	if _, err := w.Stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("stream that requires a leader: error = %v, want ErrGRPCNoLeader", err)
	}

	late := nodetest.OpenWatch(requireLeader, t, cluster.Dial("a"))
	if _, err := late.Stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("stream opened without a leader: error = %v, want ErrGRPCNoLeader", err)
	}

	cluster.Stop("a")
	if _, err := other.Stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("stream at a stopped member: error = %v, want ErrGRPCStopped", err)
	}
}

// Watchers still receive events after the client has closed its side of the stream, as with etcd.
func TestWatchersOutliveCloseSend(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	w := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial("a"))
	w.Create(&pb.WatchCreateRequest{Key: []byte("k")})
	nodetest.NoError(t, w.Stream.CloseSend())

	for _, value := range []string{"1", "2"} {
		nodetest.Put(t, cluster.KV("a"), "k", value)
	}

	if got, want := w.Events(2), []string{"PUT k=1@2", "PUT k=2@3"}; !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

func checkServingStatus(
	ctx context.Context, c healthpb.HealthClient, want healthpb.HealthCheckResponse_ServingStatus,
) error {
	r, err := c.Check(ctx, &healthpb.HealthCheckRequest{})
	if err == nil && r.Status != want {
		err = fmt.Errorf("serving status = %v, want %v", r.Status, want)
	}
	return err
}
