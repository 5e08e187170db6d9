package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
)

// With --force-new-cluster, a member turns its data directory into a new single-member cluster when it starts, as in
// etcd. Unlike in etcd, the flag acts only once, so that it does no harm if it stays in a unit file.
//
// The tests use a staticCluster (see bootstrap_test.go): the members a, b and c, whose settings persist across
// restarts. A names argument has one letter per member, as in "ab".

// edit changes the settings for the next start of the members in names, which has one letter per member.
func (g *staticCluster) edit(names string, change func(*node.Config)) {
	for name := range strings.SplitSeq(names, "") {
		cfg := g.configs[name]
		change(&cfg)
		g.configs[name] = cfg
	}
}

func (g *staticCluster) setForce(names string, force bool) {
	g.edit(names, func(cfg *node.Config) { cfg.ForceNewCluster = force })
}

func (g *staticCluster) clusterOf(name string) raft.ClusterID {
	return g.Member(name).Membership.Local.Cluster()
}

// hasLogged reports whether a member has logged a text since its last start.
func (g *staticCluster) hasLogged(name, text string) bool {
	for line := range g.logs[name].Range {
		if strings.Contains(line.(string), text) {
			return true
		}
	}
	return false
}

// newCrashedCluster starts three members, writes the key k, and crashes all members. It also returns the cluster ID.
func newCrashedCluster(t *testing.T) (*staticCluster, raft.ClusterID) {
	g := newStaticCluster(t)
	g.start("abc")
	id := g.awaitComplete()
	nodetest.Put(t, g.KV("a"), "k", "v")
	g.AwaitEqual()

	for name := range g.Members() {
		g.Crash(name)
	}
	return g, id
}

// checkRecovered checks that the named member is the only member of a new cluster, whose ID differs from old, and that
// it still has the key k.
func (g *staticCluster) checkRecovered(name string, old raft.ClusterID) {
	g.t.Helper()
	g.AwaitReady(name)
	if got := g.clusterOf(name); got == old {
		g.t.Errorf("%s belongs to cluster %v, want a new cluster", name, got)
	}
	if got := g.Member(name).Membership.Members().Members; len(got) != 1 {
		g.t.Errorf("the members are %v, want only %s", got, name)
	}
	if got := nodetest.Get(g.t, g.KV(name), "k"); got != "v" {
		g.t.Errorf("k = %q, want v", got)
	}
}

func TestForceNewClusterActsOnce(t *testing.T) { inVirtualTime(t, testForceNewClusterActsOnce) }

func testForceNewClusterActsOnce(t *testing.T) {
	g, old := newCrashedCluster(t)
	g.setForce("a", true)
	g.start("a")
	g.checkRecovered("a", old)
	recovered := g.clusterOf("a")
	if got := g.Member("a").Disk.Store.Revision(); got < 1_000_000_000 {
		t.Errorf("the revision is %d, want it raised as by new-cluster", got)
	}

	// The user forgets to remove the flag while the cluster grows again.
	g.wipe("bc")
	g.start("bc")
	g.Join(pb.NewClusterClient(g.Dial("a")), "b")
	g.Join(pb.NewClusterClient(g.Dial("a")), "c")
	for range 2 {
		g.Stop("a")
		g.start("a")
		if got := g.awaitComplete(); got != recovered {
			t.Fatalf("after a restart the cluster is %v, want %v", got, recovered)
		}
		if !g.hasLogged("a", "ignoring --force-new-cluster") {
			t.Error("the member has logged no warning about the forgotten flag")
		}
	}

	// After one start without the flag, the flag takes effect again.
	g.Stop("a", "b", "c")
	g.setForce("a", false)
	g.start("a")
	g.Stop("a")
	g.setForce("a", true)
	g.start("a")
	g.checkRecovered("a", recovered)
}

// On empty members the flag has nothing to recover. They form one cluster, and a restart does not split it.
func TestForceNewClusterOnEmptyMembers(t *testing.T) {
	inVirtualTime(t, testForceNewClusterOnEmptyMembers)
}

func testForceNewClusterOnEmptyMembers(t *testing.T) {
	g := newStaticCluster(t)
	g.setForce("abc", true)
	g.start("abc")
	want := g.awaitComplete()

	g.Stop("a", "b", "c")
	g.start("abc")
	if got := g.awaitComplete(); got != want {
		t.Errorf("after a restart the cluster is %v, want %v", got, want)
	}
}

// Each case leaves the directory as a crash would: after the recovery has written the new identity (with arbitrary
// IDs), or after it has created the new cluster.
func TestForceNewClusterContinuesAfterACrash(t *testing.T) {
	t.Parallel()
	for step, interrupt := range map[string]func(*testing.T, *staticCluster){
		"new identity": func(t *testing.T, g *staticCluster) {
			dir, err := datadir.OpenStopped(vfs.OS(), g.configs["a"].DataDir)
			nodetest.NoError(t, err)
			nodetest.NoError(t, dir.BeginNewCluster(8, 9))
			nodetest.NoError(t, dir.Close())
		},
		"new cluster": func(_ *testing.T, g *staticCluster) { g.makeOnlyMember("a") },
	} {
		runInVirtualTime(t, step, func(t *testing.T) {
			g, old := newCrashedCluster(t)
			interrupt(t, g)

			g.setForce("a", true)
			g.start("a")
			g.checkRecovered("a", old)
		})
	}
}

// A failed attempt must not count as the one time that the flag takes effect.
func TestForceNewClusterIsRetriedAfterFailure(t *testing.T) {
	inVirtualTime(t, testForceNewClusterIsRetriedAfterFailure)
}

func testForceNewClusterIsRetriedAfterFailure(t *testing.T) {
	g, old := newCrashedCluster(t)
	g.setForce("a", true)

	// Make the first attempt fail by marking the store as damaged, and then remove the marker file.
	dir, err := datadir.OpenStopped(vfs.OS(), g.configs["a"].DataDir)
	nodetest.NoError(t, err)
	nodetest.NoError(t, dir.MarkStoreDamaged("for the test"))
	nodetest.NoError(t, dir.Close())
	if _, err := g.TryStart(g.configs["a"]); !strings.Contains(fmt.Sprint(err), "--force-new-cluster: ") {
		t.Fatalf("the start returned %v, want an error of --force-new-cluster", err)
	}

	nodetest.NoError(t, os.Remove(filepath.Join(filepath.Dir(dir.Store()), "store-damaged")))
	g.start("a")
	g.checkRecovered("a", old)
}

// A removed member normally refuses to start, but the flag can still recover its data.
func TestForceNewClusterOnARemovedMember(t *testing.T) {
	inVirtualTime(t, testForceNewClusterOnARemovedMember)
}

func testForceNewClusterOnARemovedMember(t *testing.T) {
	g, old := newCrashedCluster(t)
	g.start("abc")
	g.awaitComplete()

	removal := &pb.MemberRemoveRequest{ID: uint64(g.Member("c").Membership.Self.ID)}
	_, err := pb.NewClusterClient(g.Dial("a")).MemberRemove(nodetest.Context(t), removal)
	nodetest.NoError(t, err)
	nodetest.Eventually(t, "the removal on the disk of c", func() error {
		if got := datadir.RemovedFrom(vfs.OS(), g.configs["c"].DataDir); got != old {
			return fmt.Errorf("it was removed from %v, want %v", got, old)
		}
		return nil
	})

	g.Stop("c")
	g.setForce("c", true)
	g.start("c")
	g.checkRecovered("c", old)

	// The address of c no longer belongs to a voter, so the other members only report the new cluster and keep running.
	g.awaitOtherCluster("a", "c")
	g.checkKeepServing("ab")
}

func TestForceNewClusterIsRejectedWhenManaged(t *testing.T) {
	t.Parallel()
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.Managed = true
	cfg.ForceNewCluster = true

	const want = "--force-new-cluster and --managed are mutually exclusive"
	if err := node.Run(nodetest.Context(t), cfg); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("Run returned %v, want %q", err, want)
	}
}
