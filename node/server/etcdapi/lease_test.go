package etcdapi

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/store/kv"
)

// fakeLeases only grants leases.
type fakeLeases struct {
	Services
	taken map[int64]bool
	calls int
}

func (g *fakeLeases) Serving() error { return nil }
func (g *fakeLeases) MinTTL() int64  { return 2 }
func (g *fakeLeases) Header() Header { return Header{} }

func (g *fakeLeases) Propose(_ context.Context, c kv.Command, _ func(int) error) (kv.Result, error) {
	l := c.Grant
	g.calls++
	if g.taken[l.ID] {
		return kv.Result{Err: kv.ErrLeaseExists}, nil
	}
	g.taken[l.ID] = true
	return kv.Result{}, nil
}

// TestChosenLeaseIDs: IDs that the member chooses ascend, are positive, differ between members and restarts, and skip
// used ones. An ID that a client chooses is not changed.
func TestChosenLeaseIDs(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	seen := map[int64]bool{}
	for _, start := range []struct {
		member uint64
		at     time.Time
	}{{1, now}, {1, now.Add(time.Millisecond)}, {2, now}, {1<<64 - 1, now}, {0, now}} {
		var ids leaseIDs
		ids.begin(start.member, start.at)
		for last, i := int64(0), 0; i < 256; i++ {
			id := ids.next()
			if id <= last || seen[id] {
				t.Fatalf("member %x: %x after %x, seen %v", start.member, id, last, seen[id])
			}
			last, seen[id] = id, true
		}
	}

	g := &fakeLeases{taken: map[int64]bool{}}
	s := &leaseServer{services: Services{Member: g, Leases: g, KV: g, Auth: authDisabled()}}
	s.ids.begin(7, now)
	first := s.ids.last.Load() + 1
	g.taken[first], g.taken[first+1] = true, true
	if r, err := s.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 5}); err != nil || r.GetID() != first+2 {
		t.Fatalf("%v, %v", r, err)
	}
	if _, err := s.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 5, ID: first}); err == nil || g.calls != 4 {
		t.Fatalf("an ID that a client chose and that is taken: %v, after %d tries", err, g.calls)
	}
}

// TestLeaseIDsWrapAround: after the largest ID the next one is 1.
func TestLeaseIDsWrapAround(t *testing.T) {
	var ids leaseIDs
	ids.last.Store(1<<63 - 2)
	if a, b := ids.next(), ids.next(); a != 1<<63-1 || b != 1 {
		t.Fatalf("%x, %x", a, b)
	}
}
