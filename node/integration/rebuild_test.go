package integration

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// hasQuarantinedStore reports whether a member's data directory holds a damaged store that was moved aside.
func hasQuarantinedStore(cluster *nodetest.Cluster, name string) bool {
	_, err := os.Stat(filepath.Join(cluster.Config(name).DataDir, "member", "aside-store"))
	return err == nil
}

// awaitRebuilt waits until the named members have rebuilt their stores and deleted the quarantined stores.
func awaitRebuilt(t *testing.T, cluster *nodetest.Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		nodetest.Eventually(t, "a new store of "+name, func() error {
			if s := cluster.Status(name); s.Rebuilding || !s.Ready || hasQuarantinedStore(cluster, name) {
				return fmt.Errorf("rebuilding %v, ready %v, applied %d of %d, quarantined store %v; want only ready",
					s.Rebuilding, s.Ready, s.Applied, s.Commit, hasQuarantinedStore(cluster, name))
			}
			return nil
		})
	}
	cluster.AwaitEqual()
}

// The stores of two of three members are damaged. These members quarantine their stores and are not ready. Once the
// third member starts, they receive its state as a snapshot.
func TestStoresAreRebuilt(t *testing.T) { inVirtualTime(t, testStoresAreRebuilt) }

func testStoresAreRebuilt(t *testing.T) {
	// Write enough to compact the logs, so that a store cannot be rebuilt from the member's own log.
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.KeepEntries = 10 }, "a", "b", "c")
	client := cluster.KV("a")
	for i := range 120 {
		nodetest.Put(t, client, fmt.Sprint("k", i), "v")
	}

	for _, name := range []string{"b", "c"} {
		nodetest.Eventually(t, "a compaction of the log of "+name, func() error {
			if s := cluster.Status(name); s.First == 1 {
				return fmt.Errorf("the log still holds all entries from 1 to %d", s.Last)
			}
			return nil
		})
	}

	// Damage the file that names the store's current directory: its checksum is wrong.
	cluster.Stop("a", "b", "c")
	for _, name := range []string{"b", "c"} {
		current := filepath.Join(cluster.Config(name).DataDir, "member", "store", "current")
		nodetest.WriteFile(t, current, []byte("gen-0000000000000001 00000000\n"))
		cluster.Restart(name)
	}

	// Without a, no member has a store from which to send a snapshot.
	for _, name := range []string{"b", "c"} {
		s := cluster.Status(name)
		if !s.Rebuilding || s.Ready || s.Applied != 0 || !hasQuarantinedStore(cluster, name) {
			t.Errorf("%s: rebuilding %v, ready %v, applied %d, quarantined store %v; want it to wait for a snapshot",
				name, s.Rebuilding, s.Ready, s.Applied, hasQuarantinedStore(cluster, name))
		}
		ready := cluster.MetricsPage(name, "/readyz")
		if ready.Code != http.StatusServiceUnavailable || !strings.Contains(ready.Text, "rebuilt") {
			t.Errorf("/readyz of %s = %d %s, want 503 with \"rebuilt\"", name, ready.Code, ready.Text)
		}
	}

	cluster.Restart("a")
	awaitRebuilt(t, cluster, "b", "c")
	for _, name := range []string{"b", "c"} {
		if s := cluster.Status(name); s.Snapshots == 0 {
			t.Errorf("Snapshots of %s = 0, want the store to be rebuilt from a snapshot", name)
		}
	}

	if got := nodetest.Get(t, cluster.KV("b"), "k7"); got != "v" {
		t.Errorf("k7 in the rebuilt store = %q, want v", got)
	}
}

// If damage keeps a member from applying an entry, the member marks its store as damaged and stops with an error. The
// next start rebuilds the store, here from the member's own log.
func TestDamageFoundWhileRunning(t *testing.T) { inVirtualTime(t, testDamageFoundWhileRunning) }

func testDamageFoundWhileRunning(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	nodetest.Put(t, cluster.KV("a"), "k", "v")

	m := cluster.Member("b")
	m.Reports.StorageFailed(fmt.Errorf("table 7: %w", kv.ErrCorrupt))
	err := nodetest.AwaitFailure(t, m)
	checkErrorContains(t, "member with a damaged store", err, "table 7", "next start")

	cluster.Restart("b")
	awaitRebuilt(t, cluster, "b")
	if got := nodetest.Get(t, cluster.KV("b"), "k"); got != "v" {
		t.Errorf("k in the rebuilt store = %q, want v", got)
	}
}

// Two of three members have lost different log entries, which their stores do not hold either. They fetch these entries
// from the logs of other members. A damaged entry that the store has already applied need not be fetched.
func TestLostEntriesAreRepaired(t *testing.T) { inVirtualTime(t, testLostEntriesAreRepaired) }

func testLostEntriesAreRepaired(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	client := cluster.KV("a")
	for i := range 60 {
		nodetest.Put(t, client, fmt.Sprintf("key-%03d", i), "v")
	}
	cluster.AwaitEqual()

	// Avoid an election during the stop. It might be won by a member whose log begins after its damaged entry, while
	// other members lack earlier entries.
	cluster.StopLeaderLast()

	// Damage a different entry in each log. Delete the stores of a and b, so that they need their damaged entries.
	// Member c keeps its store, which has already applied its damaged entry.
	for name, key := range map[string]string{"a": "key-010", "b": "key-020", "c": "key-030"} {
		nodetest.FlipText(t, cluster.Config(name).DataDir, nodetest.LogFiles, key)
		if name == "c" {
			continue
		}
		nodetest.NoError(t, os.RemoveAll(filepath.Join(cluster.Config(name).DataDir, "member", "store")))
	}

	cluster.Restart("a")
	lost := cluster.Status("a").Lost // no peer is running yet, so none is repaired
	cluster.Restart("b")
	cluster.Restart("c")
	awaitRebuilt(t, cluster, "a", "b", "c")
	if repaired := cluster.Status("a").Repaired; repaired != uint64(lost) {
		t.Errorf("a repaired %d entries, want the %d that it lost", repaired, lost)
	}

	// Only a and b have fetched entries, and no member has needed a snapshot.
	for name, wantRepaired := range map[string]bool{"a": true, "b": true, "c": false} {
		s := cluster.Status(name)
		// All entries of a damaged write are lost, so the number varies.
		if (s.Repaired > 0) != wantRepaired {
			t.Errorf("Repaired of %s = %d, want some repaired entries: %t", name, s.Repaired, wantRepaired)
		}
		checkEqual(t, "Lost of "+name, s.Lost, 0)
		checkEqual(t, "Snapshots of "+name, s.Snapshots, 0)
		line := fmt.Sprintf("\nraftsman_repaired_entries_total %d\n", s.Repaired)
		if !strings.Contains(cluster.MetricsPage(name, "/metrics").Text, line) {
			t.Errorf("%s: the metrics do not contain %q", name, line)
		}
	}

	for _, key := range []string{"key-010", "key-020", "key-030"} {
		if got := nodetest.Get(t, cluster.KV("b"), key); got != "v" {
			t.Errorf("%s after the repair = %q, want v", key, got)
		}
	}
}

// corruptStore makes the store of a stopped member differ from the others: it applies a command that is in no log, at
// the index of the next entry.
func corruptStore(t *testing.T, cluster *nodetest.Cluster, name string) {
	t.Helper()
	dir := filepath.Join(cluster.Dir(), name, "member", "store")
	s, err := kv.Open(dir, kv.Options{})
	nodetest.NoError(t, err)
	at := s.Applied()

	c := command.Command{
		ID:    command.ID{Origin: 1, Incarnation: 1, Seq: 1},
		Floor: 1,
		Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{
			Key:   []byte("key7"),
			Value: []byte("wrong"),
		}}}},
	}

	_, err = s.Apply([]kv.Entry{{Index: at.Index + 1, Term: at.Term, Command: c.AppendTo(nil)}}, 0, nil)
	nodetest.NoError(t, err)
	nodetest.NoError(t, s.Flush())
	nodetest.NoError(t, s.Close())
}

// The store of one of three members differs from the others. The state hashes reveal that without any further write.
// The leader reports the member, which stops serving clients, while the others continue. After a restart, the member
// has the same state as the others.
func TestDivergedStoreIsRebuilt(t *testing.T) { inVirtualTime(t, testDivergedStoreIsRebuilt) }

func testDivergedStoreIsRebuilt(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	victim := cluster.Follower()
	client := cluster.KV(leader)
	nodetest.PutMany(t, client, 100)
	cluster.AwaitEqual()

	cluster.Stop(victim)
	nodetest.PutMany(t, client, 3) // the entries that the corrupted store replaces
	corruptStore(t, cluster, victim)
	cluster.Restart(victim)

	// Both the member itself and the leader report the divergence. Attested is the index up to which the leader has
	// compared the hashes.
	nodetest.Eventually(t, "detection of the different state", func() error {
		s := cluster.Status(victim)
		l := cluster.Status(cluster.Leader())
		if s.Diverged == nil || s.Ready || s.Diverged.Sum == s.Diverged.Majority {
			return fmt.Errorf("%s: Diverged = %+v, Ready = %t; want diverged and not ready",
				victim, s.Diverged, s.Ready)
		}
		for _, p := range l.Progress {
			if p.ID == s.MemberID && p.Diverged != nil && l.Attested >= s.Diverged.Index {
				return nil
			}
		}
		return fmt.Errorf("%s does not report %s: %+v", l.Name, victim, l.Progress)
	})

	// The diverged member serves nothing, and marks its store as damaged once a quorum has confirmed the divergence.
	at := cluster.KV(victim)
	ctx := nodetest.Context(t)
	_, read := at.Range(ctx, &pb.RangeRequest{Key: []byte("key1"), Serializable: true})
	_, write := at.Put(ctx, &pb.PutRequest{Key: []byte("key1")})
	checkEqual(t, "code of a read at "+victim, status.Code(read), codes.Unavailable)
	checkEqual(t, "code of a write at "+victim, status.Code(write), codes.Unavailable)

	nodetest.Eventually(t, "confirmation by a quorum", func() error {
		_, err := os.Stat(filepath.Join(cluster.Config(victim).DataDir, "member", "store-damaged"))
		return err
	})
	nodetest.Put(t, client, "after", "all")

	// The other members are not affected.
	for _, name := range []string{"a", "b", "c"} {
		if name != victim {
			if s := cluster.Status(name); s.Diverged != nil || !s.Ready {
				t.Errorf("%s: Diverged = %+v, Ready = %t; want nil and true", name, s.Diverged, s.Ready)
			}
		}
	}

	// At its next start, the member rebuilds the store that it has marked as damaged.
	cluster.Restart(victim)
	nodetest.Eventually(t, "the rebuilt store", func() error {
		if s := cluster.Status(victim); s.Diverged != nil || !s.Ready {
			return fmt.Errorf("%s: Diverged = %+v, Ready = %t; want nil and true", victim, s.Diverged, s.Ready)
		}
		return nil
	})

	cluster.AwaitEqual()
}
