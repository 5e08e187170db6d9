//go:build integration

package migrate_test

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
	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/migrate"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/limit"
)

// target is the member that a migration creates.
type target struct {
	newcluster.Target
	t       *testing.T
	cluster *nodetest.Cluster
	config  node.Config
}

func newTarget(t *testing.T) *target {
	cluster := nodetest.NewCluster(t)
	config := cluster.NewConfig("a")
	member := nodetest.RestoreTarget(config)
	member.Cluster = 0xc1
	return &target{Target: member, t: t, cluster: cluster, config: config}
}

// start starts the member, and connects to it with the credentials for the source.
func (m *target) start(credentials etcdclient.Config) *clientv3.Client {
	m.t.Helper()
	m.cluster.Start(m.config)
	m.cluster.AwaitReady("a")
	return m.dial(credentials.User, credentials.Password)
}

func (m *target) dial(user, password string) *clientv3.Client {
	m.t.Helper()
	endpoints := []string{"http://" + m.cluster.Member("a").ClientAddress()}
	return dial(m.t, etcdclient.Config{Endpoints: endpoints, User: user, Password: password})
}

// wantCopyOf starts the member, and checks that it has the state of the source, and that the source is frozen.
func (m *target) wantCopyOf(source *etcd) *clientv3.Client {
	m.t.Helper()
	source.wantFrozen()
	client := m.start(source.config)
	wantSame(m.t, describe(m.t, client), describe(m.t, source.client))
	return client
}

// wantNoMember checks that no member starts on what a failed migration has left.
func (m *target) wantNoMember() {
	m.t.Helper()
	if _, err := m.cluster.TryStart(m.config); err == nil {
		m.t.Error("a member starts after a failed migration")
	}
}

// script acts at exact points of a migration, which waits for it. Each function is called once, and may be nil.
type script struct {
	// afterSnapshot is called when the source has taken its snapshot, before that is loaded.
	afterSnapshot func()
	// beforeComparison is called when the snapshot is loaded.
	beforeComparison func()
	// whenReady is called when all keys are equal. The cut-over is requested afterwards.
	whenReady func()
	// beforeFreeze is called at the last moment at which the source accepts writes.
	beforeFreeze func()
	// onProblem is called for the first problem in the status.
	onProblem func()

	progress *progress.Reporter
	// status is the newest one.
	status admin.Migration
}

// run migrates on the test's goroutine.
func (s *script) run(ctx context.Context, source etcdclient.Config, to *target) (revision int64, err error) {
	return migrate.Run(ctx, migrate.Config{
		Source:   source,
		Target:   to.Target,
		CutOver:  s.cutOver,
		Report:   s.report,
		Progress: s.progress,
	})
}

func (s *script) report(status admin.Migration) {
	s.status = status
	switch {
	case status.Problem != "":
		callOnce(&s.onProblem)
	case status.Phase == admin.MigrationCopying && status.CopiedBytes > 0:
		callOnce(&s.afterSnapshot)
	case status.Phase == admin.MigrationComparing:
		callOnce(&s.beforeComparison)
	case status.Phase == admin.MigrationFollowing:
		callOnce(&s.whenReady)
	}
}

func (s *script) cutOver() bool {
	if s.status.Phase == admin.MigrationCuttingOver {
		callOnce(&s.beforeFreeze)
		return true
	}
	return s.status.Phase == admin.MigrationFollowing
}

func callOnce(f *func()) {
	if call := *f; call != nil {
		*f = nil
		call()
	}
}

// writeUntilRejected changes keys in the background until a write fails. wait returns the revision of the last
// acknowledged write, and that failure.
func writeUntilRejected(ctx context.Context, client *clientv3.Client) (wait func() (int64, error)) {
	var revision int64
	failed := make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			r, err := client.Txn(ctx).Then(
				clientv3.OpPut(fmt.Sprint("load/", i%50), fmt.Sprint(i)),
				clientv3.OpDelete(fmt.Sprint("load/", (i+7)%50)),
			).Commit()
			if err != nil {
				failed <- err
				return
			}
			revision = r.Header.Revision
		}
	}()

	return func() (int64, error) {
		err := <-failed
		return revision, err
	}
}

// TestMigrationUnderWrites changes the source all the time, and in other ways at each step. The new cluster has the
// same keys, revisions, history, leases and users, and continues with the next revision.
func TestMigrationUnderWrites(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.addUser("early")
	source.enableAuth()

	const manyKeys = 2500 // more than one page of the comparison
	source.putMany(manyKeys)
	source.ok(source.client.Compact(source.ctx(), source.revision()))
	revoked := source.grant(time.Hour)
	source.put("revoked", "v", clientv3.WithLease(revoked))
	source.put("leased", "v", clientv3.WithLease(source.grant(2*time.Hour)))
	source.put("\x00\xff", "")
	source.grant(3 * time.Hour) // without keys

	past := source.revision()
	pastKeys := describeKeys(t, source.client, past)
	source.put("many/00001", "changed")

	waitForWriter := writeUntilRejected(source.ctx(), source.client)
	steps := &script{
		afterSnapshot: func() {
			source.ok(source.client.Delete(source.ctx(), "many/0001", clientv3.WithPrefix()))
			source.ok(source.client.Compact(source.ctx(), past+1))
		},
		beforeComparison: func() { source.ok(source.client.Revoke(source.ctx(), revoked)) },
		whenReady:        func() { source.addUser("late") },
		beforeFreeze:     func() { source.put("last", "v", clientv3.WithLease(source.grant(4*time.Hour))) },
	}
	to := newTarget(t)
	revision, err := steps.run(nodetest.Context(t), source.config, to)
	nodetest.NoError(t, err)

	acknowledged, err := waitForWriter()
	wantError(t, err, "corrupt")
	if revision != source.revision() || revision < acknowledged {
		t.Errorf("the copy has revision %d, the source %d, and a writer %d", revision, source.revision(), acknowledged)
	}
	if steps.status.ComparedKeys < manyKeys-10 {
		t.Errorf("only %d keys were compared", steps.status.ComparedKeys)
	}

	client := to.wantCopyOf(source)
	wantSame(t, describeKeys(t, client, past), pastKeys)
	for _, user := range []string{"early", "late"} {
		nodetest.Expect(t, nil)(to.dial(user, nodetest.Password).Get(nodetest.Context(t), user))
	}

	next, err := client.Put(nodetest.Context(t), "next", "v")
	nodetest.NoError(t, err)
	if next.Header.Revision != revision+1 {
		t.Errorf("the first write after revision %d has revision %d", revision, next.Header.Revision)
	}
}

// TestHistoryBeyondTheLimits: a key that is too long, but deleted, costs only the history. An odd permission costs
// nothing.
func TestHistoryBeyondTheLimits(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	long := strings.Repeat("k", limit.KeyBytes+1)
	source.put("leased", "v", clientv3.WithLease(source.grant(time.Hour)))
	source.put(long, "v")
	source.ok(source.client.Delete(source.ctx(), long))

	const unknownAccess = 7
	source.ok(source.client.RoleAdd(source.ctx(), "odd"))
	source.ok(source.client.RoleGrantPermission(source.ctx(), "odd", "a", "", unknownAccess))

	steps := &script{whenReady: func() { source.put("later", "v") }}
	to := newTarget(t)
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, to))
	wantSame(t, describeKeys(t, to.start(source.config), 0), describeKeys(t, source.client, 0))

	findings := errors.New(strings.Join(steps.status.Findings, "; "))
	wantError(t, findings, "watchers cannot resume")
	wantError(t, findings, `the permission of role "odd"`)
}

func TestProgress(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.putMany(150)
	source.ok(source.client.Compact(source.ctx(), source.revision()))
	source.putMany(300) // in three revisions

	var out strings.Builder
	steps := &script{progress: progress.New(&out)}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, newTarget(t)))

	for _, want := range []string{"KiB in", "loading: 150 keys", "history: 3 revisions", "comparing: 300 keys"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

func TestProgressWithoutCompaction(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.putMany(300)

	var out strings.Builder
	steps := &script{progress: progress.New(&out)}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, newTarget(t)))

	text := out.String()
	if strings.Contains(text, "loading: 0 keys") || !strings.Contains(text, "comparing: 300 keys") {
		t.Errorf("the output does not show that 300 keys were copied:\n%s", text)
	}
}

// TestSourceRestarts: the migration waits for the source, and misses none of its writes.
func TestSourceRestarts(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.put("before", "v")

	steps := &script{whenReady: func() {
		source.stop()
		source.start()
		source.put("after", "v")
	}}
	to := newTarget(t)
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, to))
	to.wantCopyOf(source)
}

// TestSourceIsReplaced: the source continues with other data than its snapshot had. The migration fails, and leaves the
// source writable.
func TestSourceIsReplaced(t *testing.T) {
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

			steps := &script{beforeComparison: func() { source.replaceData(replacement) }}
			to := newTarget(t)
			_, err := steps.run(nodetest.Context(t), source.config, to)
			wantError(t, err, test.want)
			to.wantNoMember()
			source.wantAlarms()
		})
	}
}

// TestUsersChangeDuringTheCutOver: the copy would lack the change, so the source is unfrozen until the next try.
func TestUsersChangeDuringTheCutOver(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	ctx, interrupt := context.WithCancel(nodetest.Context(t))
	defer interrupt()

	steps := &script{beforeFreeze: func() { source.addUser("late") }}
	steps.onProblem = func() {
		wantError(t, errors.New(steps.status.Problem), "users or roles have changed")
		source.put("writable again", "v")
		interrupt()
	}
	to := newTarget(t)
	_, err := steps.run(ctx, source.config, to)
	wantError(t, err, "interrupted")
	to.wantNoMember()

	nodetest.Expect(t, nil)(new(script).run(nodetest.Context(t), source.config, to))
	to.wantCopyOf(source)
}

// TestTwoMigrationsCutOver: another migration freezes the source at the last moment. This one gives up and removes only
// its own alarm, because two new clusters must not both accept writes.
func TestTwoMigrationsCutOver(t *testing.T) {
	t.Parallel()
	const otherMember = 0xabc
	source := startEtcd(t, "source")

	steps := &script{beforeFreeze: func() { source.freeze(otherMember) }}
	to := newTarget(t)
	_, err := steps.run(nodetest.Context(t), source.config, to)
	wantError(t, err, "another migration has frozen it")
	to.wantNoMember()
	source.wantAlarms(otherMember)
}

// TestRepeatedMigration: an attempt removes the alarm of an earlier one that was killed. After a success, another
// attempt must leave the source frozen.
func TestRepeatedMigration(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	to := newTarget(t)

	killed := errors.New("killed")
	nodetest.Expect(t, killed)(newcluster.Import(to.Target, func(in *newcluster.Importer) error {
		source.freeze(uint64(in.Member))
		return killed
	}))

	steps := &script{afterSnapshot: func() { source.put("writable again", "v") }}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), source.config, to))

	nodetest.Expect(t, datadir.ErrImported)(new(script).run(nodetest.Context(t), source.config, to))
	to.wantCopyOf(source)
}

// TestRelease: it removes the alarm of a migration that has died, and never the alarm of one that has finished.
func TestRelease(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	to := newTarget(t)

	killed := errors.New("killed")
	nodetest.Expect(t, killed)(newcluster.Import(to.Target, func(in *newcluster.Importer) error {
		source.freeze(uint64(in.Member))
		return killed
	}))
	nodetest.NoError(t, migrate.Release(nodetest.Context(t), source.config, to.Target))
	source.wantAlarms()

	nodetest.Expect(t, nil)(new(script).run(nodetest.Context(t), source.config, to))
	nodetest.Expect(t, datadir.ErrImported)(nil, migrate.Release(nodetest.Context(t), source.config, to.Target))
	to.wantCopyOf(source)
}

// TestEndpointThatIsDown: one member that does not answer is a finding, and does not prevent the migration.
func TestEndpointThatIsDown(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.put("k", "v")
	down := "http://" + nodetest.FreeAddress(t)

	steps := &script{}
	to := newTarget(t)
	both := etcdclient.Config{Endpoints: []string{down, source.endpoint()}}
	nodetest.Expect(t, nil)(steps.run(nodetest.Context(t), both, to))
	to.wantCopyOf(source)

	namesIt := func(finding string) bool { return strings.HasPrefix(finding, down+" does not answer") }
	if !slices.ContainsFunc(steps.status.Findings, namesIt) {
		t.Errorf("the findings are %q", steps.status.Findings)
	}
}
