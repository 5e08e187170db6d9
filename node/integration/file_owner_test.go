//go:build root

package integration

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/nodetest"
)

// If root changed the data directory of another user, that user's member could not open the new files. The command must
// fail, and tell root to run it as the owner of the identity file.
func TestRootDoesNotChangeDataOfAnotherUser(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Stop("a")
	cfg := cluster.Config("a")
	survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}
	identity := filepath.Join(cfg.DataDir, "member", "identity")
	before := nodetest.DescribeDir(t, cfg.DataDir)

	nodetest.NoError(t, os.Chown(identity, 65532, 65532))
	_, err := newcluster.FromSurvivor(survivor)
	checkErrorContains(t, "FromSurvivor", err, "sudo -u '#65532'")
	checkEqual(t, "data directory after the rejection", nodetest.DescribeDir(t, cfg.DataDir), before)

	// If the member itself runs as root and only its store belongs to an earlier user, root may proceed.
	nodetest.NoError(t, os.Chown(identity, 0, 0))
	nodetest.NoError(t, os.Chown(filepath.Join(cfg.DataDir, "member", "store"), 65532, 65532))
	_, err = newcluster.FromSurvivor(survivor)
	nodetest.NoError(t, err)
}

// Root must not import into another user's directory either. This covers restores, snapshot imports and migrations,
// which all use Import.
func TestRootImportsNothingForAnotherUser(t *testing.T) {
	t.Parallel()
	target := newcluster.Target{DataDir: t.TempDir(), Name: "a", PeerAddress: "localhost:2380"}
	nodetest.NoError(t, os.Chown(target.DataDir, 65532, 65532))
	before := nodetest.DescribeDir(t, target.DataDir)

	errBegun := errors.New("the import has begun")
	fill := func(*newcluster.Importer) error { return errBegun }

	_, err := newcluster.Import(target, fill)
	checkErrorContains(t, "Import", err, "sudo -u '#65532'")
	checkEqual(t, "data directory after the rejection", nodetest.DescribeDir(t, target.DataDir), before)

	// The operator's imports, which leave the cluster closed to clients, are exempt from the check.
	target.Closed = true
	if _, err := newcluster.Import(target, fill); !errors.Is(err, errBegun) {
		t.Errorf("Import for the operator: error = %v, want %v", err, errBegun)
	}
}

// The Pod's runAsUser and fsGroup have changed. The kubelet has given the new group access to the files, which keep
// their owner. The member must start, and new-cluster must work. This test changes the user of the whole process, so it
// must not run in parallel.
func TestDataOfAnEarlierUser(t *testing.T) {
	const (
		earlierUser = 1000
		user        = 1001
		group       = 2000
	)
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("a")
	cfg := cluster.Config("a")

	// Set the owner and the modes as the kubelet leaves them. A volume also has root's lost+found, which the member
	// cannot read.
	err := filepath.WalkDir(filepath.Dir(cluster.Dir()), func(path string, entry fs.DirEntry, err error) error {
		nodetest.NoError(t, err)
		mode := fs.FileMode(0o660)
		if entry.IsDir() {
			mode = fs.ModeSetgid | 0o770
		}
		nodetest.NoError(t, os.Chown(path, earlierUser, group))
		return os.Chmod(path, mode)
	})
	nodetest.NoError(t, err)
	nodetest.NoError(t, os.Mkdir(filepath.Join(cfg.DataDir, "lost+found"), 0o700))

	t.Cleanup(func() {
		nodetest.NoError(t, syscall.Seteuid(0))
		nodetest.NoError(t, syscall.Setegid(0))
	})
	nodetest.NoError(t, syscall.Setegid(group))
	nodetest.NoError(t, syscall.Seteuid(user))

	cluster.Restart("a")
	nodetest.Put(t, cluster.KV("a"), "later", "v")
	cluster.Stop("a")

	_, err = newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer})
	nodetest.NoError(t, err)
	cluster.Restart("a")
	cluster.AwaitKeyCount("a", 2)
}
