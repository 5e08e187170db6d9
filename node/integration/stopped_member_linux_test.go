package integration

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"raftsman.dev/hack/filemodes"
	"raftsman.dev/node/nodetest"
)

func chmodTree(t *testing.T, dir string, mode fs.FileMode) {
	t.Helper()
	nodetest.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Chmod(path, mode)
	}))
}

// A backup of a stopped member must work on a read-only volume. filemodes.Obey makes the file modes apply even if the
// test runs as root, and readStopped reads the directory with newcluster.OpenStopped.
func TestOpenStoppedReadsReadOnlyDirectory(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "flushed", "v")
	want := cluster.LeaderState()
	cluster.Stop("a")

	dataDir := cluster.Config("a").DataDir
	chmodTree(t, dataDir, 0o500)
	defer chmodTree(t, dataDir, 0o700)
	filemodes.Obey(t)

	_, state := readStopped(t, dataDir)
	checkEqual(t, "state of the stopped member", state, want)
}
