package etcdapi

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// fakeLeases is a fake member that can only grant leases.
type fakeLeases struct {
	Services
	taken      map[int64]bool
	calls      int
	collisions int // the first this many calls fail as if their ID were taken
}

func (g *fakeLeases) Serving() error      { return nil }
func (g *fakeLeases) MinTTL() int64       { return 2 }
func (g *fakeLeases) Header() wire.Header { return wire.Header{} }

func (g *fakeLeases) Propose(_ context.Context, c command.Command) (kv.Result, error) {
	l := c.Grant
	g.calls++
	if g.taken[l.ID] || g.calls <= g.collisions {
		return kv.Result{Err: kv.ErrLeaseExists}, nil
	}
	g.taken[l.ID] = true
	return kv.Result{}, nil
}

// TestChosenLeaseIDs checks that generated lease IDs are positive, far apart and retried on collision, and that an ID
// that the client specifies is never replaced.
func TestChosenLeaseIDs(t *testing.T) {
	g := &fakeLeases{taken: map[int64]bool{}, collisions: 2}
	s := &leaseServer{services: Services{Member: g, Leases: g, KV: g, Auth: authDisabled()}}

	const grants = 20
	last := int64(0)
	for range grants {
		r, err := s.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 5})
		if err != nil {
			t.Fatalf("LeaseGrant: error = %v, want nil", err)
		}
		if r.GetID() <= 0 {
			t.Fatalf("lease ID = %d, want a positive ID", r.GetID())
		}
		// Sequential IDs would be easy to guess. Two random IDs are practically never this close.
		if distance := max(r.GetID()-last, last-r.GetID()); distance < 1<<20 {
			t.Fatalf("lease ID %x follows %x, want a distance of at least 1<<20", r.GetID(), last)
		}
		last = r.GetID()
	}

	// An ID that the client specifies is proposed only once, even if it is taken.
	_, err := s.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 5, ID: last})
	if err == nil {
		t.Error("LeaseGrant with an ID that is taken succeeded, want an error")
	}
	// One proposal for each grant, one more for each collision, and one for the specified ID.
	if want := grants + g.collisions + 1; g.calls != want {
		t.Errorf("made %d proposals, want %d", g.calls, want)
	}
}
