package integration

import (
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/limit"
)

// TestActivatedAlarms: an alarm affects all members and survives a restart, until it is deactivated.
func TestActivatedAlarms(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)
	put := &pb.PutRequest{Key: []byte("k")}
	remove := &pb.DeleteRangeRequest{Key: []byte("k")}

	for _, c := range []struct {
		alarm             pb.AlarmType
		putErr, deleteErr error
	}{
		{pb.AlarmType_NOSPACE, rpctypes.ErrGRPCNoSpace, nil},
		{pb.AlarmType_CORRUPT, rpctypes.ErrGRPCCorrupt, rpctypes.ErrGRPCCorrupt},
	} {
		checkAlarm := func(member string, action pb.AlarmRequest_AlarmAction, want int) {
			t.Helper()
			request := &pb.AlarmRequest{Action: action, MemberID: 7, Alarm: c.alarm}
			r, err := pb.NewMaintenanceClient(cluster.Dial(member)).Alarm(ctx, request)
			if err != nil || len(r.Alarms) != want || (want > 0 && r.Alarms[0].MemberID != 7) {
				t.Fatalf("%v: %v, %v; want %d alarms", request, r, err, want)
			}
		}

		checkAlarm("a", pb.AlarmRequest_ACTIVATE, 1)
		checkAlarm("b", pb.AlarmRequest_ACTIVATE, 1)
		cluster.Stop("b")
		cluster.Restart("b")
		cluster.AwaitReady("b")
		checkAlarm("b", pb.AlarmRequest_GET, 1)

		keys := cluster.KV("b")
		nodetest.Expect(t, c.putErr)(keys.Put(ctx, put))
		nodetest.Expect(t, c.deleteErr)(keys.DeleteRange(ctx, remove))
		ok(keys.Range(ctx, &pb.RangeRequest{Key: put.Key}))

		health := nodetest.Fetch(t, http.DefaultClient, "http://"+cluster.Member("b").ClientAddress()+"/health", "")
		if !strings.Contains(health.Text, "ALARM "+c.alarm.String()) {
			t.Errorf("/health with %v: %+v", c.alarm, health)
		}

		if got := cluster.Status("b").Alarms; len(got) != 1 || got[0] != c.alarm.String() {
			t.Errorf("the status with %v has the alarms %v", c.alarm, got)
		}

		checkAlarm("c", pb.AlarmRequest_DEACTIVATE, 1)
		checkAlarm("a", pb.AlarmRequest_DEACTIVATE, 0)
		ok(keys.Put(ctx, put))
	}
	cluster.AwaitEqual()
}

func TestAlarmLimits(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	maintenance := pb.NewMaintenanceClient(cluster.Dial("a"))
	activate := func(member uint64, alarm pb.AlarmType) error {
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: alarm}
		_, err := maintenance.Alarm(nodetest.Context(t), request)
		return err
	}

	if err := activate(0, 257); status.Code(err) != codes.InvalidArgument {
		t.Errorf("an unknown type: %v", err)
	}

	for member := range uint64(limit.Alarms) {
		nodetest.NoError(t, activate(member, pb.AlarmType_NOSPACE))
	}
	if err := activate(limit.Alarms, pb.AlarmType_NOSPACE); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("beyond the limit: %v", err)
	}
}
