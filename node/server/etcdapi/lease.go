package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// maxTTL is the maximum lease TTL in seconds, as in etcd.
const maxTTL = 9_000_000_000

// leaseServer implements etcd's Lease service. Renewals are in keepalive.go.
type leaseServer struct {
	pb.UnimplementedLeaseServer
	services Services
	limits   Limits
	leader   *forwarding.Leader
	// readAhead counts the keep-alive requests, across all streams, that are waiting for their next batch.
	readAhead atomic.Int64
	failed    atomic.Pointer[failedRenewal]
}

// newLeaseID returns a positive ID for a lease whose client did not specify one. The ID is random, so that a client can
// neither guess other clients' leases nor take the next lease's ID in advance. Ascending IDs would be neighbours
// in the memtable, but make mass expiry only 7% faster.
func newLeaseID() int64 {
	var random [8]byte
	_, _ = rand.Read(random[:]) // rand.Read never fails
	return max(1, int64(binary.BigEndian.Uint64(random[:])>>1))
}

// LeaseGrant creates a lease. If the requested ID is 0, this member generates an ID.
func (s *leaseServer) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if err := s.services.Serving(); err != nil {
		return nil, err
	}
	if r.GetTTL() > maxTTL {
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	l := kv.Lease{ID: r.GetID(), TTL: max(r.GetTTL(), s.services.MinTTL())}
	res, err := s.grant(ctx, &l)
	return &pb.LeaseGrantResponse{Header: header(s.services, res.Revision), ID: l.ID, TTL: l.TTL}, err
}

// grant proposes the lease. If l.ID is 0, it generates an ID, and retries with a new ID if that one is already in use.
func (s *leaseServer) grant(ctx context.Context, l *kv.Lease) (kv.Result, error) {
	choose := l.ID == 0
	for {
		if choose {
			l.ID = newLeaseID()
		}
		res, err := s.services.propose(ctx, s.limits.grant(l))
		if !choose || !errors.Is(err, kv.ErrLeaseExists) {
			return res, err
		}
	}
}

// LeaseRevoke deletes a lease and its keys.
func (s *leaseServer) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if err := s.services.Serving(); err != nil {
		return nil, err
	}
	res, err := s.services.propose(ctx, command.Command{Revoke: &command.Revocation{Leases: []int64{r.GetID()}}})
	s.services.Audit.RecordRevoke(ctx, r.GetID(), res.RevokedKeys, int64(res.Revision), err)
	return &pb.LeaseRevokeResponse{Header: header(s.services, res.Revision)}, err
}

// The response memory for each listed lease, and for each listed key in addition to the key's own bytes.
const (
	listedLeaseBytes = 40
	listedKeyBytes   = 48
)

// LeaseLeases lists the leases in this member's local state.
func (s *leaseServer) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := s.services.awaitReadable(ctx, serializableRead); err != nil {
		return nil, err
	}

	// A slot is a permit to use a CPU, and slot.Run holds it while a function runs. Long scans of the view call
	// slot.Step regularly, which gives other requests a turn.
	slot := slotOf(ctx)
	v := s.services.View().Within(ctx, kv.Budget{Step: slot.Step})
	defer v.Close()

	err := s.services.authorize(ctx, func(r auth.Rights) error {
		return slot.Run(func() error { return v.AuthorizeLeases(r, auth.Read) })
	})
	if err != nil {
		return nil, err
	}

	// Reserve the memory for the response before it is built. The count is not that of the view, which would take a
	// second scan, so correct the reservation afterwards for leases that were granted or revoked in between.
	memory := grpclimit.ResponseMemory(ctx)
	expected := s.services.LeaseCount()
	if err := memory.Await(ctx, expected*listedLeaseBytes); err != nil {
		return nil, err
	}

	ids := make([]int64, 0, expected)
	err = slot.Run(func() error {
		return v.Leases(func(l kv.Lease) bool {
			ids = append(ids, l.ID)
			return true
		})
	})
	if err != nil {
		return nil, err
	}
	if err := memory.Await(ctx, len(ids)*listedLeaseBytes); err != nil {
		return nil, err
	}

	s.services.SortByExpiry(ids)
	out := &pb.LeaseLeasesResponse{Header: header(s.services, v.Revision())}
	out.ProtoReflect().SetUnknown(encodeLeases(ids))
	return out, nil
}

// encodeLeases returns the encoding of the field LeaseLeasesResponse.Leases, which protobuf sends unchanged if it is
// set as the unknown fields of the response. A struct for each lease would take more than twice the memory, and the
// list must still fit when the leases themselves have taken most of the request memory.
func encodeLeases(ids []int64) []byte {
	const (
		leasesField = 2
		idField     = 1
		maxBytes    = 3 + binary.MaxVarintLen64 // two tags, a length and the ID
	)

	b := make([]byte, 0, maxBytes*len(ids))
	for _, id := range ids {
		b = protowire.AppendTag(b, leasesField, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(protowire.SizeTag(idField)+protowire.SizeVarint(uint64(id))))
		b = protowire.AppendTag(b, idField, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(id))
	}
	return b
}

// authorize checks that the caller has the given access to all keys that are attached to the lease.
func (s *leaseServer) authorize(ctx context.Context, access auth.Access, id int64) error {
	return s.services.authorize(ctx, func(r auth.Rights) error { return s.services.AuthorizeLease(r, access, id) })
}

// LeaseTimeToLive returns a lease's remaining TTL, or -1 if the lease does not exist. Only the leader knows the TTL, so
// followers forward the request.
func (s *leaseServer) LeaseTimeToLive(
	ctx context.Context,
	r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	// Ask the leader only for the TTL, and read the keys from the local store. This member could not reserve memory for
	// a leader's response of unknown size.
	out, err := s.remainingTime(ctx, r.GetID())
	// A granted TTL of 0 means that the lease does not exist.
	if err != nil || !r.GetKeys() || out.GetGrantedTTL() == 0 {
		return out, err
	}

	// If the leader is ahead, catch up, so that the keys are at least as recent as its response.
	if kv.Revision(out.GetHeader().GetRevision()) > s.services.Header().Revision {
		if err := s.services.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	out.Keys, err = s.attachedKeys(ctx, r.GetID())
	return out, err
}

// remainingTime answers LeaseTimeToLive without the keys.
func (s *leaseServer) remainingTime(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	if err := s.services.awaitReadable(ctx, serializableRead); err != nil {
		return nil, err
	}

	local := func() (*pb.LeaseTimeToLiveResponse, error) { return s.timeToLive(ctx, id) }
	remote := func(ctx context.Context, conn *grpc.ClientConn) (*pb.LeaseTimeToLiveResponse, error) {
		return s.leader.TimeToLive(ctx, conn, id)
	}
	// ServeOrForward calls local on the leader, and remote on a follower. The request only reads, so it may be
	// repeated.
	return forwarding.ServeOrForward(ctx, s.leader, forwarding.Repeatable, local, remote)
}

// attachedKeys returns the keys that are attached to the lease, if the caller may read all of them.
func (s *leaseServer) attachedKeys(ctx context.Context, id int64) ([][]byte, error) {
	slot := slotOf(ctx)
	v := s.services.View().Within(ctx, kv.Budget{Step: slot.Step})
	defer v.Close()

	err := intercept.Check(ctx, s.services.AuthState(), func(r auth.Rights) error {
		return slot.Run(func() error { return v.AuthorizeLease(r, auth.Read, id) })
	})
	if err != nil {
		return nil, err
	}

	var keys [][]byte
	err = grpclimit.ResponseMemory(ctx).Build(ctx, func(reserve func(bytes int) error) error {
		return slot.Run(func() (err error) {
			keys, err = readLeaseKeys(v, id, reserve)
			return err
		})
	})
	return keys, err
}

// readLeaseKeys returns a lease's keys, and calls reserve with the memory for each key before it copies the key.
func readLeaseKeys(v *kv.View, id int64, reserve func(bytes int) error) (keys [][]byte, _ error) {
	var noMemory error
	err := v.LeaseKeys(id, func(key []byte) bool {
		// The encoder frees only nested messages as it goes, not byte fields, so the keys are briefly in memory twice.
		if noMemory = reserve(2*len(key) + listedKeyBytes); noMemory != nil {
			return false
		}
		keys = append(keys, bytes.Clone(key))
		return true
	})
	if err := cmp.Or(noMemory, err); err != nil {
		return nil, err
	}
	return keys, nil
}

func (s *leaseServer) timeToLive(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	granted, remaining, err := s.services.TimeLeft(ctx, id)
	out := &pb.LeaseTimeToLiveResponse{Header: header(s.services, s.services.Header().Revision), ID: id}
	if errors.Is(err, kv.ErrLeaseNotFound) {
		out.TTL = -1
		return out, nil
	}
	if err != nil {
		return nil, err
	}

	out.TTL = remaining
	out.GrantedTTL = granted
	return out, nil
}
