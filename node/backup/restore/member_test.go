package restore_test

import (
	"errors"
	"fmt"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// TestFallbackInALongArchive: a restore lists the older segments once it needs an older backup.
func TestFallbackInALongArchive(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRepository(t)
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Archive.Location = r.Dir }, "a")
	nodetest.Eventually(t, "the first backup", func() error {
		if len(r.Files("backups")) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	nodetest.Put(t, cluster.KV("a"), "k", "1")
	cluster.RestartWith("a", func(*node.Config) {}) // ends a segment
	nodetest.Put(t, cluster.KV("a"), "k", "2")
	newest := r.MustCreate(cluster.BackupRequest("newest"))
	nodetest.Eventually(t, "the archive", func() error {
		if status := cluster.Status("a").Archive; status == nil || status.Revision != 3 {
			return fmt.Errorf("its status is %+v", status)
		}
		return nil
	})
	cluster.Stop("a")

	nodetest.WhileDamaged(t, r.Location(newest), func(bool) {
		done, err := restore.WithoutOldSegments(t.Context(), r.Repository, nodetest.NewMemoryLoader(t))
		if err != nil || done.Revision != 3 {
			t.Errorf("%+v, %v", done, err)
		}
	})
}
