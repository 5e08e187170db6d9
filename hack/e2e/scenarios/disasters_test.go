package scenarios

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// disasters follows docs/guides/recovery.md through the first install and three losses of the namespace with all
// volumes. After the first two losses the cluster is installed from Git, and after the third from a disaster kit. The
// object store is down at the first install and after the second loss.
func (s *suite) disasters(t *testing.T) {
	s.objectStore(t)
	c := s.newDeployment(t, "disasters", name)
	c.set(t, withSharedCA)

	c.installFromGit(t, true)
	if status := c.get(t).Status.Restore; !status.StartedEmpty {
		t.Errorf("the first install has restored %+v", status)
	}
	c.checkKeys(t)

	var keys, ids []string
	survive := func(recreate func()) {
		t.Helper()
		key := fmt.Sprint("before-loss-", len(keys))
		keys = append(keys, key)
		ids = append(ids, c.get(t).Status.ClusterID)
		c.putArchived(t, key)

		c.kubectl(t, "delete", "namespace", c.namespace, "--timeout=3m")
		c.prepareNamespace(t)
		recreate()

		c.say("  after loss %d: %+v", len(keys), c.verifiedRestore(t))
		c.checkKeys(t, keys...)
		if id := c.get(t).Status.ClusterID; slices.Contains(ids, id) {
			t.Errorf("the volumes of cluster %s were not lost", id)
		}
	}
	survive(func() { c.installFromGit(t, false) })
	survive(func() { c.installFromGit(t, true) })

	// With a kit, the clients keep their certificates.
	tenant := c.issueTenant(t)
	kit := filepath.Join(s.dir, "demo-kit.yaml")
	c.runDocs(t, docSaveKit, "demo-kit.yaml", kit)
	survive(func() {
		c.runDocs(t, docDisaster, "demo-kit.yaml", kit, "kubectl apply", fmt.Sprintf("%q apply", c.k.Kubectl))
		c.awaitReady(t, 3)
	})
	c.awaitPut(t, c.application, "shop/recovered")
	c.awaitPut(t, tenant, "tenant/recovered")
}

// installFromGit applies the Secrets and the manifest, and waits until the cluster is ready. With outage,
// the object store is down until the cluster has reported that.
func (d *deployment) installFromGit(t *testing.T, outage bool) {
	t.Helper()
	if outage {
		d.objectStoreReplicas(t, 0)
	}

	d.runDocs(t, docCredentials)
	d.upgrade(t)

	if outage {
		d.awaitCondition(t, api.ConditionReady, api.ReasonBackupsUnreachable, "cannot list the backups")
		d.objectStoreReplicas(t, 1)
	}
	d.awaitReady(t, 3)
	d.restartApplication(t)
	d.checkAfterGuide(t)
}
