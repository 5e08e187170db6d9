//go:build integration

package integration

import (
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/nodetest"
)

// startEtcdWithOneKey starts a real etcd, and writes the key "k" twice, which leads to revision 3. It returns the path
// of etcd's database.
func startEtcdWithOneKey(t *testing.T) (path string, stop func()) {
	dataDir := t.TempDir()
	config := etcdclient.Config{Endpoints: []string{"http://" + nodetest.FreeAddress(t)}}
	stop = programs.Start(t, "etcd",
		"--data-dir="+dataDir,
		"--listen-client-urls="+config.Endpoints[0],
		"--advertise-client-urls="+config.Endpoints[0],
		"--listen-peer-urls=http://"+nodetest.FreeAddress(t),
		"--heartbeat-interval=20",
		"--election-timeout=200",
		"--log-level=error",
	)
	nodetest.Eventually(t, "etcd answers", func() error {
		_, err := config.Members(t.Context())
		return err
	})

	client, err := config.Dial(config.Endpoints...)
	nodetest.NoError(t, err)
	defer client.Close()
	ctx := nodetest.Context(t)
	nodetest.Expect(t, nil)(client.Put(ctx, "k", "old"))
	nodetest.Expect(t, nil)(client.Put(ctx, "k", "v"))
	nodetest.Expect(t, nil)(client.Compact(ctx, 3, clientv3.WithCompactPhysical())) // commits the database
	return filepath.Join(dataDir, "member", "snap", "db"), stop
}

// The database file of an etcd member is like a snapshot without the trailing checksum. It can be opened on request
// once etcd has stopped, but a damaged file is always rejected.
func TestDatabaseOfAnEtcdMember(t *testing.T) {
	t.Parallel()
	const withoutChecksum, withChecksum = true, false // the expected File.NoChecksum
	path, stop := startEtcdWithOneKey(t)
	_, err := etcdfile.OpenWithoutChecksum(t.Context(), path, t.TempDir())
	if err == nil || errors.Is(err, etcdfile.ErrInvalid) || !strings.Contains(err.Error(), "a running etcd") {
		t.Errorf("OpenWithoutChecksum while etcd runs: error = %v, want \"a running etcd\" and not ErrInvalid", err)
	}

	stop()
	_, err = etcdfile.Open(t.Context(), path, t.TempDir())
	if !errors.Is(err, etcdfile.ErrNoChecksum) || errors.Is(err, etcdfile.ErrInvalid) {
		t.Errorf("Open: error = %v, want ErrNoChecksum and not ErrInvalid", err)
	}
	checkDatabaseContents(t, path, withoutChecksum)

	// With a checksum appended, the file is an ordinary snapshot.
	database, err := os.ReadFile(path)
	nodetest.NoError(t, err)
	sum := sha256.Sum256(database)
	other := filepath.Join(t.TempDir(), "db")
	nodetest.WriteFile(t, other, slices.Concat(database, sum[:]))
	checkDatabaseContents(t, other, withChecksum)

	// Neither function accepts a damaged file.
	for name, content := range map[string][]byte{
		"wrong checksum":    slices.Concat(database, make([]byte, sha256.Size)),
		"half a checksum":   slices.Concat(database, sum[:16]),
		"cut after a page":  database[:3*os.Getpagesize()],
		"cut within a page": database[:len(database)-1],
		"no database":       make([]byte, len(database)),
		"empty":             nil,
	} {
		nodetest.WriteFile(t, other, content)
		type opener func(ctx context.Context, path, scratch string) (*etcdfile.File, error)
		for _, open := range []opener{etcdfile.Open, etcdfile.OpenWithoutChecksum} {
			_, err := open(t.Context(), other, t.TempDir())
			if !errors.Is(err, etcdfile.ErrInvalid) || errors.Is(err, etcdfile.ErrNoChecksum) {
				t.Errorf("%s: got %v, want ErrInvalid and not ErrNoChecksum", name, err)
			}
		}
	}
}

// checkDatabaseContents checks that the file at path contains what startEtcdWithOneKey wrote.
func checkDatabaseContents(t *testing.T, path string, noChecksum bool) {
	t.Helper()
	file, err := etcdfile.OpenWithoutChecksum(t.Context(), path, t.TempDir())
	nodetest.NoError(t, err)
	defer file.Close()

	var keys []string
	for v, err := range file.Contents.Versions {
		nodetest.NoError(t, err)
		keys = append(keys, string(v.Key)+"="+string(v.Value))
	}
	if !slices.Equal(keys, []string{"k=v"}) {
		t.Errorf("keys = %q, want [k=v]", keys)
	}
	checkEqual(t, "Head", file.Head, 3)
	checkEqual(t, "NoChecksum", file.NoChecksum, noChecksum)
}
