package catalog_test

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest/catalogtest"
)

// countingStore counts Get requests, and returns an empty object for each.
type countingStore struct {
	objectstore.Store
	requests *atomic.Int64
}

func (s countingStore) Get(context.Context, string) (io.ReadCloser, error) {
	s.requests.Add(1)
	return io.NopCloser(strings.NewReader("")), nil
}

// FetchAll reads ahead by up to ParallelReads deltas, but by no more than ReadAheadBytes (12 MiB). The table maps the
// delta size to the expected number of deltas in memory. A delta that exceeds the limit is read on its own.
func TestReadAheadIsBounded(t *testing.T) {
	store := catalogtest.New(t).Store
	for size, want := range map[uint32]int{1 << 10: ParallelReads, 4 << 20: 3, 16 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			r := Repository{Store: countingStore{store, &requests}}
			deltas := make([]format.Delta, ParallelReads+2)
			for i := range deltas {
				deltas[i] = format.Delta{Path: "delta", Bytes: size}
			}

			replayed := 0
			for range r.FetchAll(t.Context(), deltas) {
				synctest.Wait()
				if held := int(requests.Load()) - replayed; held != min(want, len(deltas)-replayed) {
					t.Errorf("after %d deltas of %d bytes, %d are in memory, want %d", replayed, size, held, want)
				}
				replayed++
			}
		})
	}
}
