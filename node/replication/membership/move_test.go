package membership_test

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/nodetest"
)

// TestMemberMoves: while a member is stopped, its address is changed through a follower. It starts at the new address,
// and the others connect to it. Invalid addresses, and the addresses of other members, are rejected.
func TestMemberMoves(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	moved := cluster.Follower()
	contacted := cluster.Leader()

	for name := range cluster.Members() {
		if name != moved && name != contacted {
			contacted = name // a follower, which must forward the request
		}
	}

	members := pb.NewClusterClient(cluster.Dial(contacted))
	id := uint64(cluster.Member(moved).Identity.Member)
	old := cluster.Config(moved).ListenPeer
	cluster.Stop(moved)
	newAddress := nodetest.FreeAddress(t)

	move := func(id uint64, urls ...string) error {
		ctx := nodetest.Context(t)
		_, err := members.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: urls})
		return err
	}

	for _, x := range []struct {
		what string
		err  error
		want error
	}{
		{"unknown member", move(12345, "http://"+newAddress), rpctypes.ErrGRPCMemberNotFound},
		{"no URL", move(id), rpctypes.ErrGRPCMemberBadURLs},
		{"two URLs", move(id, "http://"+newAddress, "http://"+old), rpctypes.ErrGRPCMemberBadURLs},
		{"no port", move(id, "http://127.0.0.1"), rpctypes.ErrGRPCMemberBadURLs},
		{
			"address of another member",
			move(id, "http://"+cluster.Config(contacted).ListenPeer),
			rpctypes.ErrGRPCPeerURLExist,
		},
		{"current address", move(id, "http://"+old), nil},
		{"new address", move(id, "http://"+newAddress), nil},
	} {
		if (x.err == nil) != (x.want == nil) || (x.err != nil && x.err.Error() != x.want.Error()) {
			t.Errorf("%s: %v, want %v", x.what, x.err, x.want)
		}
	}

	cfg := cluster.Config(moved)
	cfg.ListenPeer = newAddress
	cluster.Start(cfg)
	cluster.AwaitReady(moved)
	cluster.AwaitKeyCount(moved, 1)

	for name, m := range cluster.Members() {
		nodetest.Eventually(t, "the new address in the membership of "+name, func() error {
			for _, x := range m.Membership.Members().Members {
				if uint64(x.ID) == id && x.PeerAddress != newAddress {
					return fmt.Errorf("the address is %s", x.PeerAddress)
				}
			}
			return nil
		})
	}

	cluster.AwaitEqual()
}
