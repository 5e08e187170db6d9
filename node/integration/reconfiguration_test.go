package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// removeMember sends a MemberRemove request to the leader.
func removeMember(t *testing.T, cluster *nodetest.Cluster, id raft.MemberID) (*pb.MemberRemoveResponse, error) {
	leader := pb.NewClusterClient(cluster.Dial(cluster.Leader()))
	return leader.MemberRemove(nodetest.Context(t), &pb.MemberRemoveRequest{ID: uint64(id)})
}

// awaitDisconnected waits until all running members have noticed that the member's process has ended. That takes far
// less than an election timeout.
func awaitDisconnected(t *testing.T, cluster *nodetest.Cluster, id raft.MemberID) {
	t.Helper()
	nodetest.Eventually(t, "the end of the connections", func() error {
		for name, m := range cluster.Members() {
			for _, p := range m.Transport.Peers() {
				if p.ID == id && p.Connected {
					return fmt.Errorf("%s is still connected", name)
				}
			}
		}
		return nil
	})
}

// One of three members has just died. Removing a live member would lose the quorum and is rejected, but the dead member
// can be removed.
func TestRemovalKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	for role, choose := range map[string]func(*nodetest.Cluster) string{
		"follower": (*nodetest.Cluster).Follower,
		"leader":   (*nodetest.Cluster).Leader,
	} {
		runInVirtualTime(t, "dead "+role, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
			name := choose(cluster)
			dead := cluster.Member(name).Identity.Member
			cluster.Crash(name)
			awaitDisconnected(t, cluster, dead)

			for _, live := range cluster.Members() {
				nodetest.Expect(t, rpctypes.ErrGRPCUnhealthy)(removeMember(t, cluster, live.Identity.Member))
			}
			cluster.CheckWrites("rejected")

			_, err := removeMember(t, cluster, dead)
			nodetest.NoError(t, err)
			cluster.CheckWrites("removed")
		})
	}
}

// A learner lacks only ten entries, but they take ten seconds on its link. If it were promoted now, it would block all
// writes for that long.
func TestLearnerFarBehindInBytesIsNotPromoted(t *testing.T) {
	inVirtualTime(t, testLearnerFarBehindInBytesIsNotPromoted)
}

func testLearnerFarBehindInBytesIsNotPromoted(t *testing.T) {
	const megabyte = 1_000_000
	ctx := nodetest.Context(t)
	cluster := nodetest.StartCluster(t, nil, "a")
	members := pb.NewClusterClient(cluster.Dial("a"))

	b := cluster.Start(cluster.NewConfig("b"))
	added, err := members.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs:  []string{"http://" + b.PeerAddress()},
		IsLearner: true,
	})
	nodetest.NoError(t, err)
	cluster.AwaitEqual()

	cluster.Network.SetLink("a", "b", memnet.Link{BytesPerSecond: megabyte})
	for range 10 {
		nodetest.Put(t, cluster.KV("a"), "k", strings.Repeat("v", megabyte))
	}

	promotion := &pb.MemberPromoteRequest{ID: added.Member.ID}
	nodetest.Expect(t, rpctypes.ErrGRPCLearnerNotReady)(members.MemberPromote(ctx, promotion))
	nodetest.Eventually(t, "the promotion", func() error {
		_, err := members.MemberPromote(ctx, promotion)
		return err
	})
}

// A stopping leader prefers the follower with the lowest ID as its successor. Here that follower has just exited. The
// leader must not wait for it, and must choose another follower if there is one.
func TestStoppingLeaderSkipsAnExitedMember(t *testing.T) {
	t.Parallel()
	for _, names := range []string{"ab", "abcde"} {
		runInVirtualTime(t, names, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, nil, strings.Split(names, "")...)
			cluster.CheckWrites("before")
			leader := cluster.Leader()

			// The members are sorted by ID.
			for _, x := range cluster.Member(leader).Membership.Members().Members {
				if x.Name != leader {
					cluster.Stop(x.Name)
					break
				}
			}

			began := time.Now()
			cluster.Member(leader).Membership.GiveUpLeadership(t.Context(), nodetest.Timeout)
			if took := time.Since(began); took > cluster.Config(leader).ElectionTimeout/2 {
				t.Errorf("GiveUpLeadership took %v, want at most half an election timeout", took)
			}
			if len(cluster.Members()) > 1 && cluster.Leader() == leader {
				t.Errorf("%s is still the leader, want another member", leader)
			}
		})
	}
}

// All members stop at the same time: the successor begins its campaign, but exits before it has won. The old leader
// must notice that, rather than wait for a new leader until its timeout.
func TestStoppingLeaderOutlivesItsSuccessor(t *testing.T) {
	inVirtualTime(t, testStoppingLeaderOutlivesItsSuccessor)
}

func testStoppingLeaderOutlivesItsSuccessor(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	cluster.AwaitConnected("a")
	cluster.Network.SetLink("a", "b", memnet.Link{Delay: 50 * time.Millisecond})
	a := cluster.Member("a")

	took := make(chan time.Duration)
	go func() {
		began := time.Now()
		a.Membership.GiveUpLeadership(t.Context(), nodetest.Timeout)
		took <- time.Since(began)
	}()

	// The leader steps down when the campaign of b reaches it. The delay keeps its vote from reaching b before the
	// crash.
	_, err := a.Runner.AwaitStatus(nodetest.Context(t), func(now *runner.Status) bool { return !now.Leads() })
	nodetest.NoError(t, err)
	cluster.Crash("b")

	if waited := <-took; waited > a.Config.ElectionTimeout {
		t.Errorf("GiveUpLeadership took %v, want at most %v", waited, a.Config.ElectionTimeout)
	}
}
