package main

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// root is the name of the user and of the role that may do everything.
const root = "root"

// badToken has the form of a simple token, but no login has returned it.
const badToken = "AAAAAAAAAAAAAAAA.1"

// authKinds returns the requests of the Auth service by name.
func authKinds() map[string]kind {
	return map[string]kind{
		"AuthEnable":           call(pb.NewAuthClient, pb.AuthClient.AuthEnable),
		"AuthDisable":          call(pb.NewAuthClient, pb.AuthClient.AuthDisable),
		"AuthStatus":           call(pb.NewAuthClient, pb.AuthClient.AuthStatus),
		"Authenticate":         call(pb.NewAuthClient, pb.AuthClient.Authenticate),
		"UserAdd":              call(pb.NewAuthClient, pb.AuthClient.UserAdd),
		"UserGet":              call(pb.NewAuthClient, pb.AuthClient.UserGet),
		"UserList":             call(pb.NewAuthClient, pb.AuthClient.UserList),
		"UserDelete":           call(pb.NewAuthClient, pb.AuthClient.UserDelete),
		"UserChangePassword":   call(pb.NewAuthClient, pb.AuthClient.UserChangePassword),
		"UserGrantRole":        call(pb.NewAuthClient, pb.AuthClient.UserGrantRole),
		"UserRevokeRole":       call(pb.NewAuthClient, pb.AuthClient.UserRevokeRole),
		"RoleAdd":              call(pb.NewAuthClient, pb.AuthClient.RoleAdd),
		"RoleGet":              call(pb.NewAuthClient, pb.AuthClient.RoleGet),
		"RoleList":             call(pb.NewAuthClient, pb.AuthClient.RoleList),
		"RoleDelete":           call(pb.NewAuthClient, pb.AuthClient.RoleDelete),
		"RoleGrantPermission":  call(pb.NewAuthClient, pb.AuthClient.RoleGrantPermission),
		"RoleRevokePermission": call(pb.NewAuthClient, pb.AuthClient.RoleRevokePermission),
	}
}

// authState is what the successful requests of a side say about its users and roles. It helps to choose requests; it
// does not predict responses.
type authState struct {
	enabled bool
	users   map[string]*user
	// permissions are the ranges of each role, in the order in which they were granted.
	permissions map[string][]*authpb.Permission
	// tokens holds the token of each user's last login, also if it is no longer valid.
	tokens map[string]string
	// owners holds the user that last granted each lease, or "" if authentication was disabled. A lease belongs to a
	// name, so a user that is deleted and added again still owns it.
	owners map[int64]string
}

type user struct {
	password   string
	noPassword bool
	loggedIn   bool // the last token is valid
	roles      map[string]bool
}

func newAuthState() *authState {
	return &authState{
		users:       map[string]*user{},
		permissions: map[string][]*authpb.Permission{},
		tokens:      map[string]string{},
		owners:      map[int64]string{},
	}
}

// user returns the user of that name, or an empty one.
func (a *authState) user(name string) *user {
	return cmp.Or(a.users[name], &user{roles: map[string]bool{}})
}

// as returns a context for the requests of a user, as op.User describes.
func (a *authState) as(ctx context.Context, name string) context.Context {
	md := metadata.MD{}
	if name != "" {
		md.Set(rpctypes.TokenFieldNameGRPC, cmp.Or(a.tokens[name], badToken))
	}
	return metadata.NewOutgoingContext(ctx, md)
}

// login returns a login with the user's current password.
func (a *authState) login(name string) op {
	return op{Kind: "Authenticate", Req: &pb.AuthenticateRequest{Name: name, Password: a.user(name).password}}
}

// learn records the effect of a successful request.
func (a *authState) learn(request, response proto.Message) {
	switch q := request.(type) {
	case *pb.AuthEnableRequest:
		a.enabled = true
	case *pb.AuthDisableRequest:
		a.enabled = false
		for _, u := range a.users {
			u.loggedIn = false
		}
	case *pb.AuthenticateRequest:
		a.tokens[q.GetName()], a.user(q.GetName()).loggedIn = response.(*pb.AuthenticateResponse).GetToken(), true
	case *pb.AuthUserAddRequest:
		a.users[q.GetName()] = &user{
			password:   q.GetPassword(),
			noPassword: q.GetOptions().GetNoPassword(),
			roles:      map[string]bool{},
		}
	case *pb.AuthUserDeleteRequest:
		delete(a.users, q.GetName())
	case *pb.AuthUserChangePasswordRequest:
		u := a.user(q.GetName())
		u.password, u.loggedIn = q.GetPassword(), false
	case *pb.AuthUserGrantRoleRequest:
		a.user(q.GetUser()).roles[q.GetRole()] = true
	case *pb.AuthUserRevokeRoleRequest:
		delete(a.user(q.GetName()).roles, q.GetRole())
	case *pb.AuthRoleDeleteRequest:
		delete(a.permissions, q.GetRole())
		for _, u := range a.users {
			delete(u.roles, q.GetRole())
		}
	case *pb.AuthRoleGrantPermissionRequest:
		if all := a.permissions[q.GetName()]; !slices.ContainsFunc(all, sameRange(q.GetPerm())) {
			a.permissions[q.GetName()] = append(all, q.GetPerm())
		}
	case *pb.AuthRoleRevokePermissionRequest:
		a.permissions[q.GetRole()] = slices.DeleteFunc(a.permissions[q.GetRole()], sameRange(q))
	}
}

// keyRange is a message with a range of keys.
type keyRange interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

func sameRange(r keyRange) func(*authpb.Permission) bool {
	return func(p *authpb.Permission) bool {
		return bytes.Equal(p.GetKey(), r.GetKey()) && bytes.Equal(p.GetRangeEnd(), r.GetRangeEnd())
	}
}

// The following functions describe the differences that docs/reference/differences.md lists for Auth.

// mayCancelWatchers reports whether a request may take from a user the right to read. Raftsman then cancels the user's
// watchers, and etcd does not.
func (a *authState) mayCancelWatchers(request proto.Message, name string) bool {
	if !a.enabled {
		_, enables := request.(*pb.AuthEnableRequest)
		return enables
	}

	roles := a.user(name).roles
	needs := func(role string) bool { return roles[role] && !roles[root] }
	switch q := request.(type) {
	case *pb.AuthUserDeleteRequest:
		return q.GetName() == name
	case *pb.AuthUserChangePasswordRequest:
		return q.GetName() == name
	case *pb.AuthUserRevokeRoleRequest:
		return q.GetName() == name && roles[q.GetRole()]
	case *pb.AuthRoleDeleteRequest:
		return needs(q.GetRole())
	case *pb.AuthRoleRevokePermissionRequest:
		return needs(q.GetRole())
	case *pb.AuthRoleGrantPermissionRequest:
		return needs(q.GetName()) && q.GetPerm().GetPermType() == authpb.Permission_WRITE
	}

	return false
}

// learnOwner records the owner of a lease that a successful request has granted.
func (a *authState) learnOwner(o op) {
	q, ok := o.Req.(*pb.LeaseGrantRequest)
	switch {
	case ok && a.enabled:
		a.owners[q.GetID()] = o.User
	case ok:
		delete(a.owners, q.GetID())
	}
}

// needsOwner reports whether only Raftsman may deny a request to its user: it revokes another user's lease, or attaches
// a key to the lease of another user who has not the role root.
func (a *authState) needsOwner(o op) bool {
	foreign := func(id int64) bool { return id != 0 && a.users[a.owners[id]] != nil && a.owners[id] != o.User }
	if q, ok := o.Req.(*pb.LeaseRevokeRequest); ok {
		return foreign(q.GetID())
	}

	deniedAttach := func(id int64) bool { return foreign(id) && !a.user(a.owners[id]).roles[root] }
	found := deniedAttach(queueLease(o.Req))
	_ = protorange.Range(o.Req.ProtoReflect(), func(p protopath.Values) error { // the function never fails
		if m, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok {
			put, _ := m.Interface().(*pb.PutRequest)
			found = found || deniedAttach(put.GetLease())
		}
		return nil
	})
	return found
}

// grantedTwice reports whether etcd would keep both the old and the new permission for a range: the role has the range
// already, and an earlier one with the same key.
func (a *authState) grantedTwice(role string, p *authpb.Permission) bool {
	all := a.permissions[role]
	first := slices.IndexFunc(all, func(x *authpb.Permission) bool { return bytes.Equal(x.GetKey(), p.GetKey()) })
	return slices.IndexFunc(all, sameRange(p)) > first
}

// hideNoPassword replaces etcd's error for the login of a user without a password by that for a wrong password.
func hideNoPassword(err error) error {
	if status.Convert(err).Message() == "auth: authentication failed, password was given for no password user" {
		return rpctypes.ErrGRPCAuthFailed
	}
	return err
}

// checkedInAnotherOrder reports whether two outcomes differ only because one side has refused the caller, and the other
// has first rejected the form of the request. It also covers the requests for nothing that etcd serves without a token.
func (a *authState) checkedInAnotherOrder(o op, etcd, raftsman outcome) bool {
	refusal := a.refusal(o)
	switch {
	case refusal == nil:
		return false
	case raftsman == failure(refusal):
		return malformed(etcd) || (o.User == "" && namesNothing(o.Req))
	}
	// A member that has not yet applied the last change of the users checks the form first.
	return etcd == failure(refusal) && malformed(raftsman)
}

// refusal returns the error for the caller of a request that may be malformed, if that caller is refused whatever the
// keys.
func (a *authState) refusal(o op) error {
	u := a.user(o.User)
	switch {
	case !a.enabled || o.Kind == "Authenticate":
		return nil
	case o.User == "":
		return rpctypes.ErrGRPCUserEmpty
	case !u.loggedIn:
		return rpctypes.ErrGRPCInvalidAuthToken
	case !u.roles[root] && slices.Contains([]string{"UserAdd", "UserChangePassword", "RoleGrantPermission"}, o.Kind):
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// malformed reports whether an outcome rejects the form of a request.
func malformed(o outcome) bool {
	otherForm := o.code == codes.Unimplemented || strings.HasPrefix(o.text, "bcrypt: ") ||
		strings.HasSuffix(o.text, "field must be provided")
	return otherForm || slices.ContainsFunc([]error{
		rpctypes.ErrGRPCEmptyKey, rpctypes.ErrGRPCValueProvided, rpctypes.ErrGRPCLeaseProvided,
		rpctypes.ErrGRPCTooManyOps,
		rpctypes.ErrGRPCDuplicateKey, rpctypes.ErrGRPCInvalidSortOption, rpctypes.ErrGRPCRequestTooLarge,
		rpctypes.ErrGRPCLeaseTTLTooLarge, rpctypes.ErrGRPCPermissionNotGiven,
		rpctypes.ErrGRPCKeyNotFound, // also the error for an empty operation in a transaction
	}, func(err error) bool { return o.text == failure(err).text }) // Lock and Election have other codes
}

// namesNothing reports whether a request is a transaction without a key, or asks for the user without a name.
func namesNothing(request proto.Message) bool {
	switch q := request.(type) {
	case *pb.AuthUserGetRequest:
		return q.GetName() == ""
	case *pb.TxnRequest:
		return len(q.GetCompare()) == 0 &&
			!slices.ContainsFunc(slices.Concat(q.GetSuccess(), q.GetFailure()), func(o *pb.RequestOp) bool {
				return o.GetRequestTxn() == nil || !namesNothing(o.GetRequestTxn())
			})
	}
	return false
}

// hasVacuousCompare reports whether a transaction has a compare that always succeeds, because its result or target is
// unknown. Only etcd requires a permission for it.
func hasVacuousCompare(t *pb.TxnRequest) bool {
	vacuous := func(c *pb.Compare) bool {
		if pb.Compare_CompareResult_name[int32(c.GetResult())] == "" {
			return c.GetTarget() != pb.Compare_VALUE
		}
		return pb.Compare_CompareTarget_name[int32(c.GetTarget())] == "" && c.GetResult() == pb.Compare_EQUAL
	}
	nested := func(o *pb.RequestOp) bool { return hasVacuousCompare(o.GetRequestTxn()) }
	return slices.ContainsFunc(t.GetCompare(), vacuous) ||
		slices.ContainsFunc(slices.Concat(t.GetSuccess(), t.GetFailure()), nested)
}

// replaceEmptyRanges replaces each range of a request whose end is not after its key by that key. Whether etcd permits
// such a range depends on the shape of its tree of permissions.
func replaceEmptyRanges(request proto.Message) {
	_ = protorange.Range(request.ProtoReflect(), func(p protopath.Values) error { // the function never fails
		m, ok := p.Index(-1).Value.Interface().(protoreflect.Message)
		if !ok {
			return nil
		}
		r, ok := m.Interface().(keyRange)
		if ok && string(r.GetRangeEnd()) != "\x00" && bytes.Compare(r.GetRangeEnd(), r.GetKey()) <= 0 {
			m.Clear(m.Descriptor().Fields().ByName("range_end"))
		}
		return nil
	})
}
