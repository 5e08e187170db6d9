package node

import (
	"bytes"
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/server/clientport"
)

// clients are the services of one member.
type clients struct {
	kv          pb.KVClient
	cluster     pb.ClusterClient
	maintenance pb.MaintenanceClient
}

// single starts a cluster of one member and returns clients for it.
func single(t *testing.T, change func(*Config)) (*testCluster, clients) {
	b := newTestCluster(t)
	b.bootstrap(change, "a")
	c := b.dial("a")
	return b, clients{pb.NewKVClient(c), pb.NewClusterClient(c), pb.NewMaintenanceClient(c)}
}

func opPut(key, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

func opDelete(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func opTxn(then, otherwise []*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: then, Failure: otherwise}}}
}

func repeat(n int, op func(i int) *pb.RequestOp) (all []*pb.RequestOp) {
	for i := range n {
		all = append(all, op(i))
	}
	return all
}

// TestBadRequests: errors for invalid requests have etcd's codes and exactly etcd's texts, because clients compare them.
func TestBadRequests(t *testing.T) {
	_, c := single(t, nil)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	k := []byte("k")
	put(t, c.kv, "there", "v")
	rangeKeys := func(r *pb.RangeRequest) error { _, err := c.kv.Range(ctx, r); return err }
	putKey := func(r *pb.PutRequest) error { _, err := c.kv.Put(ctx, r); return err }
	txn := func(r *pb.TxnRequest) error { _, err := c.kv.Txn(ctx, r); return err }
	txnOf := func(ops ...*pb.RequestOp) error { return txn(&pb.TxnRequest{Success: ops}) }
	_, emptyDelete := c.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{})
	_, promoteUnknown := c.cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: 12345})
	_, removeUnknown := c.cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 12345})
	_, badURL := c.cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1"}, IsLearner: true})
	_, badTarget := c.maintenance.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 12345})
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
		{"too many operations", txn(&pb.TxnRequest{Success: repeat(129, func(i int) *pb.RequestOp { return opPut(string(rune('a'+i)), "v") })}), rpctypes.ErrGRPCTooManyOps},
		{"empty operation", txn(&pb.TxnRequest{Success: []*pb.RequestOp{{}}}), rpctypes.ErrGRPCKeyNotFound},
		{"empty key, compare", txn(&pb.TxnRequest{Compare: []*pb.Compare{{}}}), rpctypes.ErrGRPCEmptyKey},
		{"put twice", txnOf(opPut("a", "1"), opPut("a", "2")), rpctypes.ErrGRPCDuplicateKey},
		{"put and deleted", txnOf(opPut("b", "1"), opDelete("a", "c")), rpctypes.ErrGRPCDuplicateKey},
		{"put and deleted to the end", txnOf(opPut("z", "1"), opDelete("a", "\x00")), rpctypes.ErrGRPCDuplicateKey},
		{"put again in a nested transaction", txnOf(opPut("a", "1"), opTxn([]*pb.RequestOp{opPut("a", "2")}, nil)), rpctypes.ErrGRPCDuplicateKey},
		{"put in two nested transactions", txnOf(opTxn(nil, []*pb.RequestOp{opPut("a", "1")}), opTxn([]*pb.RequestOp{opPut("a", "2")}, nil)), rpctypes.ErrGRPCDuplicateKey},
		{"put in both branches", txnOf(opTxn([]*pb.RequestOp{opPut("a", "1")}, []*pb.RequestOp{opPut("a", "2")})), nil},
		{"put, then deleted, both nested", txnOf(opTxn([]*pb.RequestOp{opPut("a", "1")}, nil), opTxn([]*pb.RequestOp{opDelete("a", "")}, nil)), nil},
		{"deleted, then put, both nested", txnOf(opTxn([]*pb.RequestOp{opDelete("a", "")}, nil), opTxn([]*pb.RequestOp{opPut("a", "1")}, nil)), rpctypes.ErrGRPCDuplicateKey},
		{"deleted twice", txnOf(opDelete("a", "c"), opDelete("b", "d")), nil},
		{"promote an unknown member", promoteUnknown, rpctypes.ErrGRPCMemberNotFound},
		{"remove an unknown member", removeUnknown, rpctypes.ErrGRPCMemberNotFound},
		{"add without a port", badURL, rpctypes.ErrGRPCMemberBadURLs},
		{"transfer to an unknown member", badTarget, rpctypes.ErrGRPCBadLeaderTransferee},
	} {
		if status.Code(x.got) != status.Code(x.want) || status.Convert(x.got).Message() != status.Convert(x.want).Message() {
			t.Errorf("%s: %v, etcd says %v", x.name, x.got, x.want)
		}
	}
	if r, err := c.kv.Range(ctx, &pb.RangeRequest{Key: k}); err != nil || r.Count != 0 {
		t.Errorf("a rejected write has changed the store: %v, %v", r, err)
	}
}

// TestAddBeforeStart: with etcd a member is added before it starts. Here that fails with an error that says what to do instead.
func TestAddBeforeStart(t *testing.T) {
	b, c := single(t, nil)
	other := b.config("b")
	other.Bootstrap = true
	b.start(other)
	for address, want := range map[string]string{"127.0.0.1:1": "start the new member first", b.configs["b"].ListenPeer: "belongs to another cluster"} {
		_, err := c.cluster.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{membership.PeerURL(address)}, IsLearner: true})
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "without --form") {
			t.Errorf("add %s: %v; want %q", address, err, want)
		}
	}
}

// TestUnimplemented: calls that are not implemented yet return the code Unimplemented.
func TestUnimplemented(t *testing.T) {
	b, _ := single(t, nil)
	ctx, conn := testContext(t), b.dial("a")
	if _, err := pb.NewMaintenanceClient(conn).Downgrade(ctx, &pb.DowngradeRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("Downgrade: %v", err)
	}
}

// TestAuthIsOff: the Auth service responds like that of an etcd with disabled authentication. Clients with a configured user
// depend on it, because they authenticate first.
func TestAuthIsOff(t *testing.T) {
	b, _ := single(t, nil)
	ctx, c := testContext(t), pb.NewAuthClient(b.dial("a"))
	_, login := c.Authenticate(ctx, &pb.AuthenticateRequest{Name: "u", Password: "p"})
	_, enable := c.AuthEnable(ctx, &pb.AuthEnableRequest{})
	_, get := c.UserGet(ctx, &pb.AuthUserGetRequest{Name: "u"})
	_, grant := c.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"})
	_, role := c.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: "r"})
	for _, x := range []struct {
		name      string
		got, want error
	}{
		{"Authenticate", login, rpctypes.ErrGRPCAuthNotEnabled}, {"AuthEnable", enable, rpctypes.ErrGRPCRootUserNotExist},
		{"UserGet", get, rpctypes.ErrGRPCUserNotFound}, {"UserGrantRole", grant, rpctypes.ErrGRPCUserNotFound},
		{"RoleGet", role, rpctypes.ErrGRPCRoleNotFound},
	} {
		if status.Code(x.got) != status.Code(x.want) || status.Convert(x.got).Message() != status.Convert(x.want).Message() {
			t.Errorf("%s: %v, etcd says %v", x.name, x.got, x.want)
		}
	}
	st, err := c.AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil || st.Enabled || st.AuthRevision != 1 || st.Header.GetRevision() != 1 {
		t.Errorf("AuthStatus: %v, %v", st, err)
	}
	users, err := c.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil || len(users.Users) != 0 {
		t.Errorf("UserList: %v, %v", users, err)
	}
	if _, err := c.AuthDisable(ctx, &pb.AuthDisableRequest{}); err != nil {
		t.Errorf("AuthDisable: %v", err)
	}
}

// TestRevisions: headers, revisions and metadata of keys are those of etcd.
func TestRevisions(t *testing.T) {
	_, c := single(t, nil)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	empty, err := c.kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	if err != nil || empty.Header.Revision != 1 || empty.Header.ClusterId == 0 || empty.Header.MemberId == 0 || empty.Header.RaftTerm < 2 {
		t.Fatalf("an empty store: %v, %v", empty, err)
	}
	for want := int64(2); want < 5; want++ {
		r, err := c.kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("v"), PrevKv: true})
		if err != nil || r.Header.Revision != want || (r.PrevKv != nil) != (want > 2) {
			t.Fatalf("put to revision %d: %v, %v", want, r, err)
		}
	}
	missing, err := c.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("x")})
	if err != nil || missing.Deleted != 0 || missing.Header.Revision != 4 {
		t.Fatalf("a delete of a missing key: %v, %v", missing, err)
	}
	txn, err := c.kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("k"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 4}}},
		Success: []*pb.RequestOp{opPut("k", "w"), {Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}},
	})
	if err != nil || !txn.Succeeded || txn.Header.Revision != 5 {
		t.Fatalf("transaction: %v, %v", txn, err)
	}
	own := txn.Responses[1].GetResponseRange().GetKvs()
	if len(own) != 1 || !bytes.Equal(own[0].Value, []byte("w")) || own[0].ModRevision != 5 || own[0].CreateRevision != 2 || own[0].Version != 4 {
		t.Errorf("a transaction reads %v after its own write", own)
	}
	st, err := c.maintenance.Status(ctx, &pb.StatusRequest{})
	if err != nil || st.Leader != st.Header.MemberId || st.Version != clientport.Versions().Server || st.DbSize == 0 {
		t.Errorf("status: %v, %v", st, err)
	}
}

// TestManagedMembership: under an operator the client API rejects membership changes and says what to do instead.
func TestManagedMembership(t *testing.T) {
	b, _ := single(t, nil)
	b.stop("a")
	cfg := b.configs["a"]
	cfg.Managed = true
	b.start(cfg)
	b.leader()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	_, err := pb.NewClusterClient(b.dial("a")).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 1})
	if status.Code(err) != codes.FailedPrecondition || !bytes.Contains([]byte(err.Error()), []byte("spec.replicas")) {
		t.Errorf("the error is %v", err)
	}
}
