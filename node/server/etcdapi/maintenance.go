package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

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
		DbSizeInUse:      min(st.DBSizeInUse, st.DBSize),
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
	if st.Leader == 0 {
		out.Errors = append(out.Errors, "etcdserver: no leader")
	}
	return out, nil
}

// MoveLeader transfers leadership to another voter. Only the leader can serve it.
func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if err := s.services.MoveLeader(ctx, raft.MemberID(r.GetTargetID())); err != nil {
		return nil, err
	}
	return &pb.MoveLeaderResponse{Header: header(s.services, s.services.Header().Revision)}, nil
}

// HashKV returns a checksum of all readable versions up to a revision. It is equal on members with equal state. As in
// etcd, a negative revision has no versions.
func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	at := kv.Revision(r.GetRevision())
	h, err := s.services.HashKeys(max(at, 0))
	if err != nil {
		return nil, err
	}
	if at < 0 {
		h.Sum, h.At = 0, at
	}

	return &pb.HashKVResponse{
		Header:          header(s.services, h.Revision),
		Hash:            h.Sum,
		CompactRevision: int64(h.Compacted),
		HashRevision:    int64(h.At),
	}, nil
}

// Hash returns the checksum of HashKV at the newest revision. etcd's is of its whole database file, which has no
// counterpart here.
func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	h, err := s.services.HashKeys(0)
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: header(s.services, h.Revision), Hash: h.Sum}, nil
}

// Defragment does nothing: the store reclaims space automatically.
func (s *maintenanceServer) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{}, nil
}

// Alarm lists the active alarms. They follow measurements, so a client can neither activate nor disarm them. A request
// to disarm gets the same response as from etcd when no such alarm is active.
func (s *maintenanceServer) Alarm(_ context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	out := &pb.AlarmResponse{Header: header(s.services, s.services.Header().Revision)}
	action, alarm := r.GetAction(), r.GetAlarm()
	if action == pb.AlarmRequest_ACTIVATE && alarm != pb.AlarmType_NONE {
		return nil, status.Error(codes.Unimplemented,
			"raftsman: alarms follow measurements and cannot be activated by clients")
	}

	includesNoSpace := alarm == pb.AlarmType_NONE || alarm == pb.AlarmType_NOSPACE
	if action == pb.AlarmRequest_GET && includesNoSpace && s.services.Status().NoSpace {
		out.Alarms = []*pb.AlarmMember{{MemberID: out.Header.MemberId, Alarm: pb.AlarmType_NOSPACE}}
	}
	return out, nil
}
