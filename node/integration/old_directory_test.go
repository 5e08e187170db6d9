package integration

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-logr/logr"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/config"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
)

// Neither a member nor a tool may change a data directory in format version 1, or treat it as damaged, which would make
// the operator replace it. Each error explains how to convert the data.
func TestOldDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	const anyPort = "127.0.0.1:0"
	cfg := node.Config{
		Name:          "a",
		DataDir:       t.TempDir(),
		ListenClient:  anyPort,
		ListenPeer:    anyPort,
		ListenMetrics: anyPort,
		ListenAdmin:   anyPort,
		SegmentBytes:  1 << 20,
		Log:           logr.Discard(),
	}
	startAndStop := func(cfg node.Config) error {
		m, err := node.Start(cfg)
		if err != nil {
			return err
		}
		return m.Stop(t.Context())
	}

	// Create a directory, and relabel it as format version 1.
	first := cfg
	first.InitialCluster = config.Alone(first.Name)
	if err := startAndStop(first); err != nil {
		t.Fatal(err)
	}
	managed := cfg
	managed.Managed = true
	abandoned := managed
	abandoned.AbandonedClusters = []raft.ClusterID{clusterOfDir(t, cfg.DataDir)}
	setDirVersion(t, cfg.DataDir, 1)
	before := fileChecksums(t, cfg.DataDir)

	for name, use := range map[string]func() error{
		"start":                         func() error { return startAndStop(cfg) },
		"start as a cluster of one":     func() error { return startAndStop(first) },
		"start under the operator":      func() error { return startAndStop(managed) },
		"start in an abandoned cluster": func() error { return startAndStop(abandoned) },
		"new cluster": func() error {
			_, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: "127.0.0.1:2380"})
			return err
		},
		"import": func() error {
			_, err := datadir.BeginImport(vfs.OS(), cfg.DataDir, cfg.Name, 7)
			return err
		},
	} {
		err := use()
		if !errors.Is(err, datadir.ErrVersion) || storage.IsUnusable(err) {
			t.Fatalf("%s: got %v, want ErrVersion, which does not make the storage unusable", name, err)
		}

		for _, want := range []string{cfg.DataDir, "etcdctl snapshot save", "raftsman snapshot import"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: the error does not contain %q: %v", name, want, err)
			}
		}

		if strings.Contains(err.Error(), "remove") {
			t.Errorf("%s: error = %v, want no advice to remove the directory", name, err)
		}
		if !maps.Equal(before, fileChecksums(t, cfg.DataDir)) {
			t.Fatalf("%s has changed the directory", name)
		}
	}
}

func clusterOfDir(t *testing.T, path string) raft.ClusterID {
	t.Helper()
	d, err := datadir.OpenStopped(vfs.OS(), path)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return d.Identity().Cluster
}

// setDirVersion rewrites the identity of a data directory with another version and a correct checksum.
func setDirVersion(t *testing.T, path string, version byte) {
	t.Helper()
	file := filepath.Join(path, "member", "identity")
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	// The identity file has its version in byte 7, and ends with a CRC-32C.
	b = b[:len(b)-4]
	b[7] = version
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// fileChecksums returns all files and directories below dir, each file with the checksum of its content.
func fileChecksums(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	all := map[string][sha256.Size]byte{}

	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && !entry.IsDir() {
			content, err = os.ReadFile(path)
		}
		all[path] = sha256.Sum256(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	return all
}
