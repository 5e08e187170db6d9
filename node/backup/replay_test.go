package backup

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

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
			segments := make([]Segment, parallelReads+2)
			for i := range segments {
				segments[i] = Segment{path: "segment", bytes: size}
			}

			replayed := 0
			for range r.fetchAll(t.Context(), segments) {
				synctest.Wait()
				if held := int(requests.Load()) - replayed; held != min(want, len(segments)-replayed) {
					t.Errorf("after %d segments of %d bytes, %d are in memory, want %d", replayed, size, held, want)
				}
				replayed++
			}
		})
	}
}

// storeWithLease is a Loader whose keys are all attached to lease 7.
type storeWithLease struct{ Loader }

func (storeWithLease) AttachedLeases() ([]int64, error) { return []int64{7}, nil }

// TestReplayForgetsUnusedLeases: its memory does not grow with every lease that the archive has ever named.
func TestReplayForgetsUnusedLeases(t *testing.T) {
	p := &replayer{into: storeWithLease{}, ttls: map[int64]int64{}}
	for id := range int64(maxTTLs + 1) {
		if len(p.ttls) != int(id) {
			t.Fatalf("%d of %d leases are known", len(p.ttls), id)
		}
		p.ttls[id] = 100 + id
		if err := p.forgetUnusedLeases(); err != nil {
			t.Fatal(err)
		}
	}

	if len(p.ttls) != 1 || p.ttls[7] != 107 {
		t.Errorf("%d leases are known, and the one with keys has the TTL %d", len(p.ttls), p.ttls[7])
	}
}
