package integration

import (
	"io"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// rollback gives the stopped member of a configuration a saved state, as a new cluster.
type rollback func(cfg *node.Config, bump newcluster.Bump)

// rollbacks are the ways to save the state of member a, and to return to it.
var rollbacks = map[string]func(*testing.T, *nodetest.Cluster) rollback{
	"backup":        saveAsBackup,
	"snapshot file": saveAsSnapshotFile,
	"recovery":      saveAsSurvivor,
}

func saveAsBackup(t *testing.T, cluster *nodetest.Cluster) rollback {
	r := nodetest.NewRepository(t)
	r.MustCreate(cluster.BackupRequest("saved"))

	return func(cfg *node.Config, bump newcluster.Bump) {
		cfg.DataDir = t.TempDir()
		req := restore.Request{Target: nodetest.RestoreTarget(*cfg), KeepRevision: bump == 0}
		nodetest.Expect(t, nil)(restore.Run(t.Context(), r.Repository, req))
	}
}

func saveAsSnapshotFile(t *testing.T, cluster *nodetest.Cluster) rollback {
	snapshot, err := dialAll(t, cluster).SnapshotWithVersion(nodetest.Context(t))
	nodetest.NoError(t, err)
	defer snapshot.Snapshot.Close()

	content, err := io.ReadAll(snapshot.Snapshot)
	nodetest.NoError(t, err)
	path := filepath.Join(t.TempDir(), "snapshot.db")
	nodetest.WriteFile(t, path, content)

	return func(cfg *node.Config, bump newcluster.Bump) {
		cfg.DataDir = t.TempDir()
		req := restore.Import{Path: path, Target: nodetest.RestoreTarget(*cfg), Bump: bump}
		nodetest.Expect(t, nil)(restore.ImportFile(t.Context(), req))
	}
}

// saveAsSurvivor copies the data directory. The copy is like a survivor that has missed the later writes.
func saveAsSurvivor(t *testing.T, cluster *nodetest.Cluster) rollback {
	var saved string
	cluster.RestartWith("a", func(cfg *node.Config) { saved = nodetest.CopyDir(t, cfg.DataDir) })
	cluster.AwaitReady("a")

	return func(cfg *node.Config, bump newcluster.Bump) {
		cfg.DataDir = nodetest.CopyDir(t, saved)
		survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: bump}
		nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	}
}

// TestLocksAfterARollback: a client has released lock x and acquired lock y after the restore point. If its session
// survived, x would stay locked forever, and y could have two holders.
func TestLocksAfterARollback(t *testing.T) {
	t.Parallel()
	const ttlSeconds = 10 // outlasts the outage

	for name, save := range rollbacks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := nodetest.StartCluster(t, nil, "a")
			ctx := nodetest.Context(t)
			holder, err := concurrency.NewSession(dialAll(t, cluster), concurrency.WithTTL(ttlSeconds))
			nodetest.NoError(t, err)
			defer holder.Orphan()

			x := concurrency.NewMutex(holder, "x")
			nodetest.NoError(t, x.Lock(ctx))
			rollBack := save(t, cluster)
			nodetest.NoError(t, x.Unlock(ctx))
			nodetest.NoError(t, concurrency.NewMutex(holder, "y").Lock(ctx))

			stopped := time.Now()
			cluster.RestartWith("a", func(cfg *node.Config) { rollBack(cfg, newcluster.BumpByClock) })
			cluster.AwaitReady("a")

			ctx = nodetest.Context(t)
			select {
			case <-holder.Done():
			case <-ctx.Done():
				t.Fatal("the session continues, so its client believes that it still holds y")
			}

			other, _ := newLock(t, dialAll(t, cluster))
			nodetest.NoError(t, concurrency.NewMutex(other, "y").TryLock(ctx))
			nodetest.NoError(t, concurrency.NewMutex(other, "x").Lock(ctx))
			if waited := time.Since(stopped); waited < ttlSeconds*time.Second {
				t.Errorf("x was free after %v, when a holder could still have been using it", waited)
			}
		})
	}
}

// TestLeaseIDsAfterARollback: a lease keeps its ID if the revision is kept. Otherwise each rollback gives it another
// ID, even if the state and the new revision are the same.
func TestLeaseIDsAfterARollback(t *testing.T) {
	t.Parallel()
	for name, save := range rollbacks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := nodetest.StartCluster(t, nil, "a")
			cluster.PutLeased("a", "k", 7)
			rollBack := save(t, cluster)

			leaseAfter := func(bump newcluster.Bump) int64 {
				cluster.RestartWith("a", func(cfg *node.Config) { rollBack(cfg, bump) })
				cluster.AwaitReady("a")
				return cluster.LeaseOf("a", "k")
			}

			if kept := leaseAfter(0); kept != 7 {
				t.Errorf("the revision was kept, but lease 7 is now %d", kept)
			}

			first := leaseAfter(1000)
			second := leaseAfter(1000)
			if first == 7 || second == 7 || first == second {
				t.Errorf("lease 7 has become %d, and in a second rollback %d", first, second)
			}
		})
	}
}
