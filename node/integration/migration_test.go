package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/migrate"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/progress"
)

// A migration copies a running cluster (the source) into the data directory of a new member. It loads a snapshot,
// follows the later writes, and compares all keys. For the cut-over it freezes the source with the CORRUPT alarm, so
// that the source rejects writes. This file has the helpers for all migration tests, and the one test that needs no
// etcd.

// migrationTarget is the member that a migration creates.
type migrationTarget struct {
	newcluster.Target
	t       *testing.T
	cluster *nodetest.Cluster
	config  node.Config
}

func newMigrationTarget(t *testing.T) *migrationTarget {
	cluster := nodetest.NewCluster(t)
	config := cluster.NewConfig("a")
	member := nodetest.RestoreTarget(config)
	member.Cluster = 0xc1
	return &migrationTarget{Target: member, t: t, cluster: cluster, config: config}
}

// start starts the member, and connects to it with the credentials for the source.
func (m *migrationTarget) start(credentials etcdclient.Config) *clientv3.Client {
	m.t.Helper()
	m.cluster.Start(m.config)
	m.cluster.AwaitReady("a")
	return m.dial(credentials.User, credentials.Password)
}

func (m *migrationTarget) dial(user, password string) *clientv3.Client {
	m.t.Helper()
	endpoints := []string{"http://" + m.cluster.Member("a").ClientAddress()}
	return dialEtcdClient(m.t, etcdclient.Config{Endpoints: endpoints, User: user, Password: password}, endpoints...)
}

// checkCopyOf checks that the source is frozen (rejects writes), starts the member, and checks that it has the source's
// state.
func (m *migrationTarget) checkCopyOf(source *migrationSource) *clientv3.Client {
	m.t.Helper()
	source.checkFrozen()
	client := m.start(source.config)
	checkSameState(m.t, describeCluster(m.t, client), describeCluster(m.t, source.client))
	return client
}

// checkNoMemberStarts checks that no member starts on the directory that a failed migration has left behind.
func (m *migrationTarget) checkNoMemberStarts() {
	m.t.Helper()
	if _, err := m.cluster.TryStart(m.config); err == nil {
		m.t.Error("a member started after a failed migration, want an error")
	}
}

// migrationScript runs a migration, and calls hooks at exact points of it. The migration waits for each hook to return.
// Each hook is called at most once, and may be nil.
type migrationScript struct {
	// afterSnapshot is called when the source has taken its snapshot, before the snapshot is loaded.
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
	// status is the latest status that the migration has reported.
	status admin.Migration
}

// run migrates on the test's goroutine.
func (s *migrationScript) run(
	ctx context.Context, source etcdclient.Config, to *migrationTarget,
) (revision int64, err error) {
	return migrate.Run(ctx, migrate.Config{
		Source:   source,
		Target:   to.Target,
		CutOver:  s.cutOver,
		Report:   s.report,
		Progress: s.progress,
	})
}

// report receives each status of the migration, and calls the hook for its phase.
func (s *migrationScript) report(status admin.Migration) {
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

// cutOver tells the migration whether to cut over, which it should as soon as it follows the source. The migration asks
// once more in the phase CuttingOver, just before it freezes the source.
func (s *migrationScript) cutOver() bool {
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

// This test runs all steps of a migration without an external program. The source changes at each step, and the new
// cluster must have the same keys, revisions, leases and users. migration_from_etcd_test.go covers the failures.
func TestMigrationFromRaftsman(t *testing.T) {
	t.Parallel()
	source := startRaftsmanSource(t)
	source.addUser("reader")
	source.enableAuth()
	source.putMany(200)
	source.put("leased", "v", clientv3.WithLease(source.grant(time.Hour)))

	waitForWriter := writeUntilRejected(source.ctx(), source.client)
	steps := &migrationScript{
		afterSnapshot: func() {
			source.requireSuccess(source.client.Delete(source.ctx(), "many/0001", clientv3.WithPrefix()))
		},
		beforeComparison: func() { source.put("many/00002", "changed") },
		whenReady:        func() { source.addUser("late") },
		beforeFreeze:     func() { source.put("last", "v", clientv3.WithLease(source.grant(2*time.Hour))) },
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
	to.checkCopyOf(source)
	checkContains(t, "Findings", strings.Join(steps.status.Findings, "; "), "the snapshot has no history")
}
