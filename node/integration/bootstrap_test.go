package integration

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/config"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/membership"
)

// staticCluster consists of the members a, b and c, whose settings stay the same across restarts, as in a systemd unit
// or a static Pod. By default, all three have the same --initial-cluster list. Member a is the founder: it creates the
// cluster, and then adds the other two.
//
// Methods with a names parameter take one letter per member, as in "ab".
type staticCluster struct {
	*nodetest.Cluster
	t       *testing.T
	configs map[string]node.Config
	logs    map[string]*sync.Map // the log lines of each member since its last start
	// onLine is called for every line that member a logs.
	onLine func(string)
}

func newStaticCluster(t *testing.T) *staticCluster {
	g := &staticCluster{
		Cluster: nodetest.NewCluster(t),
		t:       t,
		configs: map[string]node.Config{},
		logs:    map[string]*sync.Map{},
		onLine:  func(string) {},
	}

	var list membership.InitialCluster
	for _, name := range []string{"a", "b", "c"} {
		g.configs[name] = g.NewConfig(name)
		list = append(list, membership.InitialMember{Name: name, Address: g.configs[name].ListenPeer})
	}

	for name := range g.configs {
		g.setList(name, list)
		// Rotate the list, because its order must not matter.
		list = membership.InitialCluster{list[1], list[2], list[0]}
	}
	return g
}

// setList sets the --initial-cluster list for the next start of the named member.
func (g *staticCluster) setList(name string, list membership.InitialCluster) {
	cfg := g.configs[name]
	cfg.InitialCluster = list
	g.configs[name] = cfg
}

// start starts the members with their static settings, and records their log lines. It does not wait for them.
func (g *staticCluster) start(names string) {
	for name := range strings.SplitSeq(names, "") {
		lines := &sync.Map{}
		g.logs[name] = lines

		cfg := g.configs[name]
		cfg.Log = funcr.New(func(_, line string) {
			lines.Store(line, true)
			if name == "a" {
				g.onLine(line)
			}
		}, funcr.Options{})
		g.Start(cfg)
	}
}

// startUntil starts all members, and pauses the founder when it logs a line that contains step.
func (g *staticCluster) startUntil(step string) (resume func()) {
	g.t.Helper()
	reached := make(chan struct{})
	resumed := make(chan struct{})
	pause := sync.OnceFunc(func() {
		close(reached)
		select {
		case <-resumed:
		case <-g.t.Context().Done():
		}
	})
	g.onLine = func(line string) {
		if strings.Contains(line, step) {
			pause()
		}
	}

	g.start("abc")
	select {
	case <-reached:
	case <-time.After(nodetest.Timeout):
		g.t.Fatalf("the founder did not log %q in time", step)
	}
	return func() { close(resumed) }
}

// wipe stops the members and deletes their data directories.
func (g *staticCluster) wipe(names string) {
	for name := range strings.SplitSeq(names, "") {
		g.Stop(name)
		nodetest.NoError(g.t, os.RemoveAll(g.configs[name].DataDir))
	}
}

// awaitWaitingLog waits until a member that has not joined a cluster logs a line that matches pattern, and returns the
// submatches. The test fails if the member joins a cluster in the meantime.
func (g *staticCluster) awaitWaitingLog(name, pattern string) (match []string) {
	g.t.Helper()
	expression := regexp.MustCompile(pattern)
	nodetest.Eventually(g.t, name+" to log "+pattern, func() error {
		if id := g.Member(name).Membership.Local.Cluster(); id != 0 {
			g.t.Fatalf("%s belongs to cluster %v, want it to wait without a cluster", name, id)
		}

		var all []any
		for line := range g.logs[name].Range {
			if match = expression.FindStringSubmatch(line.(string)); match != nil {
				return nil
			}
			all = append(all, line)
		}
		return fmt.Errorf("no match in the log lines %v", all)
	})
	return match
}

// awaitComplete waits until a, b and c are the voters of one cluster without other members, and returns its ID.
func (g *staticCluster) awaitComplete() raft.ClusterID {
	g.t.Helper()
	nodetest.Eventually(g.t, "three voters", func() error {
		for _, m := range g.Members() {
			now := m.Runner.Status()
			for _, other := range g.Members() {
				if len(now.Membership.Members) != 3 || now.Suffrage(other.Membership.Self.ID) != raft.SuffrageVoter {
					return fmt.Errorf("membership at %s = %v, want three voters", m.Config.Name, now.Membership)
				}
			}
		}
		return nil
	})
	g.AwaitReady("a", "b", "c")
	return g.Member("a").Membership.Local.Cluster()
}

// replace runs the `etcdctl member add` command that the named empty member suggests in its log. It first checks that
// the same command with --learner is rejected, with the advice to omit that flag.
func (g *staticCluster) replace(name string) {
	g.t.Helper()
	match := g.awaitWaitingLog(name,
		`"ETCDCTL_ENDPOINTS=http://([^, ]+)\S* etcdctl member add `+name+` --peer-urls=(\S+)"`)

	// match[1] is the endpoint in the command, and match[2] the peer URL.
	for through, m := range g.Members() {
		if m.ClientAddress() != match[1] {
			continue
		}

		client := pb.NewClusterClient(g.Dial(through))
		nodetest.Eventually(g.t, "the advice to omit --learner", func() error {
			asLearner := &pb.MemberAddRequest{PeerURLs: match[2:], IsLearner: true}
			_, err := client.MemberAdd(nodetest.Context(g.t), asLearner)
			if !strings.Contains(fmt.Sprint(err), "without --learner") {
				return fmt.Errorf("MemberAdd as a learner: error = %v, want \"without --learner\"", err)
			}
			return nil
		})
		nodetest.Eventually(g.t, "the replacement", func() error {
			_, err := client.MemberAdd(nodetest.Context(g.t), &pb.MemberAddRequest{PeerURLs: match[2:]})
			return err
		})
	}
}

// Two members wait for the third, whichever it is, and log its name. The cluster forms once all three are running.
func TestBootstrapInEveryOrder(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"abc", "acb", "bac", "bca", "cab", "cba"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			g := newStaticCluster(t)
			g.start(order[:2])
			// Each letter of order is a member. The first two both report the third.
			g.awaitWaitingLog(order[:1], order[2:]+` at \S+ does not answer`)
			g.awaitWaitingLog(order[1:2], order[2:]+` at \S+ does not answer`)

			g.start(order[2:])
			g.awaitComplete()
		})
	}
}

// If one member has a different list, the founder waits and logs the problem.
func TestBootstrapNeedsEqualLists(t *testing.T) {
	t.Parallel()
	g := newStaticCluster(t)
	list := g.configs["c"].InitialCluster
	g.setList("c", append(membership.InitialCluster{{Name: "d", Address: nodetest.FreeAddress(t)}}, list...))
	g.start("abc")
	g.awaitWaitingLog("a", "give all members the same --initial-cluster")

	g.Stop("c")
	g.setList("c", list)
	g.start("c")
	g.awaitComplete()
}

// Each step is a line that the founder logs during the bootstrap. Any member may crash at any of these steps.
func TestBootstrapContinuesAfterACrash(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"joined a cluster", "bootstrapped", "adding members", "promoting", "is complete"} {
		for _, victim := range []string{"a", "b", "c"} {
			runInVirtualTime(t, step+"/"+victim, func(t *testing.T) {
				g := newStaticCluster(t)
				resume := g.startUntil(step)

				// A crash waits for the member's goroutines, so the founder cannot crash while it is paused.
				if victim == "a" {
					resume()
					g.Crash(victim)
				} else {
					g.Crash(victim)
					resume()
				}
				g.start(victim)
				g.awaitComplete()
			})
		}
	}
}

// The founder records the cluster ID before it writes the first entry. Here it is killed exactly in between.
func TestFounderContinuesWithAnEmptyLog(t *testing.T) {
	inVirtualTime(t, testFounderContinuesWithAnEmptyLog)
}

func testFounderContinuesWithAnEmptyLog(t *testing.T) {
	g := newStaticCluster(t)
	g.start("a")
	founder := g.Member("a").Membership
	recorded := membership.ClusterFoundedBy(founder.Self.ID)
	nodetest.NoError(t, founder.Local.Join(recorded))
	g.Crash("a")

	g.start("bca")
	if got := g.awaitComplete(); got != recorded {
		t.Errorf("cluster ID = %v, want %v, which the founder had recorded", got, recorded)
	}
}

// No client has written yet, so the founder replaces the member without a `member add` command.
func TestDiskLostDuringBootstrapIsReplaced(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"bootstrapped", "adding members"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			g := newStaticCluster(t)
			resume := g.startUntil(step)
			g.Crash("b")
			g.wipe("b")
			resume()

			g.start("b")
			g.awaitComplete()
		})
	}
}

// A member that was removed is still in every --initial-cluster list. That must not add it again.
func TestListDoesNotAddARemovedMember(t *testing.T) {
	inVirtualTime(t, testListDoesNotAddARemovedMember)
}

func testListDoesNotAddARemovedMember(t *testing.T) {
	g := newStaticCluster(t)
	g.start("abc")
	g.awaitComplete()

	removal := &pb.MemberRemoveRequest{ID: uint64(g.Member("c").Membership.Self.ID)}
	_, err := pb.NewClusterClient(g.Dial("a")).MemberRemove(nodetest.Context(t), removal)
	nodetest.NoError(t, err)

	g.Stop("a", "b")
	g.wipe("c")
	g.start("abc")
	g.AwaitReady("a", "b")
	g.awaitWaitingLog("c", "to add it, run the command.* member add c ")
	if members := g.Member("a").Runner.Status().Membership.Members; len(members) != 2 {
		t.Errorf("members after a restart = %v, want only a and b", members)
	}
}

// A member that comes back with an empty disk never founds a new cluster, not even the founder. It logs the command
// that replaces it.
func TestLostDiskIsReplacedByTheLoggedCommand(t *testing.T) {
	t.Parallel()
	for lost, others := range map[string]string{"a": "bc", "c": "ab"} {
		runInVirtualTime(t, lost, func(t *testing.T) {
			g := newStaticCluster(t)
			g.start("abc")
			before := g.awaitComplete()
			nodetest.Put(t, g.KV("a"), "k", "v")

			g.Stop("a", "b", "c")
			g.wipe(lost)
			g.start(lost)
			g.awaitWaitingLog(lost, "does not answer")

			g.start(others)
			g.replace(lost)
			checkEqual(t, "cluster ID after the replacement", g.awaitComplete(), before)
			checkEqual(t, "value of k", nodetest.Get(t, g.KV(lost), "k"), "v")
		})
	}
}

// Two empty members would be a majority, but must not form a new cluster while the third may still have the data.
func TestTwoLostDisksNeedARecovery(t *testing.T) { inVirtualTime(t, testTwoLostDisksNeedARecovery) }

func testTwoLostDisksNeedARecovery(t *testing.T) {
	g := newStaticCluster(t)
	g.start("abc")
	g.awaitComplete()
	nodetest.Put(t, g.KV("c"), "k", "v")

	g.Stop("c")
	g.wipe("ab")
	g.start("ab")
	g.awaitWaitingLog("a", `c at \S+ does not answer`)

	// Once c is back, member a logs the command that recovers the cluster from c. Run that command.
	g.start("c")
	match := g.awaitWaitingLog("a", `new-cluster --data-dir=(\S+) --initial-advertise-peer-urls=http://(\S+)"`)
	g.Stop("a", "b", "c")
	_, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: strings.Trim(match[1], "'"), PeerAddress: match[2]})
	nodetest.NoError(t, err)

	g.start("abc")
	for _, name := range []string{"a", "b"} {
		g.awaitWaitingLog(name, "to add it, run the command.* member add "+name)
		g.Join(pb.NewClusterClient(g.Dial("c")), name)
	}
	g.awaitComplete()
	if got := nodetest.Get(t, g.KV("a"), "k"); got != "v" {
		t.Errorf("value of k in the recovered cluster = %q, want v", got)
	}
}

// makeOnlyMember turns the data directory of a stopped member into a new single-member cluster, as a restore does.
func (g *staticCluster) makeOnlyMember(name string) {
	g.t.Helper()
	cfg := g.configs[name]
	_, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer})
	nodetest.NoError(g.t, err)
}

func TestRestoredMemberDoesNotStartSecondCluster(t *testing.T) {
	inVirtualTime(t, testRestoredMemberDoesNotStartSecondCluster)
}

func testRestoredMemberDoesNotStartSecondCluster(t *testing.T) {
	g := newStaticCluster(t)
	g.start("abc")
	g.awaitComplete()
	checkRefused := func(name string) {
		t.Helper()
		if _, err := g.TryStart(g.configs[name]); !strings.Contains(fmt.Sprint(err), "on one member only") {
			t.Fatalf("start of %s: error = %v, want \"on one member only\"", name, err)
		}
	}

	// The restored member a must not start while b and c still serve the old cluster.
	g.Stop("a")
	g.makeOnlyMember("a")
	g.AwaitReady("b", "c")
	g.Leader()
	checkRefused("a")

	// Member c alone has no quorum, so starting a now is a legitimate recovery.
	g.Stop("b", "c")
	g.start("ca")
	g.AwaitReady("a")

	// The same data is restored on a second member.
	g.makeOnlyMember("b")
	checkRefused("b")

	// With a different list, b counts as an unrelated cluster that merely lists the same address.
	other := g.configs["b"]
	other.InitialCluster = slices.DeleteFunc(slices.Clone(other.InitialCluster), func(m membership.InitialMember) bool {
		return m.Name == "c"
	})
	g.Start(other)
	g.AwaitReady("b")
}

// newGrownCluster returns a cluster that member a founded alone and that b and c joined later, as with kubeadm.
func newGrownCluster(t *testing.T) *staticCluster {
	g := newStaticCluster(t)
	g.setList("a", config.Alone("a"))
	g.start("abc")
	g.AwaitReady("a")
	g.Join(pb.NewClusterClient(g.Dial("a")), "b")
	g.Join(pb.NewClusterClient(g.Dial("a")), "c")
	g.awaitComplete()
	return g
}

// The list of member a contains neither b nor c. After losing its disk, it learns of them because they dial its
// address.
func TestWipedFounderRejoinsGrownCluster(t *testing.T) {
	inVirtualTime(t, testWipedFounderRejoinsGrownCluster)
}

func testWipedFounderRejoinsGrownCluster(t *testing.T) {
	g := newGrownCluster(t)
	g.wipe("a")
	cfg := g.configs["a"]
	cfg.BootstrapDelay = 2 * time.Second
	g.configs["a"] = cfg
	g.start("a")
	g.replace("a")
	g.awaitComplete()
}

// A user who notices a wrong flag and presses Ctrl-C must not be left with a second cluster.
func TestStopDuringBootstrapDelayFoundsNoCluster(t *testing.T) {
	inVirtualTime(t, testStopDuringBootstrapDelayFoundsNoCluster)
}

func testStopDuringBootstrapDelayFoundsNoCluster(t *testing.T) {
	cfg := nodetest.NewCluster(t).NewConfig("a")
	cfg.InitialCluster = config.Alone("a")
	cfg.BootstrapDelay = 12 * time.Second

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()

	began := time.Now()
	nodetest.NoError(t, node.Run(ctx, cfg))

	if took := time.Since(began); took > 2*time.Second {
		t.Errorf("Run returned after %v, want at most 2s when it is stopped after 1s", took)
	}
	if datadir.HasJoined(vfs.OS(), cfg.DataDir) {
		t.Error("the member founded a cluster after it was stopped")
	}
}

// The founder restarts with an empty disk while the other members cannot reach it, so it unavoidably creates a second
// cluster. It must stop as soon as a quorum of the first cluster reaches it.
func TestSecondClusterStopsWhenTheFirstReturns(t *testing.T) {
	inVirtualTime(t, testSecondClusterStopsWhenTheFirstReturns)
}

func testSecondClusterStopsWhenTheFirstReturns(t *testing.T) {
	g := newGrownCluster(t)
	g.wipe("a")
	g.Network.SetLink("b", "a", memnet.Link{Cut: true})
	g.Network.SetLink("c", "a", memnet.Link{Cut: true})
	g.start("a")
	g.AwaitReady("a")

	// The report of a single member is not enough.
	g.Network.SetLink("b", "a", memnet.Link{})
	select {
	case err := <-g.Member("a").Failed():
		t.Fatalf("a stopped with %v, want it to run until a quorum reports the first cluster", err)
	case <-time.After(nodetest.Timeout):
	}

	g.Network.SetLink("c", "a", memnet.Link{})
	requireStop := func() {
		t.Helper()
		if err := nodetest.AwaitFailure(t, g.Member("a")); !strings.Contains(err.Error(), "split brain") {
			t.Fatalf("a stopped with error %v, want \"split brain\"", err)
		}
		g.Stop("a")
	}
	requireStop()

	// A supervisor restarts it in vain, even while the first cluster is down.
	g.Stop("b", "c")
	_, err := g.TryStart(g.configs["a"])
	advice := regexp.MustCompile(`split brain: .* delete the file (\S+)`).FindStringSubmatch(fmt.Sprint(err))
	if advice == nil {
		t.Fatalf("restart of a: error = %v, want \"split brain\" and a file to delete", err)
	}

	// The user can keep the second cluster, but must also remove its member from the first cluster.
	nodetest.NoError(t, os.Remove(advice[1]))
	g.start("a")
	g.AwaitReady("a")
	g.start("bc")
	requireStop()

	// A recovery creates another cluster, to which the finding does not apply.
	g.Stop("b", "c")
	g.makeOnlyMember("a")
	g.start("a")
	g.AwaitReady("a")
}
