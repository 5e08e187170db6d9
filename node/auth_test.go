package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
)

// authCluster has authentication enabled. The user u may read and write the keys [a, c) through the role r. root and user are
// contexts with tokens.
type authCluster struct {
	*testCluster
	auth       pb.AuthClient
	root, user context.Context
}

const testPassword = "the-password"

func newAuthCluster(t *testing.T, change func(*Config), names ...string) *authCluster {
	b := &authCluster{testCluster: newTestCluster(t)}
	b.bootstrap(func(cfg *Config) {
		if cfg.Login.BcryptCost = 4; change != nil {
			change(cfg)
		}
	}, names...)
	ctx, ok := testContext(t), b.expect(nil)
	b.auth = pb.NewAuthClient(b.dial(names[0]))
	ok(b.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))
	ok(b.auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}}))
	for user, role := range map[string]string{"root": "root", "u": "r"} {
		ok(b.auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: testPassword}))
		ok(b.auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	}
	ok(b.auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	b.root, b.user = b.login("root"), b.login("u")
	return b
}

func (b *authCluster) login(user string) context.Context {
	b.t.Helper()
	r, err := b.auth.Authenticate(testContext(b.t), &pb.AuthenticateRequest{Name: user, Password: testPassword})
	b.expect(nil)(r, err)
	return metadata.AppendToOutgoingContext(testContext(b.t), "token", r.Token)
}

// expect returns a function that checks the error of a call.
func (b *testCluster) expect(want error) func(any, error) {
	return func(response any, err error) {
		b.t.Helper()
		if !errors.Is(err, want) {
			b.t.Fatalf("%v, %v; want the error %v", response, err, want)
		}
	}
}

// firstResponse calls any method, also a streaming one, with one request.
func firstResponse(ctx context.Context, conn *grpc.ClientConn, method string, request any) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return method, err
	}
	_ = s.SendMsg(request) // RecvMsg returns the reason of a failure
	return method, s.RecvMsg(&emptypb.Empty{})
}

func (w *watchStream) checkCanceled(r *pb.WatchResponse, id int64, reason error) {
	w.t.Helper()
	if !r.Canceled || r.WatchId != id || r.CancelReason != reason.Error() || len(r.Events) > 0 {
		w.t.Fatalf("%v, want watcher %d canceled with %v", r, id, reason)
	}
}

// TestWhoMayCallWhat calls every method of etcd's API without a user, with an invalid token and without the role root.
func TestWhoMayCallWhat(t *testing.T) {
	b := newAuthCluster(t, nil, "a")
	conn, ok, denied := b.dial("a"), b.expect(nil), b.expect(rpctypes.ErrGRPCPermissionDenied)
	// Only members may name a caller.
	anonymous := metadata.AppendToOutgoingContext(testContext(t), "raftsman-caller-bin", strings.Repeat("\x00", 8)+"root")
	invalid := metadata.AppendToOutgoingContext(anonymous, "token", "x")
	forUsers := strings.Fields("Range RangeStream Put DeleteRange Txn LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases MemberList Status Alarm")
	services := new(pb.PutRequest).ProtoReflect().Descriptor().ParentFile().Services()
	for i := range services.Len() {
		for k := range services.Get(i).Methods().Len() {
			name := string(services.Get(i).Methods().Get(k).Name())
			if name == "Watch" || name == "Authenticate" || name == "AuthStatus" {
				continue
			}
			method := fmt.Sprintf("/%s/%s", services.Get(i).FullName(), name)
			b.expect(rpctypes.ErrGRPCUserEmpty)(firstResponse(anonymous, conn, method, &emptypb.Empty{}))
			b.expect(rpctypes.ErrGRPCInvalidAuthToken)(firstResponse(invalid, conn, method, &emptypb.Empty{}))
			if _, err := firstResponse(b.user, conn, method, &emptypb.Empty{}); errors.Is(err, rpctypes.ErrGRPCPermissionDenied) == slices.Contains(forUsers, name) {
				t.Errorf("%s without the role root: %v", method, err)
			}
		}
	}
	ok(b.auth.AuthStatus(anonymous, &pb.AuthStatusRequest{}))
	b.expect(rpctypes.ErrGRPCInvalidAuthToken)(b.auth.AuthStatus(invalid, &pb.AuthStatusRequest{}))
	ok(b.auth.Authenticate(invalid, &pb.AuthenticateRequest{Name: "u", Password: testPassword}))
	ok(b.auth.UserGet(b.user, &pb.AuthUserGetRequest{Name: "u"}))
	ok(b.auth.RoleGet(b.user, &pb.AuthRoleGetRequest{Role: "r"}))
	denied(pb.NewMaintenanceClient(conn).Alarm(b.user, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}))
	for _, method := range []string{pb.KV_Range_FullMethodName, pb.KV_RangeStream_FullMethodName} {
		ok(firstResponse(b.user, conn, method, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("c")}))
		denied(firstResponse(b.user, conn, method, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte{0}, Revision: 99}))
	}
	w := b.openWatch(anonymous, "a")
	w.checkCanceled(w.create(&pb.WatchCreateRequest{Key: []byte("a")}), -1, rpctypes.ErrGRPCUserEmpty)
	w = b.openWatch(b.user, "a") // GHSA-xg4h-6gfc-h4m8
	w.checkCanceled(w.create(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte{0}}), -1, rpctypes.ErrGRPCPermissionDenied)
}

func TestWatchOutlivesItsToken(t *testing.T) {
	var elapsed atomic.Int64
	b := newAuthCluster(t, func(cfg *Config) { cfg.Login.Now = func() time.Time { return time.Unix(1e9+elapsed.Load(), 0) } }, "a")
	kv, ok, w := pb.NewKVClient(b.dial("a")), b.expect(nil), b.openWatch(b.user, "a")
	w.create(&pb.WatchCreateRequest{Key: []byte("a")})
	elapsed.Store(3600)
	b.expect(rpctypes.ErrGRPCInvalidAuthToken)(kv.Put(b.user, &pb.PutRequest{Key: []byte("a")}))
	b.root = b.login("root")
	ok(b.auth.RoleAdd(b.root, &pb.AuthRoleAddRequest{Name: "other"}))
	if r := w.create(&pb.WatchCreateRequest{Key: []byte("b")}); r.Canceled {
		t.Fatalf("a watcher after the token has expired: %v", r)
	}
	ok(kv.Txn(b.root, &pb.TxnRequest{Success: []*pb.RequestOp{opPut("a", "1"), opPut("b", "1")}}))
	w.events(2)
}

func TestLeasesExpireWithAuthEnabled(t *testing.T) {
	b := newAuthCluster(t, nil, "a")
	leases := pb.NewLeaseClient(b.dial("a"))
	b.expect(nil)(leases.LeaseGrant(b.user, &pb.LeaseGrantRequest{TTL: 1}))
	b.expect(nil)(b.auth.UserDelete(b.root, &pb.AuthUserDeleteRequest{Name: "u"}))
	b.wait("the revocation of the lease", func() error {
		if r, err := leases.LeaseLeases(b.root, &pb.LeaseLeasesRequest{}); err != nil || len(r.Leases) > 0 {
			return fmt.Errorf("%v, %v", r, err)
		}
		return nil
	})
}

// TestAuthOnEveryMember: a token works everywhere at once, forwarded requests keep their caller, and a revocation cancels the
// watchers of all members.
func TestAuthOnEveryMember(t *testing.T) {
	b := newAuthCluster(t, nil, "a", "b", "c")
	ok, denied := b.expect(nil), b.expect(rpctypes.ErrGRPCPermissionDenied)
	var watches []*watchStream
	for i, name := range []string{"c", "b", "a"} {
		conn, id := b.dial(name), int64(i+1)
		kv, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
		ok(b.auth.UserChangePassword(b.root, &pb.AuthUserChangePasswordRequest{Name: "root", Password: testPassword}))
		b.root = b.login("root")
		ok(leases.LeaseGrant(b.root, &pb.LeaseGrantRequest{ID: id, TTL: 600}))
		useLease := func(check func(any, error)) {
			check(kv.Put(b.user, &pb.PutRequest{Key: []byte("a"), Lease: id}))
			check(firstResponse(b.user, conn, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: id}))
			check(leases.LeaseTimeToLive(b.user, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true}))
			check(leases.LeaseLeases(b.user, &pb.LeaseLeasesRequest{}))
			ok(leases.LeaseTimeToLive(b.user, &pb.LeaseTimeToLiveRequest{ID: id}))
		}
		useLease(ok)
		ok(kv.Put(b.root, &pb.PutRequest{Key: []byte("foreign"), Lease: id}))
		useLease(denied)
		denied(leases.LeaseRevoke(b.user, &pb.LeaseRevokeRequest{ID: id}))
		ok(leases.LeaseRevoke(b.root, &pb.LeaseRevokeRequest{ID: id}))
		b.expect(rpctypes.ErrGRPCMemberNotFound)(pb.NewClusterClient(conn).MemberRemove(b.root, &pb.MemberRemoveRequest{ID: 1}))
		watches = append(watches, b.openWatch(b.user, name))
		watches[i].create(&pb.WatchCreateRequest{Key: []byte("b")})
	}
	ok(b.auth.UserRevokeRole(b.root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}))
	for _, w := range watches {
		w.checkCanceled(w.next(), 0, rpctypes.ErrGRPCPermissionDenied)
	}
}

func TestAuthAfterRestartAndSnapshot(t *testing.T) {
	b := newAuthCluster(t, func(cfg *Config) { cfg.KeepEntries = 20 }, "a", "b", "c")
	ok, stopped := b.expect(nil), b.follower()
	b.awaitEqual()
	last := b.status(stopped).Last
	b.stop(stopped)
	conn := b.dial(b.leader())
	ok(pb.NewAuthClient(conn).UserRevokeRole(b.root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}))
	b.wait("the truncation of the log", func() error {
		for range 50 {
			ok(pb.NewKVClient(conn).Put(b.root, &pb.PutRequest{Key: []byte("k")}))
		}
		if first := b.status(b.leader()).First; first <= last+1 {
			return fmt.Errorf("it begins at %d", first)
		}
		return nil
	})
	for _, snapshots := range []uint64{1, 0} {
		b.start(b.configs[stopped])
		b.awaitEqual()
		b.awaitSnapshots(stopped, snapshots)
		kv := pb.NewKVClient(b.dial(stopped))
		ok(kv.Range(b.root, &pb.RangeRequest{Key: []byte("a")}))
		b.expect(rpctypes.ErrGRPCPermissionDenied)(kv.Range(b.user, &pb.RangeRequest{Key: []byte("a")}))
		b.stop(stopped)
	}
}

// TestFirstAuthChangeNeedsAllMembers: a member whose version is unknown might stop at the command.
func TestFirstAuthChangeNeedsAllMembers(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	b.stop("c")
	b.stop("a")
	b.start(b.configs["a"])
	b.awaitReady("a")
	client := pb.NewAuthClient(b.dial("a"))
	add := func() error {
		_, err := client.RoleAdd(testContext(t), &pb.AuthRoleAddRequest{Name: "r"})
		return err
	}
	for _, err := range []error{add(), b.setAccess("a", true)} {
		if err == nil || !strings.Contains(err.Error(), "member c is unreachable or runs a version without users") {
			t.Fatalf("without member c: %v", err)
		}
	}
	b.start(b.configs["c"])
	b.wait("the first change", add)
}

func TestAuditOfClientCalls(t *testing.T) {
	var mu sync.Mutex
	var log string
	logger := funcr.New(func(_, line string) { mu.Lock(); log += line + "\n"; mu.Unlock() }, funcr.Options{Verbosity: 9})
	b := newAuthCluster(t, func(cfg *Config) { cfg.Log = logger }, "a")
	b.expect(rpctypes.ErrGRPCPermissionDenied)(b.auth.UserChangePassword(b.user, &pb.AuthUserChangePasswordRequest{Name: "root", Password: testPassword}))
	b.stop("a")
	sent, _ := metadata.FromOutgoingContext(b.user)
	for text, want := range map[string]bool{
		`"msg"="audit" "caller"="u" "remote"="127.0.0.1:`:                                                         true,
		`"call"="/etcdserverpb.Auth/UserChangePassword" "result"="etcdserver: permission denied" "target"="root"`: true,
		`"call"="/etcdserverpb.Auth/Authenticate" "result"="ok" "target"="u"`:                                     true,
		testPassword: false, sent["token"][0]: false,
	} {
		if strings.Contains(log, text) != want {
			t.Errorf("the log contains %s: %t\n%s", text, !want, log)
		}
	}
}
