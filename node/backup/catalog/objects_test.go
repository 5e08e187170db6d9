package catalog

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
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

// FetchAll reads ahead by up to parallelReads deltas, but by no more than readAheadBytes (12 MiB). The table maps the
// delta size to the expected number of deltas in memory. A delta that exceeds the limit is read on its own.
func TestReadAheadIsBounded(t *testing.T) {
	store := newFixture(t).Store
	for size, want := range map[uint32]int{1 << 10: parallelReads, 4 << 20: 3, 16 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			r := Repository{Store: countingStore{store, &requests}}
			deltas := make([]format.Delta, parallelReads+2)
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

// stalledStore counts Get requests, and blocks each request until its context is done.
type stalledStore countingStore

func (s stalledStore) Get(ctx context.Context, _ string) (io.ReadCloser, error) {
	s.requests.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

// Check has the same memory limit as a replay. The table maps the delta size to the expected number of concurrent
// downloads.
func TestCheckHoldsFewLargeDeltas(t *testing.T) {
	store := newFixture(t).Store
	for size, want := range map[uint32]int64{1 << 10: parallelReads, 4 << 20: 3, 16 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			r := Repository{Store: stalledStore{store, &requests}}
			delta := r.deltaObject(format.Delta{Path: "delta", Bytes: size})

			// The downloads are canceled when the test ends.
			go func() { _, _ = r.readAll(t.Context(), slices.Repeat([]checkedObject{delta}, parallelReads+2), 0) }()

			synctest.Wait()
			if got := requests.Load(); got != want {
				t.Errorf("%d deltas of %d bytes are read at the same time, want %d", got, size, want)
			}
		})
	}
}
