package main

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func (g *generator) alarmOp() op {
	return op{
		Kind: "Alarm",
		Req: &pb.AlarmRequest{
			Action:   pb.AlarmRequest_AlarmAction(pick(g, 0, 1, 1, 2)),
			MemberID: g.Uint64N(2),
			Alarm:    pb.AlarmType(g.IntN(3)),
		},
	}
}

// duringAlarm returns a request while an alarm is active. Alarms are soon deactivated, because they forbid most
// writes. The caller is root, and transactions are not nested: see docs/reference/differences.md.
func (g *generator) duringAlarm() op {
	auth := g.oracle.auth
	if auth.enabled && !auth.user(root).loggedIn {
		return auth.login(root)
	}

	disarm := func() op {
		a := pick(g, g.oracle.alarms...)
		r := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm}
		return op{Kind: "Alarm", Req: r}
	}
	txn := func() op {
		return op{Kind: "Txn", Req: &pb.TxnRequest{Failure: []*pb.RequestOp{opPut(&pb.PutRequest{Key: []byte("a")})}}}
	}

	o := pick(g,
		disarm, g.alarmOp, g.rangeOp, g.putOp, g.deleteOp, txn, g.compactOp, g.grantOp, g.revokeOp,
		pick(g, g.queueChoices()...).draw)()
	if grant, ok := o.Req.(*pb.LeaseGrantRequest); ok {
		grant.TTL = shortTTL // only Raftsman checks the TTL before the alarm
	}

	o.Pad = 0
	o.User = root
	return o
}

// learnAlarms records the effect of a successful request on the alarms.
func (s *side) learnAlarms(o op, m proto.Message) {
	q, ok := o.Req.(*pb.AlarmRequest)
	if !ok || q.GetAction() == pb.AlarmRequest_GET {
		return
	}

	for _, changed := range m.(*pb.AlarmResponse).GetAlarms() {
		s.alarms = slices.DeleteFunc(s.alarms, func(a *pb.AlarmMember) bool { return proto.Equal(a, changed) })
		if q.GetAction() == pb.AlarmRequest_ACTIVATE {
			s.alarms = append(s.alarms, changed)
		}
	}
}

// sortAlarms sorts a list of alarms, which etcd returns in a random order.
func sortAlarms(alarms []*pb.AlarmMember) {
	slices.SortFunc(alarms, func(a, b *pb.AlarmMember) int {
		return cmp.Or(cmp.Compare(a.GetAlarm(), b.GetAlarm()), cmp.Compare(a.GetMemberID(), b.GetMemberID()))
	})
}

// withAlarmOutcomes adds the errors of requests that an alarm forbids.
func withAlarmOutcomes(all map[string][]string) map[string][]string {
	for _, row := range []string{"Put", "Txn", "LeaseGrant"} {
		all[row] = append(all[row], "ResourceExhausted: etcdserver: mvcc: database space exceeded")
	}
	for _, row := range []string{"Put", "Txn", "LeaseGrant", "DeleteRange", "Compact", "LeaseRevoke"} {
		all[row] = append(all[row], "DataLoss: etcdserver: corrupt cluster")
	}
	return all
}
