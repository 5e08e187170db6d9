package restore

import "testing"

// storeWithLease is a Loader whose keys are all attached to lease 7.
type storeWithLease struct{ Loader }

func (storeWithLease) AttachedLeases() ([]int64, error) { return []int64{7}, nil }

// A replay drops the TTLs of leases without keys once it holds more than maxTTLs, so that its memory does not grow with
// every lease in the archive.
func TestReplayForgetsUnusedLeases(t *testing.T) {
	p := &replayer{into: storeWithLease{}, ttls: map[int64]int64{}}
	// Add the leases 0 to maxTTLs, each with the TTL 100 + ID. Only the last one exceeds the limit.
	for id := range int64(maxTTLs + 1) {
		if len(p.ttls) != int(id) {
			t.Fatalf("below the limit, the replayer holds %d TTLs, want %d", len(p.ttls), id)
		}
		p.ttls[id] = 100 + id
		if err := p.forgetUnusedLeases(); err != nil {
			t.Fatal(err)
		}
	}

	if len(p.ttls) != 1 {
		t.Errorf("above the limit, the replayer holds %d TTLs, want 1", len(p.ttls))
	}
	if got := p.ttls[7]; got != 107 {
		t.Errorf("TTL of the lease with keys = %d, want 107", got)
	}
}
