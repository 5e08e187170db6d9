package main

import (
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// authChoices returns the requests of the Auth service. Additions outweigh removals, so that users have permissions,
// and authentication is enabled for most of a sequence.
func (g *generator) authChoices() []choice {
	return []choice{
		{12, g.enableOp}, {2, fixed("AuthDisable", &pb.AuthDisableRequest{})},
		{5, fixed("AuthStatus", &pb.AuthStatusRequest{})},
		{10, g.loginOp}, {20, g.addUserOp}, {5, g.changePasswordOp}, {35, g.grantPermissionOp},
		{6, g.revokePermissionOp},
		{4, fixed("UserList", &pb.AuthUserListRequest{})}, {4, fixed("RoleList", &pb.AuthRoleListRequest{})},
		{8, func() op { return op{Kind: "UserGet", Req: &pb.AuthUserGetRequest{Name: g.user()}} }},
		{4, func() op { return op{Kind: "UserDelete", Req: &pb.AuthUserDeleteRequest{Name: g.user()}} }},
		{25, func() op { return grantRole(g.user(), g.role()) }},
		{9, func() op {
			return op{
				Kind: "UserRevokeRole",
				Req:  &pb.AuthUserRevokeRoleRequest{Name: g.user(), Role: pick(g, root, g.role())},
			}
		}},
		{16, func() op { return op{Kind: "RoleAdd", Req: &pb.AuthRoleAddRequest{Name: g.role()}} }},
		{10, func() op { return op{Kind: "RoleGet", Req: &pb.AuthRoleGetRequest{Role: g.role()}} }},
		{4, func() op {
			return op{Kind: "RoleDelete", Req: &pb.AuthRoleDeleteRequest{Role: pick(g, root, g.role())}}
		}},
	}
}

// fixed returns a function that always draws the same request.
func fixed(kind string, request proto.Message) func() op {
	return func() op { return op{Kind: kind, Req: request} }
}

// withCaller chooses who sends a request. If that user has no valid token, it mostly returns a login instead.
func (g *generator) withCaller(o op) op {
	txn, _ := o.Req.(*pb.TxnRequest)
	n := g.IntN(100)
	switch {
	case n < 6:
		o.User = ""
	case n < 10:
		o.User = "unknown"
	case n < 50 && !hasVacuousCompare(txn):
		o.User = pick(g, "alice", "bob")
	default:
		o.User = root
	}

	if w := g.oracle.streams[o.Stream]; w != nil {
		o.User = w.user
	}

	auth := g.oracle.auth
	if auth.enabled && auth.user(o.User).loggedIn && auth.needsOwner(o) {
		o.User = root
	}
	if u := auth.user(o.User); auth.enabled && !u.loggedIn && !u.noPassword && u.password != "" && !g.rarely(3) {
		return auth.login(o.User)
	}
	if u := auth.user(o.User); u.loggedIn && !u.roles[root] {
		replaceEmptyRanges(o.Req)
	}
	if auth.enabled && o.Pad == nearlyLarge {
		o.Pad -= callerBytes
	}

	return o
}

// callerBytes is more than etcd adds to the size of a request for its caller: see docs/reference/differences.md.
const callerBytes = 20

func (g *generator) user() string {
	if g.rarely(6) {
		return pick(g, "", "carol", "carol", "a/ü")
	}
	return pick(g, root, "alice", "bob")
}

func (g *generator) role() string {
	if g.rarely(6) {
		return pick(g, "", root, "a/ü")
	}
	return pick(g, "one", "two")
}

// password returns a password for a user, rarely one at bcrypt's limit of 72 bytes, or an empty one. The password of
// root is never empty, because the sequence needs root's login.
func (g *generator) password(name string) string {
	switch {
	case g.rarely(10):
		return strings.Repeat("p", pick(g, 72, 73))
	case name != root && g.rarely(15):
		return ""
	}
	return pick(g, "secret", "other")
}

// enableOp enables authentication. If root is not ready for that, it mostly returns the missing step instead.
func (g *generator) enableOp() op {
	u := g.oracle.auth.users[root]
	switch {
	case g.rarely(2):
	case u == nil:
		return op{Kind: "UserAdd", Req: &pb.AuthUserAddRequest{Name: root, Password: g.password(root)}}
	case !u.roles[root]:
		return grantRole(root, root)
	}
	return op{Kind: "AuthEnable", Req: &pb.AuthEnableRequest{}}
}

func grantRole(name, role string) op {
	return op{Kind: "UserGrantRole", Req: &pb.AuthUserGrantRoleRequest{User: name, Role: role}}
}

func (g *generator) loginOp() op {
	return op{Kind: "Authenticate", Req: &pb.AuthenticateRequest{Name: g.user(), Password: g.password("")}}
}

func (g *generator) addUserOp() op {
	r := &pb.AuthUserAddRequest{Name: g.user(), HashedPassword: pick(g, "", "", "ignored")}
	r.Password = g.password(r.Name)
	if !g.rarely(3) {
		r.Options = &authpb.UserAddOptions{NoPassword: r.Name == "carol"}
	}
	return op{Kind: "UserAdd", Req: r}
}

func (g *generator) changePasswordOp() op {
	r := &pb.AuthUserChangePasswordRequest{Name: g.user()}
	if r.Password = g.password(r.Name); r.Password != "" { // see docs/reference/differences.md
		r.HashedPassword = pick(g, "", "", "ignored")
	}
	return op{Kind: "UserChangePassword", Req: r}
}

// permission returns a permission for a random range, or for one of a few large ones. These overlap or adjoin, and
// allow enough keys for whole transactions.
func (g *generator) permission() *authpb.Permission {
	p := &authpb.Permission{
		PermType: pick(g, authpb.Permission_READ, authpb.Permission_WRITE, authpb.Permission_READWRITE),
		Key:      g.key(),
	}
	p.RangeEnd = g.end(p.Key, 2)
	if g.rarely(2) {
		key, end, _ := strings.Cut(pick(g, "a-b", "a-c", "b-b3", "b3-d", "c-e", "b-\x00", "\x00-\x00"), "-")
		p.Key, p.RangeEnd = []byte(key), []byte(end)
	}
	return p
}

// maxPermissions is the maximum number of permissions of a role. Beyond maxStableSort, etcd may reorder those that
// have the same key, and grantedTwice depends on their order.
const maxPermissions = 8

func (g *generator) grantPermissionOp() op {
	r := &pb.AuthRoleGrantPermissionRequest{Name: g.role(), Perm: g.permission()}
	auth := g.oracle.auth
	switch {
	case g.rarely(30):
		r.Perm = nil
	case len(auth.permissions[r.Name]) >= maxPermissions || auth.grantedTwice(r.Name, r.Perm):
		return g.revokePermissionOp()
	}
	return op{Kind: "RoleGrantPermission", Req: r}
}

func (g *generator) revokePermissionOp() op {
	role, p := g.role(), g.permission()
	if granted := g.oracle.auth.permissions[role]; len(granted) > 0 && !g.rarely(4) {
		p = pick(g, granted...)
	}
	return op{
		Kind: "RoleRevokePermission",
		Req:  &pb.AuthRoleRevokePermissionRequest{Role: role, Key: p.GetKey(), RangeEnd: p.GetRangeEnd()},
	}
}
