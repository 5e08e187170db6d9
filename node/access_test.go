package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
)

// setAccess sends the operator's request. If it succeeds, the status must report the same access.
func (b *testCluster) setAccess(at string, enabled bool, users ...admin.User) error {
	b.t.Helper()
	request := admin.AccessRequest{ClusterID: b.status(at).ClusterID, Access: admin.Access{Enabled: enabled, Users: users}}
	err := admin.Client{}.SetAccess(testContext(b.t), "http://"+b.members[at].AdminAddress(), request)
	if got := *b.status(at).Access; err == nil && got != (admin.AccessStatus{Enabled: enabled, UsersDigest: admin.UsersDigest(users)}) {
		b.t.Fatalf("status %+v after %+v", got, request)
	}
	return err
}

func serviceAccount(name string, prefixes ...string) admin.User {
	u := admin.User{Name: pki.ServiceAccount{Namespace: "n", Name: name}.User()}
	for _, prefix := range prefixes {
		u.Permissions = append(u.Permissions, admin.Permission{Prefix: prefix, Read: true, Write: true})
	}
	return u
}

// requireCertificates restarts all members with TLS on the client port. It returns the TLS configuration for a Common Name.
func (b *testCluster) requireCertificates() func(user string) *tls.Config {
	ca := newAuthority(b.t, "clients")
	for name, cfg := range b.configs {
		cert, key := ca.issue(name)
		cfg.ClientTLS = b.tlsFiles(name, cert, key, ca)
		b.stop(name)
		b.start(cfg)
		b.awaitReady(name)
	}
	return func(user string) *tls.Config {
		pair, err := tls.X509KeyPair(ca.issue(user))
		b.expect(nil)(user, err)
		c := ca.client(nil)
		c.Certificates = []tls.Certificate{pair}
		return c
	}
}

func TestSetAccess(t *testing.T) {
	b := newTestCluster(t)
	b.start(b.config("a"))
	ctx, ok, url, id := testContext(t), b.expect(nil), "http://"+b.members["a"].AdminAddress(), "00000000000000aa"
	ok(nil, admin.Client{}.Bootstrap(ctx, url, admin.BootstrapRequest{ClusterID: id, MemberID: b.status("a").MemberID}))
	b.leader()
	shop, all := serviceAccount("shop", "z/", "a/"), serviceAccount("all", "")
	ok("before the cluster is open", b.setAccess("a", true, shop, all))
	last := b.status("a").Last
	if ok("again", b.setAccess("a", true, all, shop)); b.status("a").Last != last {
		t.Error("a repeated request was written to the log")
	}
	for _, users := range [][]admin.User{{{Name: "root"}}, {shop, shop}, {serviceAccount("x", "a", "a")}, {{Name: shop.Name, Permissions: []admin.Permission{{}}}}} {
		if err, is := errors.AsType[*admin.Error](b.setAccess("a", true, users...)); !is || err.Reason != admin.ReasonInvalid {
			t.Errorf("%+v: %v", users, err)
		}
	}
	ok(nil, admin.Client{}.Open(ctx, url, admin.OpenRequest{ClusterID: id}))
	ok("disable", b.setAccess("a", false, shop))
	client := pb.NewAuthClient(b.dial("a"))
	checkRepair := func(response any, err error) {
		t.Helper()
		if ok(response, err); b.status("a").Access.UsersDigest == admin.UsersDigest([]admin.User{shop}) {
			t.Error("the digest does not show the client's change")
		}
		ok("repair", b.setAccess("a", false, shop))
	}
	checkRepair(client.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: shop.Name, Role: "root"}))
	checkRepair(client.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: shop.Name}))
	ok(client.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: shop.Name, Key: []byte("a/"), RangeEnd: []byte("a0")}))
	checkRepair(client.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: shop.Name, Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a/"), RangeEnd: []byte{0}}}))
}

func TestEnablingDrawsATokenKey(t *testing.T) {
	b := newAuthCluster(t, nil, "a")
	ok, seen := b.expect(nil), map[string]bool{"": true}
	checkKey := func(response any, err error) {
		t.Helper()
		ok(response, err)
		key := b.members["a"].disk.Store.Auth().TokenKey()
		if seen[key] {
			t.Errorf("the token key %q is not new", key)
		}
		seen[key] = true
		ok("disable", b.setAccess("a", false))
	}
	checkKey("first AuthEnable", nil)
	checkKey(b.auth.AuthEnable(testContext(t), &pb.AuthEnableRequest{}))
	checkKey("operator", b.setAccess("a", true))
	checkKey("operator again", b.setAccess("a", true))
}

// TestAccessChangesFailNoRequest enables and disables authentication, and changes other permissions, while clients with
// certificates use every member. Each write must be applied exactly once.
func TestAccessChangesFailNoRequest(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	as, ctx := b.requireCertificates(), testContext(t)
	b.wait("connections to all members", func() error { return b.setAccess("a", false, serviceAccount("shop", "k")) })
	var clients sync.WaitGroup
	var stop atomic.Bool
	defer clients.Wait()
	defer stop.Store(true)
	for name, m := range b.members {
		for _, user := range []string{"root", serviceAccount("shop").Name} {
			conn, err := grpc.NewClient(m.ClientAddress(), grpc.WithTransportCredentials(credentials.NewTLS(as(user))))
			b.expect(nil)(name, err)
			b.conns = append(b.conns, conn)
			kv, key := pb.NewKVClient(conn), []byte("k"+name+user)
			b.expect(nil)(kv.Put(ctx, &pb.PutRequest{Key: key}))
			clients.Go(func() {
				for version := int64(2); !stop.Load(); version++ {
					_, putErr := kv.Put(ctx, &pb.PutRequest{Key: key})
					if r, err := kv.Range(ctx, &pb.RangeRequest{Key: key}); putErr != nil || err != nil || r.Kvs[0].Version != version {
						t.Errorf("write %d of %s at %s: %v, then %v, %v", version, user, name, putErr, r, err)
						return
					}
				}
			})
		}
	}
	for i := range 45 {
		b.expect(nil)(i, b.setAccess("a", i%3 != 0, serviceAccount("shop", "k", fmt.Sprint(i))))
	}
}

// TestGatewayCaller: the caller is the user of the token or else of the certificate, whatever else the request says.
func TestGatewayCaller(t *testing.T) {
	b := newAuthCluster(t, nil, "a")
	login, err := b.auth.Authenticate(b.user, &pb.AuthenticateRequest{Name: "u", Password: testPassword})
	b.expect(nil)(login, err)
	as := b.requireCertificates()
	const own, foreign = `{"key":"YQ=="}`, `{"key":"eg=="}`
	for _, c := range []struct {
		certificate, body string
		header            []string
		want              int
	}{
		{"root", foreign, nil, http.StatusOK},
		{"u", own, nil, http.StatusOK},
		{"u", foreign, []string{"Grpc-Metadata-Raftsman-Caller-Bin", "AAAAAAAAAAByb290"}, http.StatusForbidden},
		{"unknown", own, nil, http.StatusForbidden},
		{"unknown", own, []string{"Authorization", "Bearer " + login.Token}, http.StatusOK},
		{"root", foreign, []string{"Authorization", login.Token}, http.StatusForbidden},
		{"root", own, []string{"Authorization", "invalid"}, http.StatusUnauthorized},
	} {
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: as(c.certificate), DisableKeepAlives: true}}
		if p := fetch(t, client, "https://"+b.members["a"].ClientAddress()+"/v3/kv/put", c.body, c.header...); p.code != c.want {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}
