package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/repair"
	"raftsman.dev/node/store/mvcc"
)

// A member that finds damage in its store keeps serving the rest, and asks its peers about their stores. It restarts to
// replace its store only if the data can be rebuilt, from a peer or from its own log, and only one member does so at a
// time. To replace its store, a member stops with repair.ErrRestart. At its next start it moves the store aside, into
// the directory aside-store. Most tests restart the member themselves, as a supervisor would.

// repairValue returns a value that fills a whole table block, and that begins with a unique text.
func repairValue(key string) string {
	incompressible := make([]byte, 5000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(incompressible)
	return "value of " + key + string(incompressible)
}

// repairOptions are the settings for startRepairCluster.
type repairOptions struct {
	// wholeLog keeps all log entries, so that a member can rebuild its store from its own log. Otherwise the logs are
	// compacted, and only the stores contain the keys.
	wholeLog bool
	// checkInterval is the pause between two integrity checks of a store. The default is longer than any test.
	checkInterval time.Duration
}

// startRepairCluster starts members whose store tables contain the keys "a", "b", "c" and "intact".
func startRepairCluster(t *testing.T, options repairOptions, names ...string) *nodetest.Cluster {
	t.Helper()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.StoreCheckInterval = options.checkInterval
		if len(names) == 1 { // a single member cannot lose an election
			cfg.ElectionTimeout = 3 * cfg.HeartbeatInterval
		}
		if !options.wholeLog {
			cfg.KeepEntries = 10
		}
	}, names...)

	client := cluster.KV("a")
	for _, key := range []string{"a", "b", "c", "intact"} {
		nodetest.Put(t, client, key, repairValue(key))
	}
	for _, name := range names {
		nodetest.Eventually(t, "a compaction of the log of "+name, func() error {
			if options.wholeLog || cluster.Member(name).Runner.Status().First > 1 {
				return nil
			}
			nodetest.PutMany(t, client, 20)
			return errors.New("the log still has all entries")
		})
	}
	cluster.AwaitEqual()
	return cluster
}

// damageStore stops all members, so that no cache hides the damage. In the store of each named member, it flips a bit
// in the value of the key with that member's name.
func damageStore(t *testing.T, cluster *nodetest.Cluster, names ...string) {
	t.Helper()
	cluster.StopLeaderLast()
	for _, name := range names {
		nodetest.FlipText(t, cluster.Config(name).DataDir, nodetest.StoreFiles, "value of "+name)
	}
}

// restartAll restarts the named members, and waits until they are ready.
func restartAll(cluster *nodetest.Cluster, names ...string) {
	for _, name := range names {
		cluster.Restart(name)
	}
	cluster.AwaitReady(names...)
}

// checkListFails checks that a range over all keys fails, with a code that makes clients try another member.
func checkListFails(t *testing.T, client pb.KVClient) {
	t.Helper()
	_, err := client.Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "damaged") {
		t.Fatalf("Range over a damaged store: error = %v, want Unavailable with \"damaged\"", err)
	}
}

// awaitRepairDecisionTime waits for five election timeouts, which is more than m needs to decide on a repair.
func awaitRepairDecisionTime(t *testing.T, m *nodetest.Member) {
	t.Helper()
	until := m.Runner.Status().Ticks + uint64(5*m.Config.Ticks(m.Config.ElectionTimeout))
	nodetest.Eventually(t, "five election timeouts", func() error {
		if now := m.Runner.Status().Ticks; now < until {
			return fmt.Errorf("tick %d of %d", now, until)
		}
		return nil
	})
}

// stoppingMembers returns the members that have failed, or decided to restart.
func stoppingMembers(cluster *nodetest.Cluster) (names []string) {
	for name, m := range cluster.Members() {
		if len(m.Failed()) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// The only member of a cluster has one damaged value. Requests that read this value fail, even as part of a write. All
// other requests are served, before and after a restart.
func TestOnlyMemberServesUndamagedKeys(t *testing.T) {
	inVirtualTime(t, testOnlyMemberServesUndamagedKeys)
}

func testOnlyMemberServesUndamagedKeys(t *testing.T) {
	cluster := startRepairCluster(t, repairOptions{}, "a")
	damageStore(t, cluster, "a")
	restartAll(cluster, "a")
	client, ctx := cluster.KV("a"), nodetest.Context(t)

	// A list fails. A transaction that reads the value is applied, and the error says that only its response is lost.
	checkListFails(t, client)
	_, err := client.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{nodetest.OpPut("k", "v"), nodetest.OpGet("a")}})
	checkErrorContains(t, "Txn that writes k and reads the damaged value", err, "was applied")
	checkEqual(t, "k after the Txn", nodetest.Get(t, client, "k"), "v")

	// The member has no source from which to rebuild its store, so it keeps running and advises a salvage.
	awaitRepairDecisionTime(t, cluster.Member("a"))
	if names := stoppingMembers(cluster); len(names) > 0 {
		t.Fatalf("stopping members = %v, want none", names)
	}
	checkEqual(t, "raftsman_store_damaged", cluster.Metric("a", "raftsman_store_damaged"), 1)
	checkContains(t, "/v1/status", cluster.MetricsPage("a", "/v1/status").Text, "--salvage")

	// A restart does not discard the store either.
	restartAll(cluster, "a")
	client = cluster.KV("a")
	if nodetest.Get(t, client, "intact") != repairValue("intact") {
		t.Error("the intact key has lost its value after a restart")
	}
	checkEqual(t, "store moved aside", hasQuarantinedStore(cluster, "a"), false)

	// A client can repair the key by overwriting it.
	_, err = client.Put(ctx, &pb.PutRequest{Key: []byte("a"), Value: []byte("new"), PrevKv: true})
	checkErrorContains(t, "Put that returns the damaged value", err, "was applied")
	checkEqual(t, "a after the Put", nodetest.Get(t, client, "a"), "new")
}

// The purge after a compaction runs into a damaged history table. The member records the damage, and keeps running.
func TestDamagedHistoryOnlyCostsSpace(t *testing.T) {
	t.Parallel()
	cluster := startRepairCluster(t, repairOptions{}, "a")
	revision := cluster.Status("a").Revision
	cluster.Stop("a")
	for _, table := range nodetest.Tables(t, cluster.Config("a").DataDir)[mvcc.KindHistory] {
		nodetest.FlipBit(t, table, 0)
	}
	restartAll(cluster, "a")

	client := cluster.KV("a")
	compaction := &pb.CompactionRequest{Revision: revision, Physical: true}
	nodetest.Expect(t, nil)(client.Compact(nodetest.Context(t), compaction))
	nodetest.Put(t, client, "k", "v")
	if names := stoppingMembers(cluster); len(names) > 0 {
		t.Errorf("stopping members = %v, want none", names)
	}
	if cluster.Member("a").Disk.Store.Damage() == nil {
		t.Error("Damage() = nil, want the damaged history table")
	}
}

// The only member of a cluster cannot start. It leaves its store in place, and tells the user how to salvage it.
func TestOnlyMemberKeepsUnusableStore(t *testing.T) {
	t.Parallel()
	// Each function damages the directory of the stopped member.
	damages := map[string]func(t *testing.T, cluster *nodetest.Cluster, dir string){
		"a missing table": func(t *testing.T, _ *nodetest.Cluster, dir string) {
			nodetest.NoError(t, os.Remove(nodetest.Tables(t, dir)[mvcc.KindValue][0]))
		},
		"a missing store": func(t *testing.T, _ *nodetest.Cluster, dir string) {
			nodetest.NoError(t, os.RemoveAll(filepath.Join(dir, "member", "store")))
		},
		"the identity": func(t *testing.T, _ *nodetest.Cluster, dir string) {
			nodetest.FlipBit(t, filepath.Join(dir, "member", "identity"), 20)
		},
		"an entry that only the log has": func(t *testing.T, cluster *nodetest.Cluster, dir string) {
			// Restart with the default log length, so that the next writes cause no log compaction and no flush.
			cluster.RestartWith("a", func(cfg *node.Config) { cfg.KeepEntries = 0 })
			nodetest.Put(t, cluster.KV("a"), "unflushed", "v")
			nodetest.Put(t, cluster.KV("a"), "later", "v")
			cluster.Crash("a")
			nodetest.FlipText(t, dir, nodetest.LogFiles, "unflushed")
		},
		"a key that is written": func(t *testing.T, cluster *nodetest.Cluster, dir string) {
			// The member starts with this damage, but must stop when it cannot apply a write to the damaged key.
			damageKeyTables(t, dir)
			restartAll(cluster, "a")

			client := cluster.KV("a")
			ctx, cancel := context.WithCancel(t.Context())
			go client.Put(ctx, &pb.PutRequest{Key: []byte("a")})
			err := nodetest.AwaitFailure(t, cluster.Member("a"))
			cancel()
			if text := err.Error(); !strings.Contains(text, "--salvage") || strings.Contains(text, "is lost") {
				t.Errorf("the member stopped with %v, want \"--salvage\" and not \"is lost\"", err)
			}
			cluster.Stop("a")
		},
	}

	for name, do := range damages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := startRepairCluster(t, repairOptions{}, "a")
			cluster.Stop("a")
			do(t, cluster, cluster.Config("a").DataDir)

			cluster.CheckReportsCorrupt("a", "--salvage")
			if hasQuarantinedStore(cluster, "a") {
				t.Error("the store was moved aside, want it left in place")
			}
		})
	}
}

// Each of three members has a different damaged value, and only one member knows about its damage. The others find
// theirs when that member asks them. No member gives up its store, so each value can still be read somewhere.
func TestNoStoreIsDiscardedIfAllAreDamaged(t *testing.T) {
	inVirtualTime(t, testNoStoreIsDiscardedIfAllAreDamaged)
}

func testNoStoreIsDiscardedIfAllAreDamaged(t *testing.T) {
	all := []string{"a", "b", "c"}
	cluster := startRepairCluster(t, repairOptions{}, all...)
	damageStore(t, cluster, all...)
	restartAll(cluster, all...)

	checkListFails(t, cluster.KV("a"))
	nodetest.Eventually(t, "the checks of b and c", func() error {
		if cluster.Metric("b", "raftsman_store_damaged")+cluster.Metric("c", "raftsman_store_damaged") < 2 {
			return errors.New("b and c have not both found their damage")
		}
		return nil
	})
	awaitRepairDecisionTime(t, cluster.Member("a"))

	// Each member still fails a list, accepts writes, and serves the value that is damaged at the next member.
	for i, name := range all {
		client, key := cluster.KV(name), all[(i+1)%len(all)]
		checkListFails(t, client)
		nodetest.Put(t, client, "k", "v")
		if nodetest.Get(t, client, key) != repairValue(key) {
			t.Errorf("the value of %s at %s differs from the value that was written", key, name)
		}
	}
	if names := stoppingMembers(cluster); len(names) > 0 {
		t.Errorf("stopping members = %v, want none", names)
	}
}

// The periodic check finds damage that no client reads. The members replace their stores one after the other: from the
// intact member, or from their own logs if all three are damaged.
func TestRepairOneAtATime(t *testing.T) {
	t.Parallel()
	for _, damaged := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		runInVirtualTime(t, fmt.Sprint(damaged), func(t *testing.T) {
			options := repairOptions{wholeLog: len(damaged) == 3, checkInterval: time.Second}
			cluster := startRepairCluster(t, options, "a", "b", "c")
			damageStore(t, cluster, damaged...)
			restartAll(cluster, "a", "b", "c")

			for i := range damaged {
				name := awaitMemberStoppingForRepair(t, cluster)

				// While the first member is down, give the others time to stop too, which they must not do.
				if i == 0 {
					awaitRepairDecisionTime(t, cluster.Member(name))
				}
				if names := stoppingMembers(cluster); len(names) > 1 || !slices.Contains(damaged, name) {
					t.Fatalf("stopping members = %v, want only one of %v", names, damaged)
				}
				if err := nodetest.AwaitFailure(t, cluster.Member(name)); !errors.Is(err, repair.ErrRestart) {
					t.Fatalf("%s stopped with %v, want ErrRestart", name, err)
				}

				restartAll(cluster, name)
				if nodetest.Get(t, cluster.KV(name), name) != repairValue(name) {
					t.Errorf("the value of %s after the repair differs from the value that was written", name)
				}
			}
			cluster.AwaitEqual()
		})
	}
}

// awaitMemberStoppingForRepair waits until a member has decided to restart to replace its store, and returns its name.
func awaitMemberStoppingForRepair(t *testing.T, cluster *nodetest.Cluster) (name string) {
	t.Helper()
	nodetest.Eventually(t, "a member that replaces its store", func() error {
		names := stoppingMembers(cluster)
		if len(names) == 0 {
			return errors.New("no member is stopping")
		}
		name = names[0]
		return nil
	})
	return name
}

// Under node.Run, the only member restarts itself and rebuilds the store from its log, without a supervisor.
func TestRunRestartsByItself(t *testing.T) {
	t.Parallel()
	cluster := startRepairCluster(t, repairOptions{wholeLog: true}, "a")
	client := cluster.KV("a")
	damageStore(t, cluster, "a")

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- node.Run(ctx, cluster.Config("a")) }()
	defer func() {
		stop()
		nodetest.NoError(t, <-ended)
	}()

	nodetest.Eventually(t, "the value", func() error {
		_, err := client.Range(ctx, &pb.RangeRequest{Key: []byte("a")})
		return err
	})
}
