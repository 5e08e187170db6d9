package node

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/store/kv"
)

// saveSnapshot saves a member's snapshot and opens the file.
func saveSnapshot(t *testing.T, c pb.MaintenanceClient) *etcdfile.File {
	t.Helper()
	var file []byte
	var messages []*pb.SnapshotResponse
	stream, err := c.Snapshot(testContext(t), &pb.SnapshotRequest{})
	for err == nil {
		var r *pb.SnapshotResponse
		if r, err = stream.Recv(); err == nil {
			file, messages = append(file, r.Blob...), append(messages, r)
		}
	}
	path := filepath.Join(t.TempDir(), "snapshot")
	if err != io.EOF || os.WriteFile(path, file, 0o600) != nil {
		t.Fatalf("save a snapshot: %v", err)
	}
	f, err := etcdfile.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	const sumBytes = 32
	remaining := len(file) - sumBytes
	for i, r := range messages {
		if remaining = max(remaining-len(r.Blob), 0); r.RemainingBytes != uint64(remaining) || r.Header.Revision != int64(f.Contents.Revision) {
			t.Errorf("message %d: revision %d, %d bytes remain; want %d, %d", i, r.Header.Revision, r.RemainingBytes, f.Contents.Revision, remaining)
		}
	}
	return f
}

// TestImport: a follower's snapshot has every acknowledged write. It becomes a cluster that grows and restarts like any other.
func TestImport(t *testing.T) {
	old := newTestCluster(t)
	old.bootstrap(nil, "a", "b")
	large := strings.Repeat("x", 1<<20)
	put(t, pb.NewKVClient(old.dial("a")), "large", large)
	file := saveSnapshot(t, pb.NewMaintenanceClient(old.dial("b")))

	b := newTestCluster(t)
	cfg := b.config("a")
	if err := importContents(cfg, file.Contents); err != nil {
		t.Fatal(err)
	}
	b.start(cfg)
	put(t, pb.NewKVClient(b.dial("a")), "new", "1")
	b.start(b.config("b"))
	b.join(pb.NewClusterClient(b.dial("a")), "b")
	b.stop("a")
	b.start(b.configs["a"])
	b.awaitCount("b", 2)
	b.awaitEqual()
	if get(t, pb.NewKVClient(b.dial("b")), "large") != large {
		t.Error("the new member lacks the imported value")
	}
	if b.status("a").ClusterID == old.status("a").ClusterID {
		t.Error("the new cluster has the ID of the old one")
	}
}

// TestFailedImport: no member starts on a failed import, which can be repeated. An import replaces no member.
func TestFailedImport(t *testing.T) {
	_, c := single(t, nil)
	put(t, c.kv, "k", "v")
	contents := saveSnapshot(t, c.maintenance).Contents
	failing, failure := contents, errors.New("read error")
	failing.Versions = func(yield func(kv.KeyValue, error) bool) { yield(kv.KeyValue{}, failure) }

	b := newTestCluster(t)
	cfg := b.config("a")
	if err := importContents(cfg, failing); !errors.Is(err, failure) {
		t.Fatalf("import with an error: %v", err)
	}
	// A crash leaves more than an error.
	if err := os.MkdirAll(filepath.Join(cfg.DataDir, "store", "gen-0000000000000002"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), "run the import, restore or migration again") {
		t.Fatalf("start after a failed import: %v", err)
	}
	if err := importContents(cfg, contents); err != nil {
		t.Fatal(err)
	}
	before := tree(t, cfg.DataDir)
	if err := importContents(cfg, contents); err == nil || tree(t, cfg.DataDir) != before {
		t.Errorf("import into a member's directory: %v", err)
	}
	b.start(cfg)
	b.awaitCount("a", 1)
}

func importContents(cfg Config, c kv.Contents) error {
	_, err := newcluster.Import(newcluster.Target{DataDir: cfg.DataDir, Name: cfg.Name, PeerAddress: cfg.ListenPeer}, func(in *newcluster.Importer) error {
		if err := in.Load(c); err != nil {
			return err
		}
		return in.Finish(kv.Completion{Auth: c.Auth, Leases: c.Leases})
	})
	return err
}
