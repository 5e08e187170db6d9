package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
)

// A copy of a data directory does not start at another address, whether all, some or none of the original members are
// running. The error explains how to turn the copy into a separate cluster.
func TestCopyIsRefused(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)
	copies := cluster.CopyMembers(names...)

	checkRejected := func(when string) {
		t.Helper()
		for name, cfg := range copies {
			_, err := nodetest.NewCluster(t).TryStart(cfg)
			if !errors.Is(err, datadir.ErrCopy) {
				t.Errorf("%s: start of the copy of %s: error = %v, want ErrCopy", when, name, err)
				continue
			}
			for _, want := range []string{
				cluster.Config(name).ListenPeer,
				"/raftsman new-cluster --data-dir " + cfg.DataDir +
					" --initial-advertise-peer-urls http://" + cfg.ListenPeer,
				"--moved",
			} {
				checkErrorContains(t, when+": start of the copy of "+name, err, want)
			}
		}
	}

	checkRejected("all running")
	cluster.CheckWrites("all running")
	cluster.Stop("a")
	checkRejected("one down")
	cluster.CheckWrites("one down")
	cluster.Stop("b", "c")
	checkRejected("all down")
	for _, name := range names {
		cluster.Restart(name)
	}

	cluster.CheckWrites("restarted")
}

// A copy of a whole machine looks like a member that has moved, so it starts. The original members reject its
// connections, and are not disturbed otherwise.
func TestCopyOfAMachineIsRefusedByPeers(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)
	copies := cluster.CopyMembers(names...)

	// Moved skips the check that a data directory is still at its original address.
	copied := nodetest.NewCluster(t)
	for _, cfg := range copies {
		cfg.Moved = true
		copied.Start(cfg)
	}
	for _, name := range names {
		err := nodetest.AwaitFailure(t, copied.Member(name))
		if !errors.Is(err, datadir.ErrCopy) || !strings.Contains(err.Error(), "raftsman new-cluster") {
			t.Errorf("the copy of %s stopped with %v, want ErrCopy with the advice to run new-cluster", name, err)
		}
		copied.Stop(name)
	}

	cluster.CheckWrites("after copies")
	for name, m := range cluster.Members() {
		checkEqual(t, "term of "+name, m.Runner.Status().Term, cluster.Member("a").Runner.Status().Term)
		checkEqual(t, "failures of "+name, len(m.Failed()), 0)
	}
}

// Under an operator, a member whose volume was copied from another namespace serves only its admin and metrics ports.
// It must not report the volume as damaged, because the operator deletes damaged volumes.
func TestCopiedVolumeIsReportedToOperator(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.Managed = true

	// In another namespace, the member has a different peer address.
	cfg.AdvertisePeer = "a.peers.another-namespace.svc:2380"
	cluster.Start(cfg)
	s := cluster.Status("a")
	checkEqual(t, "State", s.State, admin.StateCopied)
	checkContains(t, "Problem", s.Problem, "raftsman new-cluster")
	if strings.Contains(s.Problem, "--moved") {
		t.Errorf("Problem = %q, want no advice to use --moved under an operator", s.Problem)
	}
	if s.Last == 0 || s.LastTerm == 0 {
		t.Errorf("Last = %d and LastTerm = %d, want the end of the copy's log", s.Last, s.LastTerm)
	}

	// The volume is unchanged, so it still works at its original address.
	cluster.Stop("a")
	original := cfg
	original.AdvertisePeer = ""
	cluster.Start(original)
	cluster.AwaitReady("a")
	cluster.Stop("a")
	cluster.Start(cfg)

	// Run new-cluster while the member is running and reporting the problem, as a user would with `kubectl exec`.
	id, err := newcluster.FromSurvivor(newcluster.Survivor{
		DataDir:     cfg.DataDir,
		PeerAddress: cfg.AdvertisePeer,
		// Bump raises the new cluster's revision. Its value does not matter here.
		Bump: 1000,
	})
	nodetest.NoError(t, err)

	cluster.Stop("a")
	cluster.Start(cfg)
	cluster.AwaitReady("a")
	if s := cluster.Status("a"); s.MemberID != id.Member.String() || s.ClusterID != id.Cluster.String() {
		t.Errorf("the copy is member %s of cluster %s, want %+v", s.MemberID, s.ClusterID, id)
	}
}

// A data directory may be copied to another machine after `member update` has set the new address. This is how members
// are moved, as with etcd.
func TestMemberMovesWithItsData(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	moved := cluster.Follower()
	newAddress := nodetest.FreeAddress(t)
	_, err := pb.NewClusterClient(cluster.Dial(moved)).MemberUpdate(t.Context(), &pb.MemberUpdateRequest{
		ID:       uint64(cluster.Member(moved).Identity.Member),
		PeerURLs: []string{"http://" + newAddress},
	})
	nodetest.NoError(t, err)

	nodetest.Eventually(t, "the new address in the member's own membership", func() error {
		x, _ := cluster.Member(moved).Runner.Status().Membership.Find(cluster.Member(moved).Identity.Member)
		if x.PeerAddress != newAddress {
			return fmt.Errorf("PeerAddress = %s, want %s", x.PeerAddress, newAddress)
		}
		return nil
	})

	cluster.Stop(moved)
	cfg := cluster.Config(moved)
	cfg.DataDir = nodetest.CopyDir(t, cfg.DataDir)
	cfg.ListenPeer = newAddress
	cluster.Start(cfg)
	cluster.AwaitReady(moved)
	cluster.CheckWrites("moved")
}
