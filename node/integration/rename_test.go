package integration

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// awaitName waits until every running member lists the member that was started with name under that name.
func awaitName(t *testing.T, cluster *nodetest.Cluster, name string) {
	t.Helper()
	id := uint64(cluster.Member(name).Identity.Member)
	for through := range cluster.Members() {
		client := pb.NewClusterClient(cluster.Dial(through))
		nodetest.Eventually(t, "the name in the member list of "+through, func() error {
			list, err := client.MemberList(nodetest.Context(t), &pb.MemberListRequest{})
			for _, m := range list.GetMembers() {
				if m.ID == id && m.Name == name {
					return nil
				}
			}
			return fmt.Errorf("the list is %v with error %v, want member %x named %s", list, err, id, name)
		})
	}
}

// A member is restarted with a new name, while its --initial-cluster still contains the old name.
func TestRenamedMemberKeepsItsID(t *testing.T) { inVirtualTime(t, testRenamedMemberKeepsItsID) }

func testRenamedMemberKeepsItsID(t *testing.T) {
	g := newStaticCluster(t)
	// A static cluster is configured with --initial-cluster. start takes one letter for each member.
	g.start("abc")
	g.awaitComplete()
	want := g.Member("c").Identity.Member
	g.Stop("c")

	cfg := g.configs["c"]
	cfg.Name = "new"
	if got := g.Start(cfg).Identity.Member; got != want {
		t.Errorf("the renamed member has the ID %v, want %v", got, want)
	}
	awaitName(t, g.Cluster, "new")
	g.Restart("new")
	g.AwaitReady("new")
	g.CheckWrites("renamed")

	// The old name is free again.
	g.Stop("new")
	g.start("c")
	awaitName(t, g.Cluster, "c")
}

func TestRenameOnlyMember(t *testing.T) { inVirtualTime(t, testRenameOnlyMember) }

func testRenameOnlyMember(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("a")

	// The peer URL changes too, because it usually contains the host name.
	cfg := cluster.NewConfig("new")
	cfg.DataDir = cluster.Config("a").DataDir
	cluster.Start(cfg)
	awaitName(t, cluster, "new")
	cluster.AwaitKeyCount("new", 1)
}

// A member that is started on another member's data directory by mistake must fail, rather than rename that member.
func TestWrongDataDirectoryIsNoRename(t *testing.T) {
	inVirtualTime(t, testWrongDataDirectoryIsNoRename)
}

func testWrongDataDirectoryIsNoRename(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	cluster.Stop("b", "c")

	// Both cases use the configuration of b with the directory of c. Each changes one of b's two identifying settings,
	// so that only the other one reveals the mistake.
	for mistake, change := range map[string]func(*node.Config){
		"the name of b":    func(cfg *node.Config) { cfg.ListenPeer = cluster.Config("c").ListenPeer },
		"the address of b": func(cfg *node.Config) { cfg.Name = "new" },
	} {
		cfg := cluster.Config("b")
		cfg.DataDir = cluster.Config("c").DataDir
		change(&cfg)

		const want = `belongs to member "c", but --name or the peer URL is that of member "b"`
		if _, err := cluster.TryStart(cfg); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("with %s the start returned %v, want %q", mistake, err, want)
		}
	}

	cluster.Restart("b")
	cluster.Restart("c")
	cluster.AwaitReady("a", "b", "c")
	awaitName(t, cluster, "c")
}

func TestRenameIsRejectedWhenManaged(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Stop("a")

	cfg := cluster.Config("a")
	cfg.Name = "new"
	cfg.Managed = true
	cluster.Start(cfg)

	const want = `belongs to member "a", not "new"`
	if got := cluster.Status("new").Problem; !strings.Contains(got, want) {
		t.Errorf("the problem is %q, want %q", got, want)
	}
}
