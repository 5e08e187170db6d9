package node

import (
	"context"
	"fmt"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/replication/membership"
)

// TestMemberMoves: while a member is stopped, its address is changed through a follower. It starts at the new address, and the
// others connect to it. Invalid addresses, and those of other members, are rejected.
func TestMemberMoves(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	moved := b.follower()
	contacted := b.leader()
	for name := range b.members {
		if name != moved && name != contacted {
			contacted = name // a follower, which must forward the request
		}
	}
	cluster, id, old := pb.NewClusterClient(b.dial(contacted)), uint64(b.members[moved].identity.Member), b.configs[moved].ListenPeer
	b.stop(moved)
	newAddress := net.JoinHostPort("127.0.0.1", freePort(t))
	move := func(id uint64, urls ...string) error {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		_, err := cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: urls})
		return err
	}
	for _, x := range []struct {
		what string
		err  error
		want error
	}{
		{"unknown member", move(12345, membership.PeerURL(newAddress)), rpctypes.ErrGRPCMemberNotFound},
		{"no URL", move(id), rpctypes.ErrGRPCMemberBadURLs},
		{"two URLs", move(id, membership.PeerURL(newAddress), membership.PeerURL(old)), rpctypes.ErrGRPCMemberBadURLs},
		{"no port", move(id, "http://127.0.0.1"), rpctypes.ErrGRPCMemberBadURLs},
		{"address of another member", move(id, membership.PeerURL(b.configs[contacted].ListenPeer)), rpctypes.ErrGRPCPeerURLExist},
		{"current address", move(id, membership.PeerURL(old)), nil},
		{"new address", move(id, membership.PeerURL(newAddress)), nil},
	} {
		if (x.err == nil) != (x.want == nil) || x.err != nil && x.err.Error() != x.want.Error() {
			t.Errorf("%s: %v, want %v", x.what, x.err, x.want)
		}
	}
	cfg := b.configs[moved]
	cfg.ListenPeer = newAddress
	b.start(cfg)
	b.awaitReady(moved)
	b.awaitCount(moved, 1)
	for name, m := range b.members {
		b.wait("the new address in the membership of "+name, func() error {
			for _, x := range m.membership.Members().Members {
				if uint64(x.ID) == id && x.PeerAddress != newAddress {
					return fmt.Errorf("the address is %s", x.PeerAddress)
				}
			}
			return nil
		})
	}
	b.awaitEqual()
}
