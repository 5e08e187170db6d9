//go:build integration

package integration

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// withFirstMember calls f with the simulated member in Pod 0, while holding the simulation's lock.
func (c *cluster) withFirstMember(f func(*member)) {
	c.suite.sim.withGroup(c.namespace, func(_ *group, members map[string]*process) { f(members[c.name+"-0"].member) })
}

// In a migration, the leader copies a running etcd cluster and follows its changes. At the cut-over, it freezes etcd
// and opens the new cluster. The members are simulated, so the test sets the progress itself.
func TestMigrationCutsOverOnRequest(t *testing.T) {
	const members = "{replicas: 3, image: 'raftsman:0.4.0'"
	const source = "endpoints: ['https://etcd:2379'], secretName: etcd, acceptAuthBypass: true"
	c := newCluster(t, members+", bootstrap: {migration: {"+source+"}}}")
	c.runOperator(t)

	// The migration starts only once the Secret with etcd's credentials exists.
	c.waitNotReady(t, api.ReasonMigrationFailing, "cannot read Secret etcd")
	c.create(t, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "etcd"},
		StringData: map[string]string{"username": "root", "ca.crt": "roots"},
	})
	id := c.waitNotReady(t, api.ReasonMigrating, "checking the source").Status.ClusterID

	// The member has received the settings from the spec and the Secret. A problem that it reports appears in the
	// status.
	c.withFirstMember(func(m *member) {
		r := admin.MigrateRequest{Source: m.source}
		checkEqual(t, "Source.User", r.Source.User, "root")
		checkEqual(t, "Source.CA", string(r.Source.CA), "roots")
		checkEqual(t, "Source.AcceptAuthBypass", r.Source.AcceptAuthBypass, true)
		if want := []string{"https://etcd:2379"}; !slices.Equal(r.Source.Endpoints, want) {
			t.Errorf("Source.Endpoints = %v, want %v", r.Source.Endpoints, want)
		}
		m.group().migration.Problem = "etcd has no leader"
	})
	c.waitNotReady(t, api.ReasonMigrationFailing, "etcd has no leader")

	// The copy has caught up, and waits for the user to request the cut-over.
	c.withFirstMember(func(m *member) {
		m.group().migration.Phase = admin.MigrationFollowing
		m.group().migration.Problem = ""
		m.group().migration.Revision = 40
		m.group().migration.SourceRevision = 42
	})
	r := c.waitNotReady(t, api.ReasonReadyForCutOver, "set spec.bootstrap.migration.cutOver")
	s := r.Status.Migration
	checkEqual(t, "Migration.Phase", s.Phase, "Following")
	checkEqual(t, "Migration.Revision", s.Revision, 40)
	checkEqual(t, "Migration.Lag", s.Lag, 2)
	checkEqual(t, "VotingMembers", r.Status.VotingMembers, 3)
	checkConditionNotTrue(t, r, api.ConditionAvailable)

	c.setSpec(t, members+", bootstrap: {migration: {"+source+", cutOver: true}}}")
	c.promoteOnRequest(t, "")
	r = c.waitReady(t)
	checkEqual(t, "Migration.Phase after the cut-over", r.Status.Migration.Phase, "Complete")
	checkEqual(t, "ClusterID after the cut-over", r.Status.ClusterID, id)
	c.checkSettledMembers(t, 3)
	c.checkStatusHistory(t)

	// The migration can now be removed from the spec, and a rollback of the manifest can bring back its first version.
	// The ID must stay the same, which shows that the migration does not run again.
	for _, spec := range []string{members + "}", members + ", bootstrap: {migration: {" + source + "}}}"} {
		c.setSpec(t, spec)
		checkEqual(t, "ClusterID with "+spec, c.waitReady(t).Status.ClusterID, id)
	}
}
