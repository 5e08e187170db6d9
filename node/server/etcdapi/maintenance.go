package etcdapi

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/kv"
)

// maintenanceServer implements etcd's Maintenance service. Alarms and snapshots are in files of their own.
type maintenanceServer struct {
	pb.UnimplementedMaintenanceServer
	services Services
}

// Status reports the state of this member.
func (s *maintenanceServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	h, st := s.services.Header(), s.services.Status()
	out := &pb.StatusResponse{
		Header:           header(s.services, h.Revision),
		Version:          Version,
		StorageVersion:   StorageVersion,
		DbSize:           st.DBSize,
		DbSizeInUse:      nonZero(min(st.DBSizeInUse, st.DBSize)),
		DbSizeQuota:      st.DBSizeQuota,
		Leader:           st.Leader,
		RaftIndex:        st.Index,
		RaftTerm:         h.Term,
		RaftAppliedIndex: st.Applied,
		IsLearner:        st.Learner,
		DowngradeInfo:    &pb.DowngradeInfo{},
	}

	if st.NoSpace {
		out.Errors = append(out.Errors, "alarm:NOSPACE")
	}
	for _, a := range st.Alarms {
		out.Errors = append(out.Errors, fmt.Sprintf("memberID:%d alarm:%v", a.Member, a.Type))
	}
	if st.Leader == 0 {
		out.Errors = append(out.Errors, "etcdserver: no leader")
	} else if u := st.Unhealthy; u != nil && u.SendsClientsAway {
		out.Errors = append(out.Errors, "raftsman: unhealthy: "+u.Message)
	}
	return out, nil
}

// nonZero replaces a size or checksum of 0, which an empty store has, with 1. etcd never reports 0 for these fields,
// and the JSON gateway would omit a zero field that scripts rely on.
func nonZero[T int64 | uint32](value T) T { return max(value, 1) }

// MoveLeader transfers leadership to another voter. Only the leader can serve it.
func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if err := s.services.MoveLeader(ctx, raft.MemberID(r.GetTargetID())); err != nil {
		return nil, err
	}
	return &pb.MoveLeaderResponse{Header: header(s.services, s.services.Header().Revision)}, nil
}

// HashKV returns a checksum of all readable key versions up to the given revision. Members with the same state return
// the same checksum. As in etcd, a negative revision covers no versions.
func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	at := kv.Revision(r.GetRevision())
	h, err := s.hashKeys(ctx, max(at, 0))
	if err != nil {
		return nil, err
	}
	if at < 0 {
		h.Sum, h.At = 0, at
	}

	return &pb.HashKVResponse{
		Header:          header(s.services, h.Revision),
		Hash:            nonZero(h.Sum),
		CompactRevision: int64(h.Compacted),
		HashRevision:    int64(h.At),
	}, nil
}

// Hash returns the same checksum as HashKV at the current revision. etcd hashes its whole database file instead, but
// Raftsman has no such file.
func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	h, err := s.hashKeys(ctx, 0)
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: header(s.services, h.Revision), Hash: nonZero(h.Sum)}, nil
}

func (s *maintenanceServer) hashKeys(ctx context.Context, at kv.Revision) (h kv.KeysHash, err error) {
	slot := grpclimit.Account(ctx).BackgroundReadSlot(ctx)
	err = slot.Run(func() (err error) {
		h, err = s.services.HashKeys(ctx, at, kv.Budget{Step: slot.Step})
		return err
	})
	return h, err
}

// Defragment does nothing, because the store reclaims space automatically.
func (s *maintenanceServer) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{}, nil
}
