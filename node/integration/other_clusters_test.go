package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
	"raftsman.dev/node/replication/membership"
)

// A recovery or a restore creates a new cluster, with a new ID, from one member's data. If the members of the old
// cluster came back and kept serving, there would be a split brain. These tests check that such members detect their
// successor and isolate themselves (stop serving clients), and that unrelated clusters are only reported.
//
// The tests use a staticCluster (see bootstrap_test.go): the members a, b and c, with the same --initial-cluster list.
// A names argument has one letter per member, as in "bc". newCrashedCluster returns such a cluster with all members
// down. makeOnlyMember recovers a stopped member as a new cluster, and setForce does so at its next start.

const replacedProblem = "was replaced by a recovery or a restore"

// checkIsolated returns an error unless the named member has isolated itself, and gives reason in its log and status.
func (g *staticCluster) checkIsolated(name, reason string) error {
	if got := g.Status(name).Problem; !strings.Contains(got, reason) {
		return fmt.Errorf("%s reports the problem %q, want %q", name, got, reason)
	}
	if !g.hasLogged(name, reason) {
		return fmt.Errorf("%s has not logged %q", name, reason)
	}
	if g.Member(name).Readiness.Serving() == nil {
		return errors.New(name + " serves clients")
	}
	return nil
}

func (g *staticCluster) awaitIsolated(names, reason string) {
	g.t.Helper()
	for name := range strings.SplitSeq(names, "") {
		nodetest.Eventually(g.t, "the isolation of "+name, func() error { return g.checkIsolated(name, reason) })
		if g.TryRead(name, nil) == nil {
			g.t.Errorf("%s has served a read, want an error", name)
		}
	}
}

// awaitOtherCluster waits until the log and the status of the named member report that other belongs to another
// cluster.
func (g *staticCluster) awaitOtherCluster(name, other string) {
	g.t.Helper()
	want := fmt.Sprintf("%s at %s belongs to another cluster, %v",
		other, g.configs[other].ListenPeer, g.clusterOf(other))
	nodetest.Eventually(g.t, name+" to report "+other, func() error {
		if got := g.Status(name).OtherClusters; !strings.Contains(got, want) || !g.hasLogged(name, want) {
			return fmt.Errorf("the status has %q, want %q there and in the log", got, want)
		}
		return nil
	})
}

// checkSecondClusterDoesNotStart checks that the named member, which has become a cluster of its own, does not start
// because a related cluster is already running.
func (g *staticCluster) checkSecondClusterDoesNotStart(name string) {
	g.t.Helper()
	const want = "on one member only"
	if _, err := g.TryStart(g.configs[name]); !strings.Contains(fmt.Sprint(err), want) {
		g.t.Fatalf("start of %s: error = %v, want %q", name, err, want)
	}
}

// checkKeepServing waits long enough for many periodic checks, and then writes through each member. It needs virtual
// time.
func (g *staticCluster) checkKeepServing(names string) {
	g.t.Helper()
	<-time.After(10 * time.Second)
	for name := range strings.SplitSeq(names, "") {
		if got := g.Status(name).Problem; got != "" {
			g.t.Fatalf("%s reports the problem %q, want none", name, got)
		}
		nodetest.Put(g.t, g.KV(name), "through/"+name, "v")
	}
}

// setCut cuts or repairs the links between a and the other members.
func (g *staticCluster) setCut(cut bool) {
	for _, other := range []string{"b", "c"} {
		g.Network.SetLink("a", other, memnet.Link{Cut: cut})
		g.Network.SetLink(other, "a", memnet.Link{Cut: cut})
	}
}

// newRecoveredCluster returns a cluster in which a has been recovered as a new cluster, while b and c are down and
// still belong to the old cluster.
func newRecoveredCluster(t *testing.T) *staticCluster {
	g, _ := newCrashedCluster(t)
	g.makeOnlyMember("a")
	g.start("a")
	g.AwaitReady("a")
	return g
}

// An old member that finds its successor at startup is isolated before it serves any request.
func TestReplacedMembersNeverServe(t *testing.T) { inVirtualTime(t, testReplacedMembersNeverServe) }

func testReplacedMembersNeverServe(t *testing.T) {
	g := newRecoveredCluster(t)
	for _, name := range []string{"b", "c"} {
		g.start(name)
		nodetest.NoError(t, g.checkIsolated(name, replacedProblem)) // without waiting
	}

	// The old members do not disturb the new cluster, and advise the user to add them to it.
	g.Stop("a")
	g.start("a")
	g.checkKeepServing("a")
	g.awaitIsolated("bc", "etcdctl member add")

	// Member b follows the advice and joins the new cluster, and then a stops. Member c still finds the new cluster, at
	// the address of b.
	g.wipe("b")
	g.start("b")
	g.Join(pb.NewClusterClient(g.Dial("a")), "b")
	g.AwaitReady("b")
	g.Stop("a", "c")
	g.start("c")
	nodetest.NoError(t, g.checkIsolated("c", replacedProblem))
}

// The isolation is not permanent. If the user shuts down the new cluster, the old members serve again.
func TestReplacedMembersCanBeKept(t *testing.T) { inVirtualTime(t, testReplacedMembersCanBeKept) }

func testReplacedMembersCanBeKept(t *testing.T) {
	g := newRecoveredCluster(t)
	g.start("bc")
	g.awaitIsolated("bc", replacedProblem)

	g.Stop("a", "b", "c")
	g.start("bc")
	g.checkKeepServing("bc")
}

// Old members that already serve clients isolate themselves as soon as they learn of their successor.
func TestReplacedMembersStopWhenTheyReachTheSurvivor(t *testing.T) {
	t.Parallel()
	runInVirtualTime(t, "after a partition", func(t *testing.T) {
		g := newRecoveredCluster(t)
		g.setCut(true)
		g.start("bc")
		g.AwaitReady("b", "c")

		g.setCut(false)
		g.awaitIsolated("bc", replacedProblem)
		g.checkKeepServing("a")
	})

	runInVirtualTime(t, "after its restart", func(t *testing.T) {
		g := newRecoveredCluster(t)
		g.Stop("a")
		g.start("bc")
		g.AwaitReady("b", "c")

		g.start("a")
		g.awaitIsolated("bc", replacedProblem)
		g.checkKeepServing("a")
	})

	runInVirtualTime(t, "forced beside a quorum", func(t *testing.T) {
		g, _ := newCrashedCluster(t)
		g.start("bc")
		g.AwaitReady("b", "c")

		g.setForce("a", true)
		g.start("a")
		g.awaitIsolated("bc", replacedProblem)
		g.checkKeepServing("a")
	})
}

// A backup is restored on member a. The restored cluster may replace a cluster that is down, but never a cluster that
// serves clients.
func TestRestoreReplacesOnlyAClusterThatIsDown(t *testing.T) {
	t.Parallel()
	g := newStaticCluster(t)
	g.start("abc")
	g.awaitComplete()
	repository := nodetest.NewRepository(t)
	repository.MustCreate(g.BackupRequest("first"))

	g.wipe("a")
	request := restore.Request{Target: nodetest.RestoreTarget(g.configs["a"])}
	nodetest.Expect(t, nil)(restore.Run(nodetest.Context(t), repository.Repository, request))
	g.Leader()
	g.AwaitReady("b", "c")
	g.checkSecondClusterDoesNotStart("a")
	g.CheckWrites("refused")

	g.Stop("b", "c")
	g.start("abc")
	g.awaitIsolated("bc", replacedProblem)
	g.AwaitReady("a")
}

// Member a is recovered as a new cluster while b and c still serve, so its start is rejected. However, a already
// responds to its peers while it checks them, and the cut link to c makes that check take long. Members b and c must
// not conclude from these responses that their cluster was replaced.
func TestRefusedMemberReplacesNoCluster(t *testing.T) {
	inVirtualTime(t, testRefusedMemberReplacesNoCluster)
}

func testRefusedMemberReplacesNoCluster(t *testing.T) {
	g, _ := newCrashedCluster(t)
	g.start("bc")
	g.AwaitReady("b", "c")

	g.makeOnlyMember("a")
	g.Network.SetLink("a", "c", memnet.Link{Cut: true})
	for range 3 { // a supervisor restarts it
		g.checkSecondClusterDoesNotStart("a")
	}
	g.checkKeepServing("bc")
}

// A copy of a member that becomes a new cluster at another address is no successor: the original is still running.
func TestCopyDoesNotReplaceItsOriginal(t *testing.T) {
	inVirtualTime(t, testCopyDoesNotReplaceItsOriginal)
}

func testCopyDoesNotReplaceItsOriginal(t *testing.T) {
	g, _ := newCrashedCluster(t)
	cfg := g.NewConfig("copy")
	cfg.DataDir = nodetest.CopyDir(t, g.configs["a"].DataDir)
	cfg.InitialCluster = g.configs["a"].InitialCluster
	cfg.ForceNewCluster = true

	g.Start(cfg)
	g.start("abc")
	g.checkKeepServing("abc")
	nodetest.Put(t, g.KV("copy"), "k", "copy")
	if got := g.Status("a").OtherClusters; got != "" {
		t.Errorf("the original reports %q, want nothing", got)
	}
}

// A cluster that does not descend from theirs is reported by the other members, for as long as it is running.
func TestUnrelatedClusterIsOnlyReported(t *testing.T) {
	inVirtualTime(t, testUnrelatedClusterIsOnlyReported)
}

func testUnrelatedClusterIsOnlyReported(t *testing.T) {
	g, _ := newCrashedCluster(t)
	g.wipe("a")
	g.setList("a", config.Alone("a"))
	// Member a founds an unrelated cluster, and then recovers from it.
	g.start("a")
	g.Stop("a")
	g.setForce("a", true) // now a's cluster has an ancestor, but not the cluster of b and c
	g.start("abc")

	g.awaitOtherCluster("b", "a")
	g.checkKeepServing("abc")

	g.Stop("a")
	nodetest.Eventually(t, "the end of the report", func() error {
		if got := g.Status("b").OtherClusters; got != "" {
			return fmt.Errorf("b reports %q, want nothing", got)
		}
		return nil
	})
}

// The operator may undo a restore, so under an operator the members of the earlier cluster must keep serving next to a
// member of the later cluster.
func TestManagedMembersAreNotReplaced(t *testing.T) {
	inVirtualTime(t, testManagedMembersAreNotReplaced)
}

func testManagedMembersAreNotReplaced(t *testing.T) {
	g := newRecoveredCluster(t)
	g.edit("bc", func(cfg *node.Config) {
		cfg.InitialCluster = nil
		cfg.Managed = true
	})

	g.start("bc")
	g.awaitOtherCluster("b", "a")
	g.checkKeepServing("bc")
}

// newImportedCluster returns three stopped members, on each of which the same snapshot was imported. As with kubeadm,
// each member's --initial-cluster lists only itself and the earlier members.
func newImportedCluster(t *testing.T) *staticCluster {
	source := nodetest.StartCluster(t, nil, "source")
	nodetest.Put(t, source.KV("source"), "k", "v")
	file := saveSnapshot(t, pb.NewMaintenanceClient(source.Dial("source")))

	g := newStaticCluster(t)
	var list membership.InitialCluster
	for _, name := range []string{"a", "b", "c"} {
		list = append(list, membership.InitialMember{Name: name, Address: g.configs[name].ListenPeer})
		g.setList(name, list)
		nodetest.NoError(t, importContents(g.configs[name], file.Contents))
	}
	return g
}

// With etcd, users restore a snapshot on every member. Here that would create three clusters, so only the first member
// in the list may serve.
func TestImportOnEveryMemberOfKubeadm(t *testing.T) {
	t.Parallel()
	const refusal = "restore the data on one member only"

	runInVirtualTime(t, "in order", func(t *testing.T) {
		g := newImportedCluster(t)
		g.start("a")
		for _, name := range []string{"b", "c"} {
			if _, err := g.TryStart(g.configs[name]); !strings.Contains(fmt.Sprint(err), refusal) {
				t.Errorf("the start of %s returned %v, want %q", name, err, refusal)
			}
		}
		g.checkKeepServing("a")
	})

	runInVirtualTime(t, "in reverse order", func(t *testing.T) {
		g := newImportedCluster(t)
		g.start("cba")
		g.awaitIsolated("bc", refusal)
		g.checkKeepServing("a")
	})

	runInVirtualTime(t, "the first machine has other data", func(t *testing.T) {
		g := newImportedCluster(t)
		g.wipe("a")
		g.start("ab")
		g.awaitOtherCluster("b", "a")
		g.checkKeepServing("ab")
	})
}

// Two members were each turned into a new cluster. They have different revisions but the same ancestor cluster, so the
// second must not start.
func TestNewClusterOnEveryMemberOfKubeadm(t *testing.T) {
	inVirtualTime(t, testNewClusterOnEveryMemberOfKubeadm)
}

func testNewClusterOnEveryMemberOfKubeadm(t *testing.T) {
	g, _ := newCrashedCluster(t)
	a := membership.InitialMember{Name: "a", Address: g.configs["a"].ListenPeer}
	b := membership.InitialMember{Name: "b", Address: g.configs["b"].ListenPeer}
	g.setList("a", membership.InitialCluster{a})
	g.setList("b", membership.InitialCluster{a, b})

	// The extra entry gives b a higher revision than a.
	appendUncommitted(t, g.configs["b"].DataDir, "tail")
	survivor := newcluster.Survivor{DataDir: g.configs["b"].DataDir, PeerAddress: b.Address}
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	g.setForce("a", true)
	g.start("a")

	g.checkSecondClusterDoesNotStart("b")
}
