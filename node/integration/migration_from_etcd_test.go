//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/migrate"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/store/limit"
)

// These tests migrate from a real etcd (the source). A migration copies a snapshot, follows the later writes, and
// compares all keys. For the cut-over it freezes the source with the CORRUPT alarm, so that the source rejects writes.
//
// A migrationScript (in migration_test.go) runs a migration, and calls the test's hooks between these steps.
// checkCopyOf checks that the source is frozen, and that the new member starts with the same state. checkAlarms without
// arguments checks that the source has no alarm. A "finding" is a warning in the migration's status.

// startEtcd starts an empty single-member etcd. Two instances with the same token have the same IDs, so they look like
// members of one cluster.
func startEtcd(t *testing.T, token string) *migrationSource {
	t.Helper()
	const advertisedPeer = "http://127.0.0.1:1" // the IDs depend on it, and no member dials it
	e := newEtcd(t)
	e.flags = []string{
		"--initial-advertise-peer-urls=" + advertisedPeer,
		"--initial-cluster=default=" + advertisedPeer,
		"--initial-cluster-token=" + token,
		"--heartbeat-interval=20",
		"--election-timeout=200",
	}
	e.start()
	return e
}

// startEtcdCluster starts three members of etcd. It returns the cluster, and its members with the leader first.
func startEtcdCluster(t *testing.T) (cluster *migrationSource, members []*migrationSource) {
	t.Helper()
	cluster = &migrationSource{t: t}
	var peers []string
	for i := range 3 {
		m := newEtcd(t)
		m.flags = []string{fmt.Sprint("--name=m", i), "--initial-advertise-peer-urls=" + m.peerURL}
		members = append(members, m)
		peers = append(peers, fmt.Sprintf("m%d=%s", i, m.peerURL))
	}

	for _, m := range members {
		m.flags = append(m.flags, "--initial-cluster="+strings.Join(peers, ","))
		m.launch()
	}
	for i, m := range members {
		m.connect()
		status, err := m.client.Status(m.ctx(), m.endpoint())
		nodetest.NoError(t, err)
		if status.Leader == status.Header.MemberId {
			members[0], members[i] = m, members[0]
		}
	}

	for _, m := range members {
		cluster.config.Endpoints = append(cluster.config.Endpoints, m.endpoint())
	}
	cluster.client = dialEtcdClient(t, cluster.config, cluster.config.Endpoints...)
	return cluster, members
}

// newEtcd returns a member that does not run yet.
func newEtcd(t *testing.T) *migrationSource {
	return &migrationSource{
		t:       t,
		config:  endpointsOf("http://" + nodetest.FreeAddress(t)),
		peerURL: "http://" + nodetest.FreeAddress(t),
		dataDir: t.TempDir(),
	}
}

// start starts the process, and waits until it serves reads.
func (e *migrationSource) start() {
	e.t.Helper()
	e.launch()
	e.connect()
}

func (e *migrationSource) launch() {
	e.t.Helper()
	e.stop = programs.Start(e.t, "etcd", append(e.flags,
		"--data-dir="+e.dataDir,
		"--listen-client-urls="+e.endpoint(),
		"--advertise-client-urls="+e.endpoint(),
		"--listen-peer-urls="+e.peerURL,
		"--bcrypt-cost=4",
		"--unsafe-no-fsync",
		"--log-level=error",
	)...)
}

func (e *migrationSource) connect() {
	e.t.Helper()
	nodetest.Eventually(e.t, "etcd answers", func() error {
		_, err := e.config.Members(e.t.Context())
		return err
	})
	e.client = dialEtcdClient(e.t, e.config, e.endpoint())
	e.revision()
}

// replaceData restarts etcd on the data directory of other, as after a restore from a backup.
func (e *migrationSource) replaceData(other *migrationSource) {
	e.t.Helper()
	e.stop()
	other.stop()
	e.dataDir = other.dataDir
	e.start()
}

// This test writes to the source continuously, and makes further changes at each step of the migration. The new cluster
// must have the same keys, revisions, history, leases and users, and continue with the next revision.
func TestMigrationUnderWrites(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.addUser("early")
	source.enableAuth()

	const manyKeys = 2500 // more than one page of the comparison
	source.putMany(manyKeys)
	source.requireSuccess(source.client.Compact(source.ctx(), source.revision()))
	revoked := source.grant(time.Hour)
	source.put("revoked", "v", clientv3.WithLease(revoked))
	source.put("leased", "v", clientv3.WithLease(source.grant(2*time.Hour)))
	source.put("\x00\xff", "")
	source.grant(3 * time.Hour) // without keys

	// Remember an earlier revision. The source will compact it after the snapshot, but the copy must still have it.
	past := source.revision()
	pastKeys := describeKeys(t, source.client, past)
	source.put("many/00001", "changed")

	waitForWriter := writeUntilRejected(source.ctx(), source.client)
	steps := &migrationScript{
		afterSnapshot: func() {
			source.requireSuccess(source.client.Delete(source.ctx(), "many/0001", clientv3.WithPrefix()))
			source.requireSuccess(source.client.Compact(source.ctx(), past+1))
		},
		beforeComparison: func() { source.requireSuccess(source.client.Revoke(source.ctx(), revoked)) },
		whenReady:        func() { source.addUser("late") },
		beforeFreeze:     func() { source.put("last", "v", clientv3.WithLease(source.grant(4*time.Hour))) },
	}
	to := newMigrationTarget(t)
	revision, err := steps.run(nodetest.Context(t), source.config, to)
	nodetest.NoError(t, err)

	acknowledged, err := waitForWriter()
	checkErrorContains(t, "last write to the source", err, "corrupt")
	checkEqual(t, "revision of the copy", revision, source.revision())
	if revision < acknowledged {
		t.Errorf("revision of the copy = %d, want at least the acknowledged revision %d", revision, acknowledged)
	}

	// Ten keys, many/00010 to many/00019, were deleted.
	if steps.status.ComparedKeys < manyKeys-10 {
		t.Errorf("ComparedKeys = %d, want at least %d", steps.status.ComparedKeys, manyKeys-10)
	}

	client := to.checkCopyOf(source)
	checkSameState(t, describeKeys(t, client, past), pastKeys)
	for _, user := range []string{"early", "late"} {
		nodetest.Expect(t, nil)(to.dial(user, nodetest.Password).Get(nodetest.Context(t), user))
	}

	next, err := client.Put(nodetest.Context(t), "next", "v")
	nodetest.NoError(t, err)
	if next.Header.Revision != revision+1 {
		t.Errorf("revision of the first write = %d, want %d", next.Header.Revision, revision+1)
	}
}

// If a key that is too long has been deleted, the migration only drops the history. A permission of an unknown type is
// reported as a finding, and does not stop the migration.
func TestMigrationOfHistoryBeyondTheLimits(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	long := strings.Repeat("k", limit.KeyBytes+1)
	source.put("leased", "v", clientv3.WithLease(source.grant(time.Hour)))
	source.put(long, "v")
	source.requireSuccess(source.client.Delete(source.ctx(), long))

	const unknownAccess = 7
	source.requireSuccess(source.client.RoleAdd(source.ctx(), "odd"))
	source.requireSuccess(source.client.RoleGrantPermission(source.ctx(), "odd", "a", "", unknownAccess))

	steps := &migrationScript{whenReady: func() { source.put("later", "v") }}
	to := newMigrationTarget(t)
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, to))
	checkSameState(t, describeKeys(t, to.start(source.config), 0), describeKeys(t, source.client, 0))

	findings := strings.Join(steps.status.Findings, "; ")
	checkContains(t, "Findings", findings, "watchers cannot resume", `the permission of role "odd"`)
}

// The progress output counts the keys in the snapshot at its compacted revision, the later revisions, and the keys that
// are compared.
func TestMigrationProgress(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.putMany(150)
	source.requireSuccess(source.client.Compact(source.ctx(), source.revision()))
	source.putMany(300) // in three revisions

	var out strings.Builder
	steps := &migrationScript{progress: progress.New(&out)}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, newMigrationTarget(t)))

	for _, want := range []string{"KiB in", "loading: 150 keys", "history: 3 revisions", "comparing: 300 keys"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

// If the source was never compacted, all its keys come from the history. The output must not suggest an empty copy.
func TestMigrationProgressWithoutCompaction(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.putMany(300)

	var out strings.Builder
	steps := &migrationScript{progress: progress.New(&out)}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, newMigrationTarget(t)))

	text := out.String()
	if strings.Contains(text, "loading: 0 keys") || !strings.Contains(text, "comparing: 300 keys") {
		t.Errorf("the output does not show that 300 keys were copied:\n%s", text)
	}
}

// The migration waits for a source that restarts, and misses none of its writes.
func TestMigrationSourceRestarts(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.put("before", "v")

	steps := &migrationScript{whenReady: func() {
		source.stop()
		source.start()
		source.put("after", "v")
	}}
	to := newMigrationTarget(t)
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, to))
	to.checkCopyOf(source)
}

// The source continues with different data than its snapshot had. The migration must fail, and leave the source
// writable.
func TestMigrationSourceIsReplaced(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		writes []string // instead of a=1 and b=1
		want   string
	}{
		"other value":    {[]string{"a=1", "b=2"}, `differs from the source at revision 3, at or before key "b"`},
		"lower revision": {[]string{"a=1"}, "gone back from revision 3 to 2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := startEtcd(t, "source")
			source.put("a", "1")
			source.put("b", "1")

			replacement := startEtcd(t, "source")
			for _, write := range test.writes {
				key, value, _ := strings.Cut(write, "=")
				replacement.put(key, value)
			}

			steps := &migrationScript{beforeComparison: func() { source.replaceData(replacement) }}
			to := newMigrationTarget(t)
			_, err := steps.run(nodetest.Context(t), source.config, to)
			checkErrorContains(t, "migration", err, test.want)
			to.checkNoMemberStarts()
			source.checkAlarms()
		})
	}
}

// If users change during the cut-over, the copy would miss the change. The migration therefore unfreezes the source
// until its next attempt.
func TestUsersChangeDuringTheCutOver(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	ctx, interrupt := context.WithCancel(nodetest.Context(t))
	defer interrupt()

	steps := &migrationScript{beforeFreeze: func() { source.addUser("late") }}
	steps.onProblem = func() {
		checkContains(t, "Problem", steps.status.Problem, "users or roles have changed")
		source.checkWritable()
		interrupt()
	}
	to := newMigrationTarget(t)
	_, err := steps.run(ctx, source.config, to)
	checkErrorContains(t, "migration", err, "interrupted")
	to.checkNoMemberStarts()

	// A new migration into the same directory succeeds.
	nodetest.Expect(t, nil)(new(migrationScript).run(nodetest.Context(t), source.config, to))
	to.checkCopyOf(source)
}

// Another migration freezes the source at the last moment. This migration must give up and remove only its own alarm,
// because two new clusters must not both accept writes.
func TestMigrationYieldsToConcurrentCutOver(t *testing.T) {
	t.Parallel()
	const otherMember = 0xabc
	source := startEtcd(t, "source")

	steps := &migrationScript{beforeFreeze: func() { source.freeze(otherMember) }}
	to := newMigrationTarget(t)
	_, err := steps.run(nodetest.Context(t), source.config, to)
	checkErrorContains(t, "migration", err, "another migration has frozen it")
	to.checkNoMemberStarts()
	source.checkAlarms(otherMember)
}

// A migration removes the alarm of an earlier attempt that was killed. After a successful migration, another attempt
// must leave the source frozen.
func TestRepeatedMigrationRemovesOnlyStaleAlarm(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	to := newMigrationTarget(t)

	// Simulate the killed attempt: an unfinished import, and an alarm with the ID of its member.
	killed := errors.New("killed")
	nodetest.Expect(t, killed)(newcluster.Import(to.Target, func(in *newcluster.Importer) error {
		source.freeze(uint64(in.Member))
		return killed
	}))

	steps := &migrationScript{afterSnapshot: source.checkWritable}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, to))

	nodetest.Expect(t, datadir.ErrImported)(new(migrationScript).run(nodetest.Context(t), source.config, to))
	to.checkCopyOf(source)
}

// migrate.Release removes the alarm of a migration that has died, but never the alarm of a migration that has finished.
func TestMigrationReleasesItsSource(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	to := newMigrationTarget(t)

	// Simulate the dead migration: an unfinished import, and an alarm with the ID of its member.
	killed := errors.New("killed")
	nodetest.Expect(t, killed)(newcluster.Import(to.Target, func(in *newcluster.Importer) error {
		source.freeze(uint64(in.Member))
		return killed
	}))
	nodetest.NoError(t, migrate.Release(nodetest.Context(t), source.config, to.Target))
	source.checkAlarms()

	nodetest.Expect(t, nil)(new(migrationScript).run(nodetest.Context(t), source.config, to))
	nodetest.Expect(t, datadir.ErrImported)(nil, migrate.Release(nodetest.Context(t), source.config, to.Target))
	to.checkCopyOf(source)
}

// One unreachable member is reported as a finding, and does not prevent the migration.
func TestMigrationWithAnEndpointDown(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.put("k", "v")
	down := "http://" + nodetest.FreeAddress(t)

	steps := &migrationScript{}
	to := newMigrationTarget(t)
	both := etcdclient.Config{Endpoints: []string{down, source.endpoint()}}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), both, to))
	to.checkCopyOf(source)

	namesIt := func(finding string) bool { return strings.HasPrefix(finding, down+" does not answer") }
	if !slices.ContainsFunc(steps.status.Findings, namesIt) {
		t.Errorf("Findings = %q, want one that says that %s does not answer", steps.status.Findings, down)
	}
}

func TestManagedMigrationFromEtcd(t *testing.T) {
	t.Parallel()
	checkManagedMigration(t, startEtcd(t, "source"))
}

func TestMigrationFromEtcdChecksOnlyItsOwnCredentials(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "clients")
	to := nodetest.NewTLSCluster(t)
	m := startManagedMigrationIn(t, to.Cluster, to.WithTLS, "x")
	nodetest.NoError(t, m.SetAccess("x", true))
	m.setSource(&admin.Source{Endpoints: source.config.Endpoints})

	const unchecked = "the source's clients are unchecked, because etcd"
	m.awaitClientFindings(unchecked, "like this migration, without a certificate: the port requires TLS")

	to.RollOut(map[string][]byte{pki.FileClientMode: []byte(pki.ModeAllow)}, func() {})
	m.awaitClientFindings(unchecked, "like this migration, without a certificate: it requires a user")

	nodetest.NoError(t, m.SetAccess("x", false))
	m.awaitClientFindings(unchecked)
}
