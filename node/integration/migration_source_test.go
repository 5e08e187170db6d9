package integration

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

// migrationSource is a cluster that a test migrates: a real etcd (see startEtcd), or Raftsman.
type migrationSource struct {
	t *testing.T
	// config holds the connection settings with which client is connected.
	config etcdclient.Config
	client *clientv3.Client

	// The remaining fields are set only if the source is a single etcd member.
	peerURL string
	dataDir string
	flags   []string // in addition to the flags that launch sets
	stop    func()
}

func (e *migrationSource) endpoint() string { return e.config.Endpoints[0] }

// ctx returns the context of one request.
func (e *migrationSource) ctx() context.Context { return nodetest.Context(e.t) }

// requireSuccess fails the test if a request has returned an error.
func (e *migrationSource) requireSuccess(_ any, err error) {
	e.t.Helper()
	nodetest.NoError(e.t, err)
}

func (e *migrationSource) put(key, value string, options ...clientv3.OpOption) {
	e.t.Helper()
	e.requireSuccess(e.client.Put(e.ctx(), key, value, options...))
}

// putMany writes n keys.
func (e *migrationSource) putMany(n int) {
	e.t.Helper()
	var puts []clientv3.Op
	for i := range n {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("many/%05d", i), "v"))
	}
	for batch := range slices.Chunk(puts, 100) {
		e.requireSuccess(e.client.Txn(e.ctx()).Then(batch...).Commit())
	}
}

// grant returns a new lease.
func (e *migrationSource) grant(ttl time.Duration) clientv3.LeaseID {
	e.t.Helper()
	r, err := e.client.Grant(e.ctx(), int64(ttl.Seconds()))
	nodetest.NoError(e.t, err)
	return r.ID
}

func (e *migrationSource) revision() int64 {
	e.t.Helper()
	r, err := e.client.Get(e.ctx(), "any")
	nodetest.NoError(e.t, err)
	return r.Header.Revision
}

// addUser adds a user who may read the keys with its name as their prefix.
func (e *migrationSource) addUser(name string) {
	e.t.Helper()
	read := clientv3.PermissionType(clientv3.PermRead)
	e.requireSuccess(e.client.RoleAdd(e.ctx(), name))
	e.requireSuccess(e.client.RoleGrantPermission(e.ctx(), name, name, clientv3.GetPrefixRangeEnd(name), read))
	e.requireSuccess(e.client.UserAdd(e.ctx(), name, nodetest.Password))
	e.requireSuccess(e.client.UserGrantRole(e.ctx(), name, name))
}

// enableAuth enables authentication, and connects as root.
func (e *migrationSource) enableAuth() {
	e.t.Helper()
	e.requireSuccess(e.client.UserAdd(e.ctx(), "root", nodetest.Password))
	e.requireSuccess(e.client.RoleAdd(e.ctx(), "root"))
	e.requireSuccess(e.client.UserGrantRole(e.ctx(), "root", "root"))
	e.requireSuccess(e.client.AuthEnable(e.ctx()))

	e.config.User = "root"
	e.config.Password = nodetest.Password
	e.client = dialEtcdClient(e.t, e.config, e.endpoint())
}

// freeze raises the CORRUPT alarm for a member ID, as a migration does to stop all writes.
func (e *migrationSource) freeze(member uint64) {
	e.t.Helper()
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: pb.AlarmType_CORRUPT}
	e.requireSuccess(pb.NewMaintenanceClient(e.client.ActiveConnection()).Alarm(e.ctx(), alarm))
}

// checkAlarms checks that the source has alarms for exactly the given member IDs.
func (e *migrationSource) checkAlarms(want ...uint64) {
	e.t.Helper()
	r, err := e.client.AlarmList(e.ctx())
	nodetest.NoError(e.t, err)

	var got []uint64
	for _, alarm := range r.Alarms {
		got = append(got, alarm.MemberID)
	}
	if !slices.Equal(got, want) {
		e.t.Errorf("the source has alarms for the members %x, want %x", got, want)
	}
}

// checkFrozen checks that the source rejects a write.
func (e *migrationSource) checkFrozen() {
	e.t.Helper()
	_, err := e.client.Put(e.ctx(), "after the cut-over", "v")
	checkErrorContains(e.t, "Put at the frozen source", err, "corrupt")
}

// checkWritable checks that the source accepts a write.
func (e *migrationSource) checkWritable() {
	e.t.Helper()
	e.put("writable", "v")
}

// describeKeys returns one line for each key at the revision. Revision 0 means the current revision.
func describeKeys(t *testing.T, client *clientv3.Client, revision int64) []string {
	t.Helper()
	r, err := client.Get(nodetest.Context(t), "", clientv3.WithPrefix(), clientv3.WithRev(revision))
	nodetest.NoError(t, err)

	var lines []string
	for _, k := range r.Kvs {
		lines = append(lines, fmt.Sprintf("key %q=%q created %d modified %d version %d lease %x",
			k.Key, k.Value, k.CreateRevision, k.ModRevision, k.Version, k.Lease))
	}
	return lines
}

// describeCluster returns lines that describe the revision, keys, leases, users and roles that client sees.
func describeCluster(t *testing.T, client *clientv3.Client) []string {
	t.Helper()
	ctx := nodetest.Context(t)
	head, err := client.Get(ctx, "any")
	nodetest.NoError(t, err)
	lines := append(describeKeys(t, client, 0), fmt.Sprint("revision ", head.Header.Revision))

	leases, err := client.Leases(ctx)
	nodetest.NoError(t, err)
	for _, l := range leases.Leases {
		lease, err := client.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		nodetest.NoError(t, err)
		slices.SortFunc(lease.Keys, slices.Compare)
		lines = append(lines, fmt.Sprintf("lease %x for %d s has %q", l.ID, lease.GrantedTTL, lease.Keys))
	}

	return append(lines, describeAuth(t, client)...)
}

func describeAuth(t *testing.T, client *clientv3.Client) []string {
	t.Helper()
	ctx := nodetest.Context(t)
	status, err := client.AuthStatus(ctx)
	nodetest.NoError(t, err)
	lines := []string{fmt.Sprint("authentication ", status.Enabled)}

	users, err := client.UserList(ctx)
	nodetest.NoError(t, err)
	for _, name := range users.Users {
		user, err := client.UserGet(ctx, name)
		nodetest.NoError(t, err)
		lines = append(lines, fmt.Sprintf("user %s has %v", name, user.Roles))
	}

	roles, err := client.RoleList(ctx)
	nodetest.NoError(t, err)
	for _, name := range roles.Roles {
		role, err := client.RoleGet(ctx, name)
		nodetest.NoError(t, err)
		for _, p := range role.Perm {
			lines = append(lines, fmt.Sprintf("role %s may %s %q to %q", name, p.PermType, p.Key, p.RangeEnd))
		}
	}
	return lines
}

// checkSameState compares two descriptions, ignoring the order of their lines, and reports the first difference.
func checkSameState(t *testing.T, copied, source []string) {
	t.Helper()
	copied = append(slices.Sorted(slices.Values(copied)), "nothing more")
	source = append(slices.Sorted(slices.Values(source)), "nothing more")

	for i := range min(len(copied), len(source)) {
		if copied[i] != source[i] {
			t.Errorf("the copy differs from the source:\n have %.500s\n want %.500s", copied[i], source[i])
			return
		}
	}
}
