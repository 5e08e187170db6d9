package etcdapi

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// Alarm lists, activates or deactivates alarms. All three actions are linearizable.
//
// There are two kinds of alarm. An alarm that a client activates is replicated, and lasts until a client deactivates
// it. The NOSPACE alarm for low disk space is derived from the measured free space instead. It is listed under this
// member's ID, and deactivating it has no effect.
func (s *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if err := s.services.CatchUp(ctx); err != nil {
		return nil, err
	}

	var alarms []command.Alarm
	var err error
	switch r.GetAction() {
	case pb.AlarmRequest_GET:
		alarms = s.listAlarms(r.GetAlarm())
	case pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE:
		alarms, err = s.changeAlarm(ctx, r)
	}

	out := &pb.AlarmResponse{Header: header(s.services, s.services.Header().Revision)}
	for _, a := range alarms {
		out.Alarms = append(out.Alarms, &pb.AlarmMember{MemberID: a.Member, Alarm: pb.AlarmType(a.Type)})
	}
	return out, err
}

// listAlarms returns the alarms of the given type, or all alarms if the type is NONE.
func (s *maintenanceServer) listAlarms(of pb.AlarmType) []command.Alarm {
	st := s.services.Status()
	all := slices.Clone(st.Alarms)
	measured := command.Alarm{Member: s.services.Header().MemberID, Type: command.AlarmNoSpace}
	if st.NoSpace && !slices.Contains(all, measured) {
		all = append(all, measured)
	}

	isOther := func(a command.Alarm) bool { return of != pb.AlarmType_NONE && of != pb.AlarmType(a.Type) }
	return slices.DeleteFunc(all, isOther)
}

// changeAlarm activates or deactivates an alarm. It returns the alarm if it is now active or has just been deactivated.
// A request that would change nothing is not proposed, so `etcdctl alarm disarm` needs no disk space unless a client
// has activated an alarm.
func (s *maintenanceServer) changeAlarm(ctx context.Context, r *pb.AlarmRequest) ([]command.Alarm, error) {
	if r.GetAlarm() == pb.AlarmType_NONE {
		return nil, nil
	}
	if _, known := pb.AlarmType_name[int32(r.GetAlarm())]; !known {
		return nil, status.Error(codes.InvalidArgument, "raftsman: unknown alarm: use NOSPACE or CORRUPT")
	}

	change := &command.AlarmChange{
		// command.AlarmType uses the same numbers as etcd.
		Alarm:  command.Alarm{Member: r.GetMemberID(), Type: command.AlarmType(r.GetAlarm())},
		Active: r.GetAction() == pb.AlarmRequest_ACTIVATE,
	}

	// res.Succeeded is true only if a command was proposed and has changed the alarm.
	var res kv.Result
	if change.Active != slices.Contains(s.services.Status().Alarms, change.Alarm) {
		err := s.services.Serving()
		if err == nil {
			res, err = s.services.propose(ctx, command.Command{Alarm: change})
		}
		if err != nil {
			return nil, err
		}
	}

	if change.Active || res.Succeeded {
		return []command.Alarm{change.Alarm}, nil
	}
	return nil, nil
}
