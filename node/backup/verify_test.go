package backup_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// watchedStore calls beforeGet each time that an object is opened.
type watchedStore struct {
	objectstore.Store
	beforeGet func(object string)
}

func (s watchedStore) Get(ctx context.Context, object string) (io.ReadCloser, error) {
	s.beforeGet(object)
	return s.Store.Get(ctx, object)
}

// If the chosen backup is pruned, Verify tests its successor. If only its snapshot disappears, Verify fails. Verify
// opens the snapshot three times: to probe it, to compare its checksum, and to restore it.
func TestVerifyDuringPruning(t *testing.T) {
	t.Parallel()
	for moment := range int32(3) {
		for _, pruned := range []bool{true, false} {
			t.Run(fmt.Sprintf("read %d, pruned %v", moment, pruned), func(t *testing.T) {
				r := nodetest.NewRepository(t)
				source := backup.StoreSource{Store: newStore(t), Cluster: "00000000000000c1", SortBytes: 1 << 20}
				old := r.MustCreate(backup.Request{Name: "a", Schedule: "daily", Source: source})

				var reads atomic.Int32
				reader := r.Repository
				reader.Store = watchedStore{Store: r.Store, beforeGet: func(object string) {
					if object != old.DataPath() || reads.Add(1) != moment+1 {
						return
					}
					if !pruned {
						nodetest.NoError(t, r.Store.Delete(t.Context(), object))
						return
					}
					next := r.MustCreate(backup.Request{Name: "b", Schedule: "daily", Source: source})
					_, err := prune.Apply(t.Context(), r.Repository, next, prune.Keep{Count: 1})
					nodetest.NoError(t, err)
				}}

				v, err := restore.Verify(t.Context(), reader, catalog.Point{}, t.TempDir())
				if pruned && (err != nil || v.Backup.Name != "b") {
					t.Errorf("Verify = backup %q, %v; want backup b and no error", v.Backup.Name, err)
				}
				if !pruned && !errors.Is(err, catalog.ErrMissing) {
					t.Errorf("Verify: error = %v, want ErrMissing", err)
				}
			})
		}
	}
}
