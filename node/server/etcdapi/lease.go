package etcdapi

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// maxTTL is etcd's maximum TTL of a lease, in seconds.
const maxTTL = 9_000_000_000

type leaseServer struct {
	pb.UnimplementedLeaseServer
	services Services
	limits   Limits
	leader   *leaderConn
	// readAhead counts the keep-alives of all streams that wait for their next round.
	readAhead atomic.Int64
	failed    atomic.Pointer[failedRenewal]
}

// newLeaseID returns a positive ID for a lease whose client chooses none. It is random, so that a client cannot guess
// the leases of others, or take the ID that the next one will get.
func newLeaseID() int64 {
	var random [8]byte
	_, _ = rand.Read(random[:]) // it never fails
	return max(1, int64(binary.BigEndian.Uint64(random[:])>>1))
}

// LeaseGrant creates a lease. If the ID is 0, this member chooses one.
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

// grant tries further IDs while the one that it has chosen is already used, by a client or another member.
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

// The memory of one element of a response, in addition to the bytes of a key.
const (
	listedLeaseBytes = 128
	listedKeyBytes   = 48
)

// LeaseLeases lists the leases in this member's state.
func (s *leaseServer) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := s.services.awaitReadable(ctx, true); err != nil {
		return nil, err
	}

	slot := slotOf(ctx)
	v := s.services.View().Within(ctx, kv.Budget{Step: slot.Step})
	defer v.Close()

	err := s.services.authorize(ctx, func(r auth.Rights) error {
		return slot.Run(func() error { return v.AuthorizeLeases(r, auth.Read) })
	})
	if err != nil {
		return nil, err
	}

	eachLease := func(f func(id int64)) error {
		return slot.Run(func() error {
			return v.Leases(func(l kv.Lease) bool {
				f(l.ID)
				return true
			})
		})
	}

	leases := 0
	if err := eachLease(func(int64) { leases++ }); err != nil {
		return nil, err
	}
	if err := grpclimit.ResponseMemory(ctx).Await(ctx, leases*listedLeaseBytes); err != nil {
		return nil, err
	}

	ids := make([]int64, 0, leases)
	if err := eachLease(func(id int64) { ids = append(ids, id) }); err != nil {
		return nil, err
	}

	s.services.SortByExpiry(ids)
	out := &pb.LeaseLeasesResponse{Header: header(s.services, v.Revision())}
	for _, id := range ids {
		out.Leases = append(out.Leases, &pb.LeaseStatus{ID: id})
	}
	return out, nil
}

// authorize checks the caller's access to all keys that are attached to a lease.
func (s *leaseServer) authorize(ctx context.Context, access auth.Access, id int64) error {
	return s.services.authorize(ctx, func(r auth.Rights) error { return s.services.AuthorizeLease(r, access, id) })
}

// LeaseTimeToLive returns the remaining TTL of a lease, -1 if it does not exist. Only the leader knows the TTL.
func (s *leaseServer) LeaseTimeToLive(
	ctx context.Context,
	r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	if err := s.services.awaitReadable(ctx, true); err != nil {
		return nil, err
	}

	// The keys are read from this member's store: it could not reserve memory for the leader's response.
	withoutKeys := &pb.LeaseTimeToLiveRequest{ID: r.GetID()}
	local := func() (*pb.LeaseTimeToLiveResponse, error) { return s.timeToLive(ctx, withoutKeys) }
	remote := remoteCall(withoutKeys, pb.NewLeaseClient, pb.LeaseClient.LeaseTimeToLive)
	out, err := serveOrForward(ctx, s.leader, repeatable, local, remote)
	if err != nil || !r.GetKeys() || out.GetGrantedTTL() == 0 {
		return out, err
	}

	if kv.Revision(out.GetHeader().GetRevision()) > s.services.Header().Revision {
		if err := s.services.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	out.Keys, err = s.attachedKeys(ctx, r.GetID())
	return out, err
}

// attachedKeys returns the keys of a lease, if the caller may read all of them.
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

	eachKey := func(f func(key []byte)) error {
		return slot.Run(func() error {
			return v.LeaseKeys(id, func(key []byte) bool {
				f(key)
				return true
			})
		})
	}

	count, size := 0, 0
	err = eachKey(func(key []byte) {
		count++
		size += len(key)
	})
	if err != nil {
		return nil, err
	}

	// Only messages are removed from a response while it is encoded, so these keys exist twice.
	if err := grpclimit.ResponseMemory(ctx).Await(ctx, 2*size+count*listedKeyBytes); err != nil {
		return nil, err
	}

	keys := make([][]byte, 0, count)
	err = eachKey(func(key []byte) { keys = append(keys, bytes.Clone(key)) })
	return keys, err
}

func (s *leaseServer) timeToLive(
	ctx context.Context,
	r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	granted, remaining, err := s.services.TimeLeft(ctx, r.GetID())
	out := &pb.LeaseTimeToLiveResponse{Header: header(s.services, s.services.Header().Revision), ID: r.GetID()}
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
