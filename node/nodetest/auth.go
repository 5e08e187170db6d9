package nodetest

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
)

// Password is the password of all users of an AuthCluster.
const Password = "the-password"

// AuthCluster is a cluster with authentication enabled. It has two users, "root" and "u". User "u" has the role "r",
// which may read and write the keys in [a, c).
type AuthCluster struct {
	*Cluster
	Auth pb.AuthClient   // connected to the first member
	Root context.Context // carries a token for "root"
	User context.Context // carries a token for "u"
}

// StartAuthCluster is like StartCluster, but also creates the users and enables authentication.
func StartAuthCluster(t testing.TB, change func(*node.Config), names ...string) *AuthCluster {
	t.Helper()
	cheapPasswords := func(cfg *node.Config) {
		cfg.Login.BcryptCost = 4
		if change != nil {
			change(cfg)
		}
	}
	c := &AuthCluster{Cluster: StartCluster(t, cheapPasswords, names...)}
	c.Auth = pb.NewAuthClient(c.Dial(names[0]))
	ctx := Context(t)
	ok := Expect(t, nil)

	keys := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}
	ok(c.Auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))
	ok(c.Auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: keys}))

	for user, role := range map[string]string{"root": "root", "u": "r"} {
		ok(c.Auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: Password}))
		ok(c.Auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	}

	ok(c.Auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	c.Root = c.Login("root")
	c.User = c.Login("u")
	return c
}

// Login authenticates as user and returns a context that carries the new token.
func (c *AuthCluster) Login(user string) context.Context {
	c.t.Helper()
	r, err := c.Auth.Authenticate(Context(c.t), &pb.AuthenticateRequest{Name: user, Password: Password})
	NoError(c.t, err)
	return metadata.AppendToOutgoingContext(Context(c.t), "token", r.Token)
}

// Manage restarts a member in operator-managed mode, so that it accepts the operator's requests.
func (c *Cluster) Manage(name string) {
	c.t.Helper()
	c.RestartWith(name, func(cfg *node.Config) { cfg.Managed = true })
}

// SetAccess sends the named member the operator request that sets the users and enables or disables authentication. It
// returns the error from admin.Client.SetAccess. On success, it checks that the member's status reports the new
// settings.
func (c *Cluster) SetAccess(name string, enabled bool, users ...admin.User) error {
	c.t.Helper()
	request := admin.AccessRequest{
		ClusterID: c.Status(name).ClusterID,
		Access:    admin.Access{Enabled: enabled, Users: users},
	}
	client := admin.Client{HTTP: c.HTTPClient(c.OperatorTLS)}
	url := BaseURL(c.OperatorTLS, c.Member(name).AdminAddress())
	if err := client.SetAccess(Context(c.t), url, request); err != nil {
		return err
	}

	want := admin.AccessStatus{Enabled: enabled, UsersDigest: admin.UsersDigest(users)}
	if got := *c.Status(name).Access; got != want {
		c.t.Fatalf("access status of %s = %+v, want %+v", name, got, want)
	}
	return nil
}
