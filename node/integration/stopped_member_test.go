package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

// newcluster.OpenStopped reads the state in the data directory of a stopped member, for example for a backup without a
// quorum. It must not change the directory.

// readStopped opens and closes a stopped member's directory, and returns the result and a description of its state. It
// checks that no file has changed, and that no scratch file remains.
func readStopped(t *testing.T, dataDir string) (*newcluster.Stopped, string) {
	t.Helper()
	before := nodetest.DescribeDir(t, dataDir)
	scratch := t.TempDir()

	stopped, err := newcluster.OpenStopped(dataDir, scratch)
	nodetest.NoError(t, err)
	state := nodetest.DescribeStore(t, stopped.Store)
	nodetest.NoError(t, stopped.Close())

	if after := nodetest.DescribeDir(t, dataDir); after != before {
		t.Errorf("data directory:\n%swant it unchanged:\n%s", after, before)
	}
	checkDirEmpty(t, scratch)
	return stopped, state
}

func checkDirEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("entries of %s = %v (error %v), want none", dir, left, err)
	}
}

// Part of the state is in the store's tables, and the rest is only in the log.
func TestOpenStoppedReplaysLogAfterCrash(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "flushed", "v")
	cluster.Stop("a")
	cluster.Restart("a")
	cluster.AwaitReady("a")

	earliest := time.Now().Add(-time.Second) // the clock of a file system may lag
	cluster.PutLeased("a", "only in the log", 7)
	want := cluster.LeaderState()
	identity := cluster.Member("a").Identity
	cluster.Crash("a")

	dataDir := cluster.Config("a").DataDir
	stopped, state := readStopped(t, dataDir)
	checkEqual(t, "state", state, want)
	checkEqual(t, "Identity", stopped.Identity, identity)
	checkEqual(t, "Uncommitted", stopped.Uncommitted, 0)
	if stopped.LastWrite.Before(earliest) || stopped.LastWrite.After(time.Now()) {
		t.Errorf("LastWrite = %v, want a time between %v and now", stopped.LastWrite, earliest)
	}

	// A copy without the lock file is readable too. In a single-member cluster, every log entry counts as committed.
	copied := nodetest.CopyDir(t, dataDir)
	nodetest.NoError(t, os.Remove(filepath.Join(copied, "member", "lock")))
	appendUncommitted(t, copied, "tail")
	stopped, state = readStopped(t, copied)
	checkContains(t, "state of the copy", state, "tail=")
	checkEqual(t, "Uncommitted of the copy", stopped.Uncommitted, 0)

	cluster.Restart("a")
	cluster.AwaitKeyCount("a", 2)
}

// In a cluster with several members, the entries after the last known commit are counted, but still applied.
func TestOpenStoppedCountsUncommittedEntries(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.AwaitEqual()
	cluster.StopLeaderLast()
	dataDir := cluster.Config("a").DataDir
	appendUncommitted(t, dataDir, "first", "second")

	stopped, state := readStopped(t, dataDir)
	checkEqual(t, "Uncommitted", stopped.Uncommitted, 2)
	checkContains(t, "state", state, "k=v", "second=")
}

// The store has switched to a snapshot, which supersedes the entries that are still in the log.
func TestOpenStoppedIgnoresEntriesReplacedBySnapshot(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	want := cluster.LeaderState()
	cluster.Stop("a")
	dataDir := cluster.Config("a").DataDir
	first := appendUncommitted(t, dataDir, "replaced", "also replaced")

	// Simulate the snapshot: move the store to the index of the first appended entry, but in a later term.
	store, err := kv.Open(filepath.Join(dataDir, "member", "store"), kv.Options{CacheSlots: 16})
	nodetest.NoError(t, err)
	at := store.Applied()
	at.Index = uint64(first.Index)
	at.Term = uint64(first.Term) + 1
	nodetest.NoError(t, errors.Join(store.Detach(at, 0), store.Close()))

	_, state := readStopped(t, dataDir)
	checkEqual(t, "state", state, want)
}

// Each unusable directory is rejected with an error that tells the user what to do.
func TestOpenStoppedRejectsUnusableDirectories(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Start(cluster.NewConfig("unjoined"))
	cluster.Stop("unjoined", "a")

	// changed returns a modified copy of a's data directory, and withMarker a copy with the given marker file.
	changed := func(change func(dir string)) string {
		dir := nodetest.CopyDir(t, cluster.Config("a").DataDir)
		change(dir)
		return dir
	}
	withMarker := func(file string) string {
		return changed(func(dir string) { nodetest.WriteFile(t, filepath.Join(dir, "member", file), []byte("junk")) })
	}
	withoutBoth := changed(func(dir string) {
		nodetest.NoError(t, os.RemoveAll(filepath.Join(dir, "member", "log")))
		nodetest.NoError(t, os.RemoveAll(filepath.Join(dir, "member", "store")))
	})

	// A new cluster starts a new log, so that the missing store cannot be rebuilt from the log.
	withoutStore := changed(func(dir string) {
		nodetest.Expect(t, nil)(newcluster.FromSurvivor(newcluster.Survivor{DataDir: dir, PeerAddress: "h:1"}))
		nodetest.NoError(t, os.RemoveAll(filepath.Join(dir, "member", "store")))
	})

	tests := map[string]struct {
		dataDir string
		err     error // nil accepts any error
		remedy  string
	}{
		"running":       {cluster.Config("a").DataDir, vfs.ErrLocked, "stop the member"},
		"empty":         {t.TempDir(), datadir.ErrForeign, "of a stopped member"},
		"unjoined":      {cluster.Config("unjoined").DataDir, datadir.ErrForeign, "of another member"},
		"marked store":  {withMarker("store-damaged"), kv.ErrCorrupt, "--salvage"},
		"missing store": {withoutStore, kv.ErrCorrupt, "of another member"},
		"missing both":  {withoutBoth, wal.ErrMissing, "of another member"},
		"unfinished":    {withMarker("new-cluster-unfinished"), nil, "run it again"},
	}
	cluster.Restart("a")

	for name, test := range tests {
		scratch := t.TempDir()
		_, err := newcluster.OpenStopped(test.dataDir, scratch)
		matches := test.err == nil || errors.Is(err, test.err)
		if err == nil || !matches || !strings.Contains(err.Error(), test.remedy) {
			t.Errorf("%s: error = %v, want %v with %q", name, err, test.err, test.remedy)
		}
		checkDirEmpty(t, scratch)
	}
}
