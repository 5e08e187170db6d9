//go:build integration

package migrate_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

// etcd is a real etcd with one member, the source of a migration.
type etcd struct {
	t *testing.T
	// config is how to connect to it, and client is connected that way.
	config etcdclient.Config
	client *clientv3.Client

	// token determines the IDs of cluster and member.
	token   string
	dataDir string
	stop    func()
}

// startEtcd starts an empty etcd. Two with the same token have the same IDs, and pass for members of one cluster.
func startEtcd(t *testing.T, token string) *etcd {
	t.Helper()
	e := &etcd{
		t:       t,
		config:  etcdclient.Config{Endpoints: []string{"http://" + nodetest.FreeAddress(t)}},
		token:   token,
		dataDir: t.TempDir(),
	}
	e.start()
	return e
}

func (e *etcd) endpoint() string { return e.config.Endpoints[0] }

// start starts the process, and waits until it serves reads.
func (e *etcd) start() {
	e.t.Helper()
	const advertisedPeer = "http://127.0.0.1:1" // the IDs depend on it, and no member dials it
	e.stop = programs.Start(e.t, "etcd",
		"--data-dir="+e.dataDir,
		"--listen-client-urls="+e.endpoint(),
		"--advertise-client-urls="+e.endpoint(),
		"--listen-peer-urls=http://"+nodetest.FreeAddress(e.t),
		"--initial-advertise-peer-urls="+advertisedPeer,
		"--initial-cluster=default="+advertisedPeer,
		"--initial-cluster-token="+e.token,
		"--heartbeat-interval=20",
		"--election-timeout=200",
		"--bcrypt-cost=4",
		"--unsafe-no-fsync",
		"--log-level=error",
	)

	nodetest.Eventually(e.t, "etcd answers", func() error {
		_, err := e.config.Members(e.t.Context())
		return err
	})
	e.client = dial(e.t, e.config)
	e.revision()
}

// replaceData restarts etcd with the data of another one, as after a restore from a backup.
func (e *etcd) replaceData(other *etcd) {
	e.t.Helper()
	e.stop()
	other.stop()
	e.dataDir = other.dataDir
	e.start()
}

func dial(t *testing.T, config etcdclient.Config) *clientv3.Client {
	t.Helper()
	client, err := config.Dial(config.Endpoints...)
	nodetest.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// ctx returns the context of one request.
func (e *etcd) ctx() context.Context { return nodetest.Context(e.t) }

// ok takes the results of a request that must succeed.
func (e *etcd) ok(_ any, err error) {
	e.t.Helper()
	nodetest.NoError(e.t, err)
}

func (e *etcd) put(key, value string, options ...clientv3.OpOption) {
	e.t.Helper()
	e.ok(e.client.Put(e.ctx(), key, value, options...))
}

// putMany writes n keys.
func (e *etcd) putMany(n int) {
	e.t.Helper()
	var puts []clientv3.Op
	for i := range n {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("many/%05d", i), "v"))
	}
	for batch := range slices.Chunk(puts, 100) {
		e.ok(e.client.Txn(e.ctx()).Then(batch...).Commit())
	}
}

// grant returns a new lease.
func (e *etcd) grant(ttl time.Duration) clientv3.LeaseID {
	e.t.Helper()
	r, err := e.client.Grant(e.ctx(), int64(ttl.Seconds()))
	nodetest.NoError(e.t, err)
	return r.ID
}

func (e *etcd) revision() int64 {
	e.t.Helper()
	r, err := e.client.Get(e.ctx(), "any")
	nodetest.NoError(e.t, err)
	return r.Header.Revision
}

// addUser adds a user who may read the keys with its name as their prefix.
func (e *etcd) addUser(name string) {
	e.t.Helper()
	read := clientv3.PermissionType(clientv3.PermRead)
	e.ok(e.client.RoleAdd(e.ctx(), name))
	e.ok(e.client.RoleGrantPermission(e.ctx(), name, name, clientv3.GetPrefixRangeEnd(name), read))
	e.ok(e.client.UserAdd(e.ctx(), name, nodetest.Password))
	e.ok(e.client.UserGrantRole(e.ctx(), name, name))
}

// enableAuth enables authentication, and connects as root.
func (e *etcd) enableAuth() {
	e.t.Helper()
	e.ok(e.client.UserAdd(e.ctx(), "root", nodetest.Password))
	e.ok(e.client.RoleAdd(e.ctx(), "root"))
	e.ok(e.client.UserGrantRole(e.ctx(), "root", "root"))
	e.ok(e.client.AuthEnable(e.ctx()))

	e.config.User = "root"
	e.config.Password = nodetest.Password
	e.client = dial(e.t, e.config)
}

// freeze raises the alarm CORRUPT for a member ID, as a migration does.
func (e *etcd) freeze(member uint64) {
	e.t.Helper()
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: pb.AlarmType_CORRUPT}
	e.ok(pb.NewMaintenanceClient(e.client.ActiveConnection()).Alarm(e.ctx(), alarm))
}

// wantAlarms checks for which member IDs there are alarms.
func (e *etcd) wantAlarms(want ...uint64) {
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

// wantFrozen checks that etcd rejects a write.
func (e *etcd) wantFrozen() {
	e.t.Helper()
	_, err := e.client.Put(e.ctx(), "after the cut-over", "v")
	wantError(e.t, err, "corrupt")
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

// describeKeys returns one line for each key at a revision; 0 is the current one.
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

// describe returns the revision, the keys, the leases, the users and the roles that a client of any cluster sees.
func describe(t *testing.T, client *clientv3.Client) []string {
	t.Helper()
	ctx := nodetest.Context(t)
	head, err := client.Get(ctx, "any")
	nodetest.NoError(t, err)
	lines := append(describeKeys(t, client, 0), fmt.Sprint("revision ", head.Header.Revision))

	leases, err := client.Leases(ctx)
	nodetest.NoError(t, err)
	for _, l := range leases.Leases {
		lease, err := client.TimeToLive(ctx, l.ID)
		nodetest.NoError(t, err)
		lines = append(lines, fmt.Sprintf("lease %x for %d s", l.ID, lease.GrantedTTL))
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

// wantSame compares two descriptions in any order, and reports the first difference.
func wantSame(t *testing.T, copied, source []string) {
	t.Helper()
	copied = append(slices.Sorted(slices.Values(copied)), "nothing more")
	source = append(slices.Sorted(slices.Values(source)), "nothing more")

	for i := range min(len(copied), len(source)) {
		if copied[i] != source[i] {
			t.Errorf("the copy differs from the source:\n have %s\n want %s", copied[i], source[i])
			return
		}
	}
}
