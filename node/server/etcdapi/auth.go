package etcdapi

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
)

// authServer implements etcd's Auth service, which manages users, roles and logins.
type authServer struct {
	pb.UnimplementedAuthServer
	services Services
}

// permissionTypes lists etcd's permission types in the order of the auth.Access values, which start at 1.
var permissionTypes = []authpb.Permission_Type{
	authpb.Permission_READ, authpb.Permission_WRITE, authpb.Permission_READWRITE,
}

// header returns the response header for the Auth service. As in etcd, it contains the store's current revision.
func (s *authServer) header() *pb.ResponseHeader {
	return header(s.services, s.services.Header().Revision)
}

// read returns a linearizable view of the users and roles, after checking the caller's rights in it with permits.
func (s *authServer) read(ctx context.Context, permits func(auth.Rights) error) (*auth.State, error) {
	if err := s.services.awaitReadable(ctx, linearizableRead); err != nil {
		return nil, err
	}
	state := s.services.AuthState()
	return state, intercept.Check(ctx, state, permits)
}

func (s *authServer) change(ctx context.Context, c auth.Change) (*pb.ResponseHeader, error) {
	if err := s.services.Serving(); err != nil {
		return nil, err
	}
	res, err := s.services.propose(ctx, command.Command{Auth: &c})
	return header(s.services, res.Revision), err
}

// hashIf hashes the password if needed is true, so that the plain password never enters the log. Otherwise it returns
// "". user is "" for a new user.
func (s *authServer) hashIf(ctx context.Context, needed bool, user, password string) (string, error) {
	if !needed {
		return "", nil
	}

	// bcrypt is expensive, so wait for a processor slot first.
	slot := backgroundSlotOf(ctx)
	defer slot.Release()
	if err := slot.Step(); err != nil {
		return "", err
	}
	return s.services.Logins.Hash(s.services.AuthState().User(user), password)
}

// Authenticate checks a password and returns a token. A client with a configured user name calls it before anything
// else, and continues without a token if authentication is disabled. Learners serve it too, so that such a client can
// request a learner's status.
func (s *authServer) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if err := s.services.Serving(); err != nil && !errors.Is(err, outcome.ErrLearner) {
		return nil, err
	}

	err := s.services.CatchUp(ctx)
	if errors.Is(err, outcome.ErrNoLeader) || errors.Is(err, outcome.ErrUnknown) {
		// etcd's client logs in before it opens a stream. If the login fails with one of etcd's own errors, the client
		// gives up its watches permanently, so return a different error.
		return nil, fmt.Errorf("no leader has confirmed the login in time: %w", outcome.ErrUseOtherMember)
	}
	if err != nil {
		return nil, err
	}

	var token string
	err = grpclimit.Account(ctx).RunLogin(ctx, intercept.LoginSource(ctx, r.GetName()), func() (err error) {
		token, err = s.services.Logins.Login(s.services.AuthState(), r.GetName(), r.GetPassword())
		return err
	})
	return &pb.AuthenticateResponse{Header: s.header(), Token: token}, err
}

// AuthStatus reports whether authentication is enabled. As in etcd, it rejects only callers with an invalid token.
func (s *authServer) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	if err := s.services.awaitReadable(ctx, linearizableRead); err != nil {
		return nil, err
	}
	state := s.services.AuthState()
	if _, err := state.RightsOf(intercept.CallerOf(ctx)); errors.Is(err, auth.ErrInvalidToken) {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: s.header(), Enabled: state.Enabled(), AuthRevision: state.Revision()}, nil
}

// AuthEnable enables authentication.
func (s *authServer) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.Enable, TokenKey: rand.Text()})
	return &pb.AuthEnableResponse{Header: h}, err
}

// AuthDisable disables authentication.
func (s *authServer) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.Disable})
	return &pb.AuthDisableResponse{Header: h}, err
}

// UserAdd adds a user without roles.
func (s *authServer) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	hash, err := s.hashIf(ctx, !r.GetOptions().GetNoPassword(), "", r.GetPassword())
	if err != nil {
		return nil, err
	}
	h, err := s.change(ctx, auth.Change{
		Op:         auth.AddUser,
		User:       r.GetName(),
		Hash:       hash,
		NoPassword: r.GetOptions().GetNoPassword(),
	})
	return &pb.AuthUserAddResponse{Header: h}, err
}

// changedHash returns the new password hash for the request. It hashes the password if there is one, and otherwise
// decodes hashedPassword, which is a base64-encoded bcrypt hash.
func (s *authServer) changedHash(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (string, error) {
	if r.GetPassword() != "" || r.GetHashedPassword() == "" {
		return s.hashIf(ctx, r.GetPassword() != "", r.GetName(), r.GetPassword())
	}

	hash, err := base64.StdEncoding.DecodeString(r.GetHashedPassword())
	if err == nil {
		_, err = bcrypt.Cost(hash)
	}
	if err != nil {
		return "", rpctypes.ErrGRPCInvalidAuthMgmt
	}
	return string(hash), nil
}

// UserChangePassword sets a user's password or password hash. As in etcd, if both are empty, the user can no longer log
// in.
func (s *authServer) UserChangePassword(
	ctx context.Context,
	r *pb.AuthUserChangePasswordRequest,
) (*pb.AuthUserChangePasswordResponse, error) {
	hash, err := s.changedHash(ctx, r)
	if err != nil {
		return nil, err
	}
	h, err := s.change(ctx, auth.Change{Op: auth.ChangePassword, User: r.GetName(), Hash: hash})
	return &pb.AuthUserChangePasswordResponse{Header: h}, err
}

// UserDelete deletes a user.
func (s *authServer) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.DeleteUser, User: r.GetName()})
	return &pb.AuthUserDeleteResponse{Header: h}, err
}

// UserGrantRole grants a role to a user.
func (s *authServer) UserGrantRole(
	ctx context.Context,
	r *pb.AuthUserGrantRoleRequest,
) (*pb.AuthUserGrantRoleResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.GrantRole, User: r.GetUser(), Role: r.GetRole()})
	return &pb.AuthUserGrantRoleResponse{Header: h}, err
}

// UserRevokeRole revokes a role from a user.
func (s *authServer) UserRevokeRole(
	ctx context.Context,
	r *pb.AuthUserRevokeRoleRequest,
) (*pb.AuthUserRevokeRoleResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.RevokeRole, User: r.GetName(), Role: r.GetRole()})
	return &pb.AuthUserRevokeRoleResponse{Header: h}, err
}

// RoleAdd adds a role without permissions.
func (s *authServer) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.AddRole, Role: r.GetName()})
	return &pb.AuthRoleAddResponse{Header: h}, err
}

// RoleDelete deletes a role and revokes it from all users.
func (s *authServer) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	h, err := s.change(ctx, auth.Change{Op: auth.DeleteRole, Role: r.GetRole()})
	return &pb.AuthRoleDeleteResponse{Header: h}, err
}

// RoleGrantPermission adds a permission to a role, replacing any permission with the same key and range end.
func (s *authServer) RoleGrantPermission(
	ctx context.Context,
	r *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	if r.GetPerm() == nil {
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	}
	p := auth.Permission{
		Access: auth.Access(slices.Index(permissionTypes, r.Perm.GetPermType()) + 1),
		Key:    string(r.Perm.GetKey()),
		End:    string(r.Perm.GetRangeEnd()),
	}
	h, err := s.change(ctx, auth.Change{Op: auth.GrantPermission, Role: r.GetName(), Permission: p})
	return &pb.AuthRoleGrantPermissionResponse{Header: h}, err
}

// RoleRevokePermission removes the permission with exactly the given key and range end.
func (s *authServer) RoleRevokePermission(
	ctx context.Context,
	r *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	p := auth.Permission{Key: string(r.GetKey()), End: string(r.GetRangeEnd())}
	h, err := s.change(ctx, auth.Change{Op: auth.RevokePermission, Role: r.GetRole(), Permission: p})
	return &pb.AuthRoleRevokePermissionResponse{Header: h}, err
}

// UserGet returns a user's roles. Only root and that user may call it.
func (s *authServer) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	state, err := s.read(ctx, func(rights auth.Rights) error {
		if rights.User.Name == r.GetName() {
			return nil
		}
		return rights.CheckRoot()
	})
	if err != nil {
		return nil, err
	}

	u := state.User(r.GetName())
	if u == nil {
		return nil, auth.ErrUserNotFound
	}
	return &pb.AuthUserGetResponse{Header: s.header(), Roles: u.Roles}, nil
}

// RoleGet returns a role's permissions. Only root and users with that role may call it.
func (s *authServer) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	state, err := s.read(ctx, func(rights auth.Rights) error {
		if rights.User.HasRole(r.GetRole()) {
			return nil
		}
		return rights.CheckRoot()
	})
	if err != nil {
		return nil, err
	}

	role := state.Role(r.GetRole())
	if role == nil {
		return nil, auth.ErrRoleNotFound
	}

	all := role.Permissions
	if role.Name == auth.Root {
		all = []auth.Permission{{Access: auth.Read | auth.Write, End: "\x00"}} // as in etcd
	}

	out := &pb.AuthRoleGetResponse{Header: s.header()}
	for _, p := range all {
		out.Perm = append(out.Perm, &authpb.Permission{
			PermType: permissionTypes[p.Access-1],
			Key:      []byte(p.Key),
			RangeEnd: []byte(p.End),
		})
	}

	return out, nil
}

// UserList returns the names of all users.
func (s *authServer) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	state, err := s.read(ctx, auth.Rights.CheckRoot)
	if err != nil {
		return nil, err
	}
	out := &pb.AuthUserListResponse{Header: s.header()}
	for _, user := range state.Users() {
		out.Users = append(out.Users, user.Name)
	}
	return out, nil
}

// RoleList returns the names of all roles.
func (s *authServer) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	state, err := s.read(ctx, auth.Rights.CheckRoot)
	if err != nil {
		return nil, err
	}
	out := &pb.AuthRoleListResponse{Header: s.header()}
	for _, role := range state.Roles() {
		out.Roles = append(out.Roles, role.Name)
	}
	return out, nil
}
