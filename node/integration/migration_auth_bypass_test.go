//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/nodetest"
)

// A migration freezes its source with the CORRUPT alarm during the cut-over. With that alarm, etcd 3.5 before 3.5.36
// stops checking permissions (the auth bypass). A migration must therefore reject a source that has authentication
// enabled and may have a member with such a version, unless the user accepts the risk.
//
// If a member does not respond, its version is unknown. The source is then safe only if the other members rule out etcd
// 3.5: they report the storage version 3.6, or run 3.7, which cannot share a cluster with 3.5.

// proxyWithVersion starts a proxy that makes a real etcd appear to have the given versions.
func proxyWithVersion(source *migrationSource, version, storageVersion string) *sourceProxy {
	old := &sourceProxy{source: source, storageVersion: storageVersion}
	old.version.Store(version)
	return startSourceProxy(old)
}

// addUnstartedMember adds a member that never starts, so that its version is unknown. It is a learner, so that it does
// not count towards the quorum.
func (e *migrationSource) addUnstartedMember() {
	e.t.Helper()
	e.requireSuccess(e.client.MemberAddAsLearner(e.ctx(), []string{"http://" + nodetest.FreeAddress(e.t)}))
}

func TestMigrationRefusesAuthBypass(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.enableAuth()

	for _, version := range []string{"3.5.9", "3.5.35", "3.5"} {
		old := proxyWithVersion(source, version, "")
		checkMigrationRejected(t, old.config(), "runs etcd "+version+": once the cut-over")
	}

	// These versions are safe themselves, but the unstarted member might run an affected version.
	source.addUnstartedMember()
	for _, version := range []string{"3.5.36", "3.6.0"} {
		checkMigrationRejected(t, proxyWithVersion(source, version, "").config(), "is unknown: once the cut-over")
	}

	// No rejected migration has left an alarm behind.
	source.checkAlarms()
}

func TestMigratesWithoutAuthBypass(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		version, storageVersion string
		noAuth, unstartedMember bool
	}{
		"fixed":                    {version: "3.5.36"},
		"no authentication":        {version: "3.5.9", noAuth: true},
		"all members upgraded":     {version: "3.6.0", storageVersion: "3.6.0", unstartedMember: true},
		"two minor versions later": {version: "3.7.0", unstartedMember: true},
	} {
		t.Run(name, func(t *testing.T) {
			source := startEtcd(t, "source")
			if !test.noAuth {
				source.enableAuth()
			}
			if test.unstartedMember {
				source.addUnstartedMember()
			}

			config := proxyWithVersion(source, test.version, test.storageVersion).config()
			nodetest.Expect(t, nil)(new(migrationScript).run(nodetest.Context(t), config, newMigrationTarget(t)))
		})
	}
}

// If the source becomes vulnerable while its data is being copied, the migration fails without freezing it.
func TestAuthBypassArisesDuringTheCopy(t *testing.T) {
	t.Parallel()
	t.Run("authentication enabled", func(t *testing.T) {
		source := startEtcd(t, "source")
		checkNoCutOver(t, proxyWithVersion(source, "3.5.9", ""), source.enableAuth)
	})
	t.Run("member downgraded", func(t *testing.T) {
		source := startEtcd(t, "source")
		source.enableAuth()
		old := proxyWithVersion(source, "3.5.36", "")
		checkNoCutOver(t, old, func() { old.version.Store("3.5.9") })
	})
}

// checkNoCutOver runs a migration that calls whenReady before the cut-over, and checks that it then fails because of
// the auth bypass, without freezing the source.
func checkNoCutOver(t *testing.T, old *sourceProxy, whenReady func()) {
	t.Helper()
	steps := &migrationScript{
		whenReady:    whenReady,
		beforeFreeze: func() { t.Error("the migration is about to freeze the source, want it to fail first") },
	}
	to := newMigrationTarget(t)

	_, err := steps.run(nodetest.Context(t), old.config(), to)
	checkErrorContains(t, "migration", err, "--accept-auth-bypass")
	to.checkNoMemberStarts()
	old.source.checkAlarms()
}

// The user reads the reason for the rejection in the status, and accepts the risk.
func TestMigrationProceedsOnceAuthBypassIsAccepted(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.enableAuth()
	config := proxyWithVersion(source, "3.5.9", "").config()
	m := startManagedMigration(t, "a")
	nodetest.NoError(t, m.SetAccess("a", true))

	refused := admin.Source{Endpoints: config.Endpoints, User: config.User, Password: config.Password}
	m.setSource(&refused)
	m.await("the refusal is reported", func(st admin.Status) bool {
		return strings.Contains(st.Migration.Problem, "bootstrap.migration.acceptAuthBypass")
	})

	accepted := refused
	accepted.AcceptAuthBypass = true
	m.setSource(&accepted)
	m.awaitFollowing(source)
	warns := func(finding string) bool { return strings.Contains(finding, "stop etcd right after the cut-over") }
	if findings := m.Status("a").Migration.Findings; !slices.ContainsFunc(findings, warns) {
		t.Errorf("Findings = %q, want the advice to stop etcd right after the cut-over", findings)
	}

	m.cutOver()
	m.awaitPromotion()
	source.checkFrozen()
	client := dialEtcdClient(t, config, clientEndpoint(m.Cluster, "a"))
	checkSameState(t, describeKeys(t, client, 0), describeKeys(t, source.client, 0))
}
