package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"raftsman.dev/hack/e2e/lib/members"
)

// The limits of each member.
const (
	memoryBytes = 256 << 20
	diskBytes   = 500 << 20
)

// user is the Common Name of a certificate.
type user string

const (
	root        user = "root"
	good        user = "good"    // the well-behaved user, with one prefix and a password
	writer      user = "writer"  // attacks with one prefix
	owner       user = "owner"   // attacks with one prefix, which has the stored keys
	reader      user = "reader"  // attacks with the permission to read all keys
	unknownUser user = "unknown" // attacks with a certificate that names no user
)

const goodPassword = "correct horse"

func attackers() []user { return []user{writer, owner, reader, unknownUser} }

func (u user) prefix() string { return "/" + string(u) + "/" }

// What root stores before each round. Attackers read these keys, but only root removes them.
const (
	storedPrefix = "/owner/s/"
	leasedPrefix = storedPrefix + "k"
	leasedKeys   = 20_000
	storedLease  = 1000
	largePrefix  = storedPrefix + "large"
	largeKeys    = 16
	largeBytes   = 1_000_000
)

// smallLeases is the number of leases, with IDs from 1 on, that attackers grant, use and revoke.
const smallLeases = 8

// cluster is the group under attack.
type cluster struct {
	*members.Limited
	memory       int64 // the limit of each member in bytes
	certificates map[user]*tls.Config
	// conns are the lasting connections of users who do not attack with them, by member.
	conns map[user][]*grpc.ClientConn
}

// startCluster starts the members for the attacks.
func startCluster(ctx context.Context, binary, dir string) (*cluster, error) {
	// checkLeaks reads profiles from the metrics port, which serves them in plain text only with --insecure.
	system := members.Raftsman([]string{"env", heapSampling, binary}, "--enable-pprof", "--insecure")
	return startWithAuth(ctx, system, dir, members.Limits{Memory: memoryBytes, Disk: diskBytes})
}

// startWithAuth starts members with TLS, and enables authentication.
func startWithAuth(ctx context.Context, system members.System, dir string, limits members.Limits) (*cluster, error) {
	system.TLS = true
	group, err := members.StartLimited(ctx, system, dir, limits)
	if err != nil {
		return nil, err
	}

	c := &cluster{
		Limited:      group,
		memory:       limits.Memory,
		certificates: map[user]*tls.Config{},
		conns:        map[user][]*grpc.ClientConn{},
	}
	if err := errors.Join(c.connect(), c.enableAuth(ctx)); err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

func (c *cluster) connect() (err error) {
	for _, u := range append(attackers(), root) {
		if c.certificates[u], err = c.ClientTLS(string(u)); err != nil {
			return err
		}

		for member := range c.Members {
			conn, err := c.dial(u, member)
			if err != nil {
				return err
			}
			c.conns[u] = append(c.conns[u], conn)
		}
	}
	return nil
}

func (c *cluster) dial(u user, member int) (*grpc.ClientConn, error) {
	return dial(c.Members[member].Client, c.certificates[u])
}

// dial returns a new connection. Its calls wait until it is established, as the calls of etcd's client do.
func dial(address string, settings *tls.Config) (*grpc.ClientConn, error) {
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay = 100 * time.Millisecond
	reconnect.MaxDelay = time.Second

	return grpc.NewClient(address,
		grpc.WithTransportCredentials(credentials.NewTLS(settings)),
		grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: stallLimit}),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(memoryBytes)))
}

func (c *cluster) close() (err error) {
	for _, conns := range c.conns {
		for _, conn := range conns {
			err = errors.Join(err, conn.Close())
		}
	}
	return errors.Join(err, c.Close())
}

func (c *cluster) enableAuth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, repairLimit)
	defer cancel()

	auth := pb.NewAuthClient(c.conns[root][0])
	var errs []error
	note := func(_ any, err error) { errs = append(errs, err) }

	for _, u := range []user{root, good, writer, owner, reader} {
		name := string(u)
		add := &pb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: true}}
		if u == good {
			add = &pb.AuthUserAddRequest{Name: name, Password: goodPassword}
		}

		permission := &authpb.Permission{PermType: authpb.Permission_READWRITE}
		permission.Key, permission.RangeEnd = span(u.prefix())
		if u == reader {
			permission = &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte{0}, RangeEnd: []byte{0}}
		}

		note(auth.UserAdd(ctx, add))
		note(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		note(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: permission}))
		note(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	note(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))

	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("enable authentication: %w", err)
	}
	return nil
}

// span returns the range of the keys with a prefix.
func span(prefix string) (key, end []byte) {
	return []byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))
}
