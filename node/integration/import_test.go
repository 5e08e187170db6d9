package integration

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

// An import creates the data directory of a new single-member cluster from the contents of a snapshot.
// nodetest.Expect(t, want) returns a function that takes a call's two results, and fails the test unless the error
// matches want.

// saveSnapshot saves a member's snapshot to a file and opens it. It also checks the metadata of each stream message.
func saveSnapshot(t *testing.T, c pb.MaintenanceClient) *etcdfile.File {
	t.Helper()
	var file []byte
	var messages []*pb.SnapshotResponse
	stream, err := c.Snapshot(nodetest.Context(t), &pb.SnapshotRequest{})
	nodetest.NoError(t, err)

	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		nodetest.NoError(t, err)
		file = append(file, r.Blob...)
		messages = append(messages, r)
	}

	path := filepath.Join(t.TempDir(), "snapshot")
	nodetest.WriteFile(t, path, file)
	f, err := etcdfile.Open(t.Context(), path, t.TempDir())
	nodetest.NoError(t, err)
	t.Cleanup(func() { f.Close() })

	// As in etcd, the file ends with a SHA-256 checksum, which RemainingBytes does not count.
	const sumBytes = 32
	remaining := len(file) - sumBytes

	for i, r := range messages {
		remaining = max(remaining-len(r.Blob), 0)
		if r.RemainingBytes != uint64(remaining) || r.Header.Revision != int64(f.Contents.Revision) {
			t.Errorf("message %d: revision %d, %d bytes remain; want %d, %d",
				i, r.Header.Revision, r.RemainingBytes, f.Contents.Revision, remaining)
		}
	}

	return f
}

// A follower's snapshot contains every acknowledged write. Importing it creates a cluster that can grow and restart
// like any other.
func TestImportedSnapshotBecomesWorkingCluster(t *testing.T) {
	t.Parallel()
	old := nodetest.StartCluster(t, nil, "a", "b")
	large := strings.Repeat("x", 1<<20)
	nodetest.Put(t, old.KV("a"), "large", large)
	file := saveSnapshot(t, pb.NewMaintenanceClient(old.Dial("b")))

	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	nodetest.NoError(t, importContents(cfg, file.Contents))

	cluster.Start(cfg)
	nodetest.Put(t, cluster.KV("a"), "new", "1")
	cluster.Start(cluster.NewConfig("b"))
	cluster.Join(pb.NewClusterClient(cluster.Dial("a")), "b")

	cluster.Restart("a")
	cluster.AwaitKeyCount("b", 2)
	cluster.AwaitEqual()
	if nodetest.Get(t, cluster.KV("b"), "large") != large {
		t.Error("the new member lacks the imported value")
	}
	if cluster.Status("a").ClusterID == old.Status("a").ClusterID {
		t.Error("the new cluster has the old cluster's ID, want a new ID")
	}
}

// No member starts on the directory of a failed import, and the import can be repeated. An import never replaces an
// existing member.
func TestFailedImportCanBeRepeated(t *testing.T) {
	t.Parallel()
	old := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, old.KV("a"), "k", "v")
	contents := saveSnapshot(t, pb.NewMaintenanceClient(old.Dial("a"))).Contents
	failing := contents
	failure := errors.New("read error")
	failing.Versions = func(yield func(kv.KeyValue, error) bool) { yield(kv.KeyValue{}, failure) }

	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	if err := importContents(cfg, failing); !errors.Is(err, failure) {
		t.Fatalf("import from a failing source: error = %v, want %v", err, failure)
	}

	// Simulate a crash, which leaves more files behind than a clean failure.
	nodetest.NoError(t, os.MkdirAll(filepath.Join(cfg.DataDir, "member", "store", "gen-0000000000000002"), 0o700))
	_, err := node.Start(cfg)
	if err == nil || !strings.Contains(err.Error(), "run the import, restore or migration again") {
		t.Fatalf("start after a failed import: error = %v, want the advice to run the import again", err)
	}

	nodetest.NoError(t, importContents(cfg, contents))
	before := nodetest.DescribeDir(t, cfg.DataDir)
	if err := importContents(cfg, contents); err == nil {
		t.Error("import into a member's directory succeeded, want an error")
	}
	checkEqual(t, "data directory after the rejected import", nodetest.DescribeDir(t, cfg.DataDir), before)

	cluster.Start(cfg)
	cluster.AwaitKeyCount("a", 1)
}

// importContents imports c into the data directory of cfg.
func importContents(cfg node.Config, c kv.Contents) error {
	_, err := newcluster.Import(nodetest.RestoreTarget(cfg), func(in *newcluster.Importer) error {
		if err := in.Load(c); err != nil {
			return err
		}
		return in.Finish(kv.Completion{Auth: c.Auth, Leases: c.Leases})
	})
	return err
}

// Under an operator, a member discards an interrupted import and waits to join a cluster.
func TestManagedMemberDiscardsInterruptedImport(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	crashed := ""

	// Copy the directory just before the import completes, which is what a crash at that moment would leave.
	nodetest.Expect(t, nil)(newcluster.Import(nodetest.RestoreTarget(cfg), func(in *newcluster.Importer) error {
		err := in.Load(kv.Contents{Revision: 5, Versions: func(func(kv.KeyValue, error) bool) {}})
		err = errors.Join(err, in.Finish(kv.Completion{Auth: in.Store.Auth()}))
		crashed = nodetest.CopyDir(t, cfg.DataDir)
		return err
	}))

	// Without an operator, no member starts on it. Under an operator, the member starts empty.
	cfg.DataDir = crashed
	nodetest.Expect(t, datadir.ErrForeign)(node.Start(cfg))
	cfg.Managed = true
	m := cluster.Start(cfg)
	checkEqual(t, "cluster ID", m.Identity.Cluster, 0)
	checkEqual(t, "revision", m.Disk.Store.Revision(), 1)
	checkEqual(t, "term", m.Runner.Status().Term, 0)
}

// When the user changes the restore in the RaftCluster spec, UndoUnused lets a new restore replace the finished one,
// but only until the restored member has run.
func TestUndoUnusedImport(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	target := newcluster.Target{DataDir: cfg.DataDir, Name: cfg.Name, PeerAddress: cfg.ListenPeer, Cluster: 7}

	restore := func(revision kv.Revision) (datadir.Identity, error) {
		nodetest.NoError(t, newcluster.UndoUnused(target))
		return newcluster.Import(target, func(in *newcluster.Importer) error {
			err := in.Load(kv.Contents{Revision: revision, Versions: func(func(kv.KeyValue, error) bool) {}})
			return errors.Join(err, in.Finish(kv.Completion{Auth: in.Store.Auth()}))
		})
	}

	nodetest.Expect(t, nil)(restore(5))
	nodetest.Expect(t, nil)(restore(3))
	m := cluster.Start(cfg)
	cluster.AwaitReady("a")
	if m.Disk.Store.Revision() != 3 {
		t.Errorf("revision = %d, want 3 from the second restore", m.Disk.Store.Revision())
	}

	cluster.Stop("a")
	nodetest.Expect(t, datadir.ErrImported)(restore(9))
}
