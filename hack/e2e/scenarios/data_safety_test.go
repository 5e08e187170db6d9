package scenarios

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// storeService is the address of the load, whatever serves it. Its parameters are the namespace and the selector.
const storeService = "{apiVersion: v1, kind: Service, metadata: {namespace: %s, name: store}, spec: {selector: " +
	"{%s}, ports: [{port: 2379}]}}"

// dataSafety moves one recorded load through a migration from etcd, backups and the archive, a recovery and a restore.
// Leaders, the operator and the object store are killed on the way. The whole history must be linearizable, so no step
// may lose a write.
func (s *suite) dataSafety(t *testing.T) {
	s.objectStore(t)
	c := s.newDeployment(t, "data-safety", name).withoutBackups(t)
	c.plainClients = true
	c.set(t, "spec: {tls: {clients: Disable}, access: null, anonymousAccess: true}")
	c.apply(t, egressToSource, "-n", c.namespace)
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(etcdManifest, c.namespace))
	c.apply(t, fmt.Sprintf(storeService, c.namespace, "app: etcd"))
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "pod/etcd-0", "--timeout=2m")
	store := c.cluster
	store.name = "store"
	r := store.load(t)
	c.migrateWithFaults(t, r)
	c.runDocs(t, docMigrated)
	c.set(t, "spec: {bootstrap: null}")
	c.checkAfterGuide(t)
	c.backUpWithFaults(t, r)
	first := c.get(t).Status.ClusterID
	c.recoverWithFaults(t, r)
	c.restoreWithFaults(t, r, first)
	c.checkAfterGuide(t)
	r.awaitWrites(300)
	r.stop()
}

// killingOperator runs an operation, and kills the operator at the first step that reports one of the reasons.
func (c cluster) killingOperator(t *testing.T, operation func(), reasons ...string) {
	t.Helper()
	c.killingAtEachStep(t, 1, false, operation, func(ctx context.Context, moment string) (bool, error) {
		if !slices.Contains(reasons, condition(c.get(t), api.ConditionProgressing).Reason) {
			return false, nil
		}
		return true, c.killOperator(ctx, moment)
	})
}

func (c cluster) patchSpec(t *testing.T, spec string) {
	t.Helper()
	c.kubectl(t, "patch", "-n", c.namespace, "raftcluster/"+c.name, "--type=merge", "-p", "spec: "+spec)
}

func (d *deployment) migrateWithFaults(t *testing.T, r runningLoad) {
	d.installFromDocs(t, docCopy)
	d.upgrade(t, "--set=spec.bootstrap.migration.endpoints[0]=http://etcd-0.etcd:1")
	d.awaitCondition(t, api.ConditionProgressing, api.ReasonMigrationFailing, "check the endpoints")
	d.upgrade(t)
	d.awaitCondition(t, api.ConditionProgressing, api.ReasonReadyForCutOver, "")
	d.kill(t, d.pod(0).Name)
	if err := d.killOperator(t.Context(), "while the copy begins again"); err != nil {
		t.Fatal(err)
	}

	d.until(t, "the copy follows again", d.checkFollowing)
	r.during(outage, "cut-over from etcd", func() {
		d.runDocs(t, docCutOver)
		d.kubectl(t, "delete", "pod", "-n", d.namespace, "etcd-0")
		d.apply(t, fmt.Sprintf(storeService, d.namespace, api.LabelCluster+": "+d.name))
		r.awaitWrites(200)
	})

	if live := d.awaitReady(t, 3); live.Status.Migration.Phase != "Complete" {
		t.Errorf("status.migration is %+v", live.Status.Migration)
	}
}

func (c cluster) checkFollowing(ctx context.Context) error {
	m, err := c.findLeader(ctx)
	if err == nil && (m.Migration == nil || m.Migration.Phase != admin.MigrationFollowing) {
		err = fmt.Errorf("its migration is %+v", m.Migration)
	}
	return err
}

func (c cluster) backUpWithFaults(t *testing.T, r runningLoad) {
	c.runDocs(t, docArchive)
	c.awaitReady(t, 3)
	c.objectStoreReplicas(t, 0)
	c.beginBackup(t, "disturbed", "target: "+s3Target+", verify: true")
	c.awaitCondition(t, api.ConditionArchiving, api.ReasonArchiveFailing, "check the endpoint")
	c.killLeader(t)
	c.objectStoreReplicas(t, 1)
	if err := c.killOperator(t.Context(), "during a backup"); err != nil {
		t.Fatal(err)
	}

	c.finishedBackup(t, "disturbed")
	c.archivedUntil(t, time.Now())
	r.awaitWrites(200)
}

// recoverWithFaults keeps the leader, whose log has every acknowledged write.
func (c cluster) recoverWithFaults(t *testing.T, r runningLoad) {
	id := c.awaitReady(t, 3).Status.ClusterID
	leader := c.leader(t)
	survivor := slices.IndexFunc([]int{0, 1, 2}, func(n int) bool { return c.pod(n).Name == leader })

	r.during(outage, "recovery from a lost quorum", func() {
		c.wipe(t, others(survivor)...)
		c.awaitEmptyDisks(t, survivor)
		c.patchSpec(t, fmt.Sprintf("{recovery: {clusterID: %q, survivor: %s, abandon: []}}", id, leader))
		c.awaitCondition(t, api.ConditionProgressing, api.ReasonRecoveryRefused, "set abandon to")
		c.killingOperator(t, func() { c.recoverFrom(t, survivor) }, api.ReasonRecovering)
		r.awaitWrites(200)
	})

	c.archivedUntil(t, time.Now()) // the new cluster has a backup
	c.killLeader(t)                // the restore replays the deltas of two leaders
	r.awaitWrites(200)
}

// restoreWithFaults pauses the load, because the writes after the last upload would be lost. It names the cluster from
// before the recovery, and must get the newest state of its successor.
func (d *deployment) restoreWithFaults(t *testing.T, r runningLoad, id string) {
	const unknown = "00000000000000ab"
	key := d.awaitReady(t, 3).Status.Signing.PublicKey
	r.pause(true)
	d.archivedUntil(t, time.Now().Add(retryUntilDone+opLimit))
	d.kubectl(t, "delete", "-n", d.namespace, "raftcluster/"+d.name, "--cascade=foreground")
	d.kubectl(t, "delete", "pvc", "-n", d.namespace, "-l", api.LabelCluster+"="+d.name)
	r.pause(false)
	d.set(t, fmt.Sprintf("spec: {bootstrap: {restore: {from: %s, sourceClusterID: %q, publicKeys: [%q]}}}",
		s3Directory(d.cluster), unknown, key))
	d.upgrade(t)
	// Each Job first watches the bucket for 90 s, while no member runs. The load would only collect unknown outcomes.
	d.awaitCondition(t, api.ConditionProgressing, api.ReasonRestoring, "Job")
	r.pause(true)
	d.awaitCondition(t, api.ConditionStalled, api.ReasonRestoreFailed, "branch "+id) // one of the choices

	d.killingOperator(t, func() {
		d.set(t, fmt.Sprintf("spec: {bootstrap: {restore: {sourceClusterID: %q}}}", id))
		d.upgrade(t)
		if err := d.killObjectStore(t.Context(), "during a restore"); err != nil {
			t.Fatal(err)
		}
		d.awaitState(t, "the restore Job has succeeded", func(live *api.RaftCluster) error {
			if status := live.Status.Restore; status.Phase.AwaitsJob() {
				return fmt.Errorf("the phase is %s: %s", status.Phase, status.Message)
			}
			return nil
		})
		r.pause(false)
		d.killLeader(t) // as soon as the restored member leads
		d.awaitReady(t, 3)
	}, api.ReasonRestoring)
	d.verifiedRestore(t)
}

// pause stops or resumes new operations of the load.
func (r runningLoad) pause(paused bool) {
	r.t.Helper()
	if _, err := r.s.callClientPod(r.t.Context(), clientPod(), http.MethodPost, "/pause", paused); err != nil {
		r.t.Fatal(err)
	}
}
