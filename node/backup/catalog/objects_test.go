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

// countingStore counts the objects that are requested, all of which are empty.
type countingStore struct {
	objectstore.Store
	requests *atomic.Int64
}

func (s countingStore) Get(context.Context, string) (io.ReadCloser, error) {
	s.requests.Add(1)
	return io.NopCloser(strings.NewReader("")), nil
}

// TestReadAheadIsBounded: a replay holds many small segments in memory, but only a few large ones.
func TestReadAheadIsBounded(t *testing.T) {
	store := newFixture(t).Store
	for size, want := range map[uint32]int{1 << 10: parallelReads, 4 << 20: 3, 16 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			r := Repository{Store: countingStore{store, &requests}}
			segments := make([]format.Segment, parallelReads+2)
			for i := range segments {
				segments[i] = format.Segment{Path: "segment", Bytes: size}
			}

			replayed := 0
			for range r.FetchAll(t.Context(), segments) {
				synctest.Wait()
				if held := int(requests.Load()) - replayed; held != min(want, len(segments)-replayed) {
					t.Errorf("after %d segments of %d bytes, %d are in memory, want %d", replayed, size, held, want)
				}
				replayed++
			}
		})
	}
}

// stalledStore counts the objects that are requested, and never returns one.
type stalledStore countingStore

func (s stalledStore) Get(ctx context.Context, _ string) (io.ReadCloser, error) {
	s.requests.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestCheckHoldsFewLargeSegments: a check needs no more memory than a replay.
func TestCheckHoldsFewLargeSegments(t *testing.T) {
	store := newFixture(t).Store
	for size, want := range map[uint32]int64{1 << 10: parallelReads, 4 << 20: 3, 16 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			r := Repository{Store: stalledStore{store, &requests}}
			segment := r.segmentObject(format.Segment{Path: "segment", Bytes: size})

			// The reads end with the test.
			go func() { _, _ = r.readAll(t.Context(), slices.Repeat([]checkedObject{segment}, parallelReads+2), 0) }()

			synctest.Wait()
			if got := requests.Load(); got != want {
				t.Errorf("%d segments of %d bytes are read at the same time, want %d", got, size, want)
			}
		})
	}
}
