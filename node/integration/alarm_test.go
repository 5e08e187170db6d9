package integration

import (
	"net/http"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/limit"
)

// An alarm affects all members, and survives a restart, until it is deactivated.
func TestAlarmsAffectAllMembersUntilDeactivated(t *testing.T) {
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
		// checkAlarm sends the action for the alarm of member ID 7, and checks the number of alarms in the response.
		checkAlarm := func(member string, action pb.AlarmRequest_AlarmAction, want int) {
			t.Helper()
			request := &pb.AlarmRequest{Action: action, MemberID: 7, Alarm: c.alarm}
			r, err := pb.NewMaintenanceClient(cluster.Dial(member)).Alarm(ctx, request)
			nodetest.NoError(t, err)
			if len(r.Alarms) != want {
				t.Fatalf("Alarm(%v) = %v, want %d alarms", request, r.Alarms, want)
			}
			if want > 0 {
				checkEqual(t, "MemberID of the alarm", r.Alarms[0].MemberID, 7)
			}
		}

		// Activating the alarm twice results in one alarm, which b still has after a restart.
		checkAlarm("a", pb.AlarmRequest_ACTIVATE, 1)
		checkAlarm("b", pb.AlarmRequest_ACTIVATE, 1)
		cluster.Stop("b")
		cluster.Restart("b")
		cluster.AwaitReady("b")
		checkAlarm("b", pb.AlarmRequest_GET, 1)

		// The alarm rejects writes but not reads, and shows in the health check and in the status.
		keys := cluster.KV("b")
		nodetest.Expect(t, c.putErr)(keys.Put(ctx, put))
		nodetest.Expect(t, c.deleteErr)(keys.DeleteRange(ctx, remove))
		ok(keys.Range(ctx, &pb.RangeRequest{Key: put.Key}))

		health := nodetest.Fetch(t, http.DefaultClient, "http://"+cluster.Member("b").ClientAddress()+"/health", "")
		checkContains(t, "/health", health.Text, "ALARM "+c.alarm.String())

		if got := cluster.Status("b").Alarms; len(got) != 1 || got[0] != c.alarm.String() {
			t.Errorf("Alarms in the status = %v, want only %v", got, c.alarm)
		}

		// Only the first deactivation finds an alarm. Afterwards writes work again.
		checkAlarm("c", pb.AlarmRequest_DEACTIVATE, 1)
		checkAlarm("a", pb.AlarmRequest_DEACTIVATE, 0)
		ok(keys.Put(ctx, put))
	}
	cluster.AwaitEqual()
}

// The CORRUPT alarm freezes a cluster: clients, the passing of time, elections and restarts do not change its data.
// Members can still be added. After the alarm is deactivated, only the lease that is not renewed expires.
func TestFrozenClusterChangesNothing(t *testing.T) { inVirtualTime(t, testFrozenClusterChangesNothing) }

func testFrozenClusterChangesNothing(t *testing.T) {
	const renewed, abandoned = 1, 2
	const ttl = 2
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.AutoCompaction.Period = time.Second }, names...)
	ok := nodetest.Expect(t, nil)

	renewForTwoTTLs := func() {
		t.Helper()
		ticks := time.Tick(time.Second)
		for range 2 * ttl {
			<-ticks
			if got := keepAlive(nodetest.Context(t), t, cluster, "a", renewed); got != ttl {
				t.Fatalf("TTL after a renewal = %d s, want %d s", got, ttl)
			}
		}
	}

	// Renewals are rejected, because another cluster may have taken over, and a renewal that this cluster confirms
	// would not keep the lease alive there.
	rejected := nodetest.Expect(t, rpctypes.ErrGRPCCorrupt)
	failToRenewForTwoTTLs := func() {
		t.Helper()
		ticks := time.Tick(time.Second)
		for i := range 2 * ttl {
			<-ticks
			stream, err := pb.NewLeaseClient(cluster.Dial(names[i%len(names)])).LeaseKeepAlive(nodetest.Context(t))
			nodetest.NoError(t, err)
			nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: renewed}))
			rejected(stream.Recv())
		}
	}

	// Grant two leases with one key each, and freeze the cluster.
	ctx := nodetest.Context(t)
	leases := pb.NewLeaseClient(cluster.Dial("a"))
	for key, id := range map[string]int64{"renewed": renewed, "abandoned": abandoned} {
		ok(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: ttl}))
		ok(cluster.KV("a").Put(ctx, &pb.PutRequest{Key: []byte(key), Lease: id}))
	}
	setFreeze(t, cluster, pb.AlarmRequest_ACTIVATE)
	frozen := cluster.LeaderState()

	// Every kind of change is rejected, and the leases outlive their TTL.
	rejected(leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: abandoned}))
	rejected(cluster.KV("a").Compact(ctx, &pb.CompactionRequest{Revision: 3}))
	rejected(pb.NewAuthClient(cluster.Dial("a")).RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "late"}))
	failToRenewForTwoTTLs()

	// Restart every member, and add a fourth.
	for _, name := range names {
		cluster.Crash(name)
		cluster.Restart(name)
		cluster.AwaitReady(names...)
	}
	cluster.Start(cluster.NewConfig("d"))
	cluster.Join(pb.NewClusterClient(cluster.Dial("a")), "d")
	failToRenewForTwoTTLs()

	// Nothing has changed, and the automatic compaction has not removed the first revision.
	if got := cluster.LeaderState(); got != frozen {
		t.Errorf("state of the frozen cluster:\n%s\nwant it unchanged:\n%s", got, frozen)
	}
	ok(cluster.KV("a").Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte("renewed"), Revision: 2}))

	// After the freeze, only the key of the renewed lease remains.
	setFreeze(t, cluster, pb.AlarmRequest_DEACTIVATE)
	renewForTwoTTLs()
	cluster.AwaitKeyCount("a", 1)
	cluster.AwaitEqual()
}

// A cluster with the CORRUPT alarm still serves reads, so the operator must be able to restrict access to it.
func TestOperatorSetsAccessDuringFreeze(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Manage("a")
	setFreeze(t, cluster, pb.AlarmRequest_ACTIVATE)
	nodetest.NoError(t, cluster.SetAccess("a", authEnabled))
}

// setFreeze activates or deactivates the CORRUPT alarm through member a.
func setFreeze(t *testing.T, cluster *nodetest.Cluster, action pb.AlarmRequest_AlarmAction) {
	t.Helper()
	request := &pb.AlarmRequest{Action: action, Alarm: pb.AlarmType_CORRUPT}
	nodetest.Expect(t, nil)(pb.NewMaintenanceClient(cluster.Dial("a")).Alarm(nodetest.Context(t), request))
}

func TestAlarmRejectsUnknownTypeAndTooManyAlarms(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	maintenance := pb.NewMaintenanceClient(cluster.Dial("a"))
	activate := func(member uint64, alarm pb.AlarmType) error {
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: alarm}
		_, err := maintenance.Alarm(nodetest.Context(t), request)
		return err
	}

	if err := activate(0, 257); status.Code(err) != codes.InvalidArgument {
		t.Errorf("activating an unknown alarm type: error = %v, want InvalidArgument", err)
	}

	for member := range uint64(limit.Alarms) {
		nodetest.NoError(t, activate(member, pb.AlarmType_NOSPACE))
	}
	if err := activate(limit.Alarms, pb.AlarmType_NOSPACE); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("activating more alarms than the limit: error = %v, want FailedPrecondition", err)
	}
}
