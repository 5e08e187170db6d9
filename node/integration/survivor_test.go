package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// After a quorum loss, newcluster.FromSurvivor (the command `raftsman new-cluster`) turns the data directory of one
// surviving member into a new single-member cluster. Bump is the amount by which it raises the revision.

const (
	// survivorBump is the Bump of the recoveries in this file.
	survivorBump = 1000
	// chosenClusterID is an arbitrary ID for a new cluster. With randomClusterID, the recovery generates one.
	chosenClusterID raft.ClusterID = 9
	randomClusterID raft.ClusterID = 0
)

// appendUncommitted appends a put of each key to the log of a stopped member. It returns the position of the first
// entry.
func appendUncommitted(t *testing.T, dataDir string, keys ...string) raft.Position {
	t.Helper()
	salt, err := datadir.PeekLogSalt(vfs.OS(), dataDir)
	nodetest.NoError(t, err)
	log, restored, err := wal.Open(vfs.OS(), filepath.Join(dataDir, "member", "log"), wal.Options{Salt: salt})
	nodetest.NoError(t, err)
	var entries []raft.Entry

	for i, key := range keys {
		c := command.Command{
			ID:  command.ID{Origin: 1, Incarnation: 1, Seq: uint64(i + 1)},
			Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{Key: []byte(key)}}}},
		}

		e := raft.Entry{
			Index:   restored.Last().Index + raft.Index(i+1),
			Term:    restored.Hard.Term,
			Kind:    raft.EntryCommand,
			Payload: c.AppendTo(nil),
		}

		e.Seal()
		entries = append(entries, e)
	}

	nodetest.NoError(t, errors.Join(log.Append([]raft.Batch{{Seq: 1, Entries: entries}}), log.Close()))
	return entries[0].Position()
}

// The survivor keeps its whole log, including uncommitted entries. Members of the old cluster can neither join nor vote
// unless they abandon their data.
func TestSurvivorRecoversFromQuorumLoss(t *testing.T) {
	inVirtualTime(t, testSurvivorRecoversFromQuorumLoss)
}

func testSurvivorRecoversFromQuorumLoss(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	cluster.PutLeased("a", "k", 7)
	cluster.AwaitEqual()
	oldA := cluster.Member("a").Identity.Member
	oldB := cluster.Member("b").Identity.Member
	oldCluster := cluster.Member("a").Membership.Local.Cluster()

	cluster.StopLeaderLast()
	cfg := cluster.Config("a")
	appendUncommitted(t, cfg.DataDir, "tail")

	s := newcluster.Survivor{
		DataDir:     cfg.DataDir,
		PeerAddress: cfg.ListenPeer,
		Member:      oldA,
		Cluster:     chosenClusterID,
		Bump:        survivorBump,
	}
	checkRecoveryRejectsWrongIDs(t, cfg, oldA, oldCluster)

	// The recovery is idempotent.
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(s))
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(s))
	cfg.AbandonedClusters = []raft.ClusterID{oldCluster}
	cluster.Start(cfg)
	cluster.AwaitKeyCount("a", 2)
	cluster.CheckCompactedAt("a", 3+survivorBump) // the puts of k and tail create the revisions 2 and 3

	checkOldMemberIsIgnored(t, cluster)
	checkOldMemberJoinsWithoutItsData(t, cluster, oldB, oldCluster)
}

// checkRecoveryRejectsWrongIDs tries two invalid recoveries of the stopped member that has the given IDs.
func checkRecoveryRejectsWrongIDs(t *testing.T, cfg node.Config, member raft.MemberID, oldCluster raft.ClusterID) {
	s := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}
	s.Member = member + 1 // any other ID
	_, err := newcluster.FromSurvivor(s)
	checkErrorContains(t, "FromSurvivor that expects another member", err, "the right volume")

	s.Member = member
	s.Cluster = oldCluster
	_, err = newcluster.FromSurvivor(s)
	checkErrorContains(t, "FromSurvivor that reuses the old cluster ID", err, "the old cluster")
}

// checkOldMemberIsIgnored runs member b of the old cluster next to the survivor a. With the survivor's vote, b would
// have a quorum, so the two must ignore each other.
func checkOldMemberIsIgnored(t *testing.T, cluster *nodetest.Cluster) {
	term := cluster.Member("a").Runner.Status().Term
	stale := cluster.Restart("b")
	nodetest.Eventually(t, "a campaign of the old member", func() error {
		if role := cluster.Status("b").Role; !strings.Contains(strings.ToLower(string(role)), "candidate") {
			return fmt.Errorf("Role = %s, want a candidate", role)
		}
		return nil
	})

	nodetest.Put(t, cluster.KV("a"), "new", "v")
	now := cluster.Member("a").Runner.Status()
	checkEqual(t, "term of the survivor", now.Term, term)
	checkEqual(t, "number of members in the new cluster", len(now.Membership.Members), 1)
	checkEqual(t, "leader of the old member", stale.Runner.Status().Leader, 0)
	checkEqual(t, "revision of the old member", stale.Disk.Store.Revision(), 2)
	cluster.Stop("b")
}

// checkOldMemberJoinsWithoutItsData starts b, whose ID was oldID, with the setting that its cluster is abandoned. The
// member must move its data aside, and can then join the new cluster of a.
func checkOldMemberJoinsWithoutItsData(
	t *testing.T, cluster *nodetest.Cluster, oldID raft.MemberID, oldCluster raft.ClusterID,
) {
	cfg := cluster.Config("b")
	cfg.AbandonedClusters = []raft.ClusterID{oldCluster}
	emptied := cluster.Start(cfg)
	checkEqual(t, "cluster ID after abandoning the data", emptied.Identity.Cluster, 0)
	checkEqual(t, "revision after abandoning the data", emptied.Disk.Store.Revision(), 1)
	aside := filepath.Join(cfg.DataDir, "member", "aside-"+oldID.String())
	nodetest.Expect(t, nil)(os.Stat(filepath.Join(aside, "store")))

	cluster.Join(pb.NewClusterClient(cluster.Dial("a")), "b")
	cluster.AwaitSnapshots("b", 1)
	cluster.CheckWrites("joined")
	checkEqual(t, "state of b", nodetest.DescribeStore(t, cluster.Member("b").Disk.Store), cluster.LeaderState())
}

// This test simulates a crash after each step of a recovery, by combining parts of the data directory from before and
// after a complete recovery. The member must not start until the recovery has been repeated.
func TestInterruptedNewClusterCanBeRepeated(t *testing.T) {
	t.Parallel()
	old := nodetest.StartCluster(t, nil, "a")
	member := old.Member("a").Identity.Member
	old.Stop("a")
	before := old.Config("a").DataDir
	appendUncommitted(t, before, "tail")
	after := nodetest.CopyDir(t, before)

	nodetest.Expect(t, nil)(newcluster.FromSurvivor(newcluster.Survivor{
		DataDir:     after,
		PeerAddress: "localhost:1",
		Cluster:     chosenClusterID,
		Bump:        survivorBump,
	}))

	// The recovery rewrites these parts in this order, and may be interrupted before or after each of them.
	parts := []string{"member/identity", "member/store", "member/log"}
	for done := range len(parts) + 1 {
		// The repeated recovery need not use the same cluster ID as the interrupted one.
		for _, clusterID := range []raft.ClusterID{randomClusterID, chosenClusterID} {
			changed := parts[:done]
			cluster := nodetest.NewCluster(t)
			cfg := cluster.NewConfig("a")
			cfg.DataDir = interruptedRecoveryDir(t, before, after, changed)

			if _, err := node.Start(cfg); err == nil || !strings.Contains(err.Error(), "run it again") {
				t.Fatalf("Start after a change of %v: error = %v, want \"run it again\"", changed, err)
			}

			nodetest.Expect(t, nil)(newcluster.FromSurvivor(newcluster.Survivor{
				DataDir:     cfg.DataDir,
				PeerAddress: cfg.ListenPeer,
				Member:      member,
				Cluster:     clusterID,
				Bump:        survivorBump,
			}))

			const minRevision = 2 + survivorBump // the put in the log creates revision 2
			store := cluster.Start(cfg).Disk.Store
			cluster.AwaitKeyCount("a", 1)
			if store.Revision() < minRevision || store.Compacted() != store.Revision() {
				t.Errorf("after a change of %v: revision %d, compacted at %d; want both equal and at least %d",
					changed, store.Revision(), store.Compacted(), minRevision)
			}

			cluster.Stop("a")
		}
	}
}

// interruptedRecoveryDir returns a copy of the data directory before, with the marker file of an unfinished recovery.
// The changed parts are copied from the data directory after.
func interruptedRecoveryDir(t *testing.T, before, after string, changed []string) string {
	t.Helper()
	dir := nodetest.CopyDir(t, before)
	nodetest.WriteFile(t, filepath.Join(dir, "member", "new-cluster-unfinished"), nil)

	newer := nodetest.CopyDir(t, after)
	for _, part := range changed {
		nodetest.NoError(t, os.RemoveAll(filepath.Join(dir, part)))
		nodetest.NoError(t, os.Rename(filepath.Join(newer, part), filepath.Join(dir, part)))
	}
	return dir
}

// The member stopped after its store had switched to a snapshot, but before its log was reset. The log is shorter than
// the snapshot, or has entries that another leader has replaced.
func TestNewClusterAfterASnapshot(t *testing.T) { inVirtualTime(t, testNewClusterAfterASnapshot) }

func testNewClusterAfterASnapshot(t *testing.T) {
	for _, ahead := range []uint64{0, 10} {
		cluster := nodetest.StartCluster(t, nil, "a")
		client := cluster.KV("a")
		nodetest.Put(t, client, "k", "v")
		cluster.Stop("a")
		cfg := cluster.Config("a")
		ok := nodetest.Expect(t, nil)
		first := appendUncommitted(t, cfg.DataDir, "replaced", "also replaced")

		// Simulate the snapshot: move the store to a later term, either within the log or past its end.
		store, err := kv.Open(filepath.Join(cfg.DataDir, "member", "store"), kv.Options{CacheSlots: 16})
		nodetest.NoError(t, err)
		at := store.Applied()
		at.Index = uint64(first.Index) + ahead
		at.Term = uint64(first.Term) + 1
		nodetest.NoError(t, errors.Join(store.Detach(at, 0), store.Close()))

		ok(newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}))
		if now := cluster.Start(cfg).Disk.Store.Applied(); now.Index <= at.Index || now.Term <= at.Term {
			t.Errorf("applied position = %+v, want a higher index and term than %+v", now, at)
		}

		// The replaced entries were not applied.
		cluster.AwaitKeyCount("a", 1)
	}
}

// A copy of a member becomes a separate cluster with all data, new IDs and new members, while the original cluster
// keeps running.
func TestNewClusterOfACopy(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)
	nodetest.Put(t, cluster.KV("a"), "before", "v")
	cfg := cluster.CopyMembers(names...)["b"]

	survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: survivorBump}
	id, err := newcluster.FromSurvivor(survivor)
	nodetest.NoError(t, err)

	original := cluster.Member("b").Identity
	if id.Member == original.Member || id.Cluster == original.Cluster || id.Cluster == 0 {
		t.Errorf("the copy is member %v of cluster %v, want new IDs instead of %v and %v",
			id.Member, id.Cluster, original.Member, original.Cluster)
	}

	other := nodetest.NewCluster(t)
	other.Start(cfg)
	other.AwaitReady("b")
	if got := nodetest.Get(t, other.KV("b"), "before"); got != "v" {
		t.Errorf("value in the copy = %q, want v", got)
	}

	members := pb.NewClusterClient(other.Dial("b"))
	for _, name := range []string{"x", "y"} {
		other.Start(other.NewConfig(name))
		other.Join(members, name)
	}

	cluster.CheckWrites("original")
	other.CheckWrites("copy")
	if got := nodetest.Get(t, other.KV("x"), "original/a"); got != "" {
		t.Errorf("the new cluster has the original's later write %q, want no such key", got)
	}

	// The recovery cannot be repeated while the member is running.
	_, err = newcluster.FromSurvivor(survivor)
	checkErrorContains(t, "FromSurvivor on a running member", err, "in use")
}

func TestNewClusterRejectsMissingAddressAndEmptyDirectory(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"":      "--initial-advertise-peer-urls",
		":2380": "--initial-advertise-peer-urls",
		"h:1":   "holds no member",
	} {
		survivor := newcluster.Survivor{DataDir: t.TempDir(), PeerAddress: address, Bump: survivorBump}
		_, err := newcluster.FromSurvivor(survivor)
		checkErrorContains(t, fmt.Sprintf("FromSurvivor with the address %q", address), err, want)
	}
}

// In a copy of a new member, all entries are only in the log, because the store has not flushed any of them.
func TestNewClusterOfANewMember(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cfg := cluster.NewConfig("a")
	cfg.DataDir = nodetest.CopyDir(t, cluster.Config("a").DataDir)
	cfg.ListenPeer = nodetest.FreeAddress(t)

	_, err := newcluster.FromSurvivor(newcluster.Survivor{
		DataDir:     cfg.DataDir,
		PeerAddress: cfg.ListenPeer,
		Bump:        survivorBump,
	})
	nodetest.NoError(t, err)

	other := nodetest.NewCluster(t)
	other.Start(cfg)
	other.AwaitReady("a")
	if got := nodetest.Get(t, other.KV("a"), "k"); got != "v" {
		t.Errorf("value in the copy = %q, want v", got)
	}
}

// Only the log shows that the member belongs to a later release. The recovery must fail and leave the member usable.
func TestNewClusterRejectsSurvivorOfLaterRelease(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.Release(version.Highest+1), "a")
	cluster.Crash("a")

	cfg := cluster.Config("a")
	_, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer})
	if !version.IsUnsupported(err) || !strings.Contains(err.Error(), "of the log") {
		t.Fatalf("FromSurvivor: error = %v, want an unsupported version of the log", err)
	}

	cluster.Restart("a")
	cluster.AwaitReady("a")
}
