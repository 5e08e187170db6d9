package check

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// stalledStore counts Get requests, and blocks each request until its context is done.
type stalledStore struct {
	objectstore.Store
	requests *atomic.Int64
}

func (s stalledStore) Get(ctx context.Context, _ string) (io.ReadCloser, error) {
	s.requests.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

// A check has the same memory limit as a replay. The table maps the delta size to the expected number of concurrent
// downloads.
func TestCheckHoldsFewLargeDeltas(t *testing.T) {
	store, err := objectstore.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	for size, want := range map[uint32]int64{1 << 10: catalog.ParallelReads, 4 << 20: 3, 16 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			r := catalog.Repository{Store: stalledStore{store, &requests}}
			delta := deltaObject(r, format.Delta{Path: "delta", Bytes: size})
			deltas := slices.Repeat([]checkedObject{delta}, catalog.ParallelReads+2)

			// The downloads are canceled when the test ends.
			go func() { _, _ = readAll(t.Context(), r, deltas, 0) }()

			synctest.Wait()
			if got := requests.Load(); got != want {
				t.Errorf("%d deltas of %d bytes are read at the same time, want %d", got, size, want)
			}
		})
	}
}
