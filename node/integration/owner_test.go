package integration

import (
	"errors"
	"sync"
	"testing"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
)

// Of two recoveries of one lost cluster, only one proceeds. A single recovery needs nothing but the wait.
func TestConcurrentRecoveries(t *testing.T) {
	t.Parallel()
	for _, recoveries := range []int{1, 2} {
		r := nodetest.NewRepository(t)
		lost := nodetest.StartCluster(t, nil, "a")
		r.MustCreate(lost.BackupRequest("last"))
		lost.Stop("a")

		errs := make([]error, recoveries)
		var running sync.WaitGroup
		for i := range errs {
			target := newcluster.Target{
				DataDir:     t.TempDir(),
				Name:        "a",
				PeerAddress: "localhost:1",
				Cluster:     raft.ClusterID(i + 1),
			}
			request := restore.Request{Target: target, QuietPeriod: 2 * time.Second}
			running.Go(func() { _, errs[i] = restore.Run(t.Context(), r.Repository, request) })
		}
		running.Wait()

		succeeded := 0
		for _, err := range errs {
			if err == nil {
				succeeded++
			} else if !errors.Is(err, catalog.ErrInUse) {
				t.Errorf("Run = %v, want nil or ErrInUse", err)
			}
		}
		if succeeded != 1 {
			t.Errorf("%d of %d recoveries have succeeded, want 1", succeeded, recoveries)
		}
	}
}
