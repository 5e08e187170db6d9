package e2e

import (
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// disasters takes the manifest of docs/guides/disaster-recovery.md through its first install and three losses of its
// namespace with all volumes. The object store is down at the first install and after the second loss.
func (s *suite) disasters(t *testing.T) {
	s.objectStore(t)
	s.client(t)
	c := s.inNamespace(t, "disasters", name)
	signingKey, _, err := pki.NewSigningKey()
	if err != nil {
		t.Fatal(err)
	}

	c.installFromGit(t, signingKey, true)
	if status := c.get(t).Status.Restore; !status.StartedEmpty {
		t.Errorf("the first install has restored %+v", status)
	}
	c.checkKeys(t)

	var keys, ids []string
	for loss := range 3 {
		keys = append(keys, fmt.Sprint("before-loss-", loss))
		ids = append(ids, c.get(t).Status.ClusterID)
		c.putArchived(t, keys[loss])

		c.kubectl(t, "delete", "namespace", c.namespace, "--timeout=3m")
		s.restrict(t, c.namespace)
		c.installFromGit(t, signingKey, loss == 1)

		c.say("  after loss %d: %+v", loss+1, c.verifiedRestore(t))
		c.checkKeys(t, keys...)
		if id := c.get(t).Status.ClusterID; slices.Contains(ids, id) {
			t.Errorf("the volumes of cluster %s were not lost", id)
		}
	}
}

// installFromGit applies the Secrets and the documented manifest, and waits until the cluster is ready. With outage,
// the object store is down until the cluster has reported that.
func (c cluster) installFromGit(t *testing.T, signingKey []byte, outage bool) {
	t.Helper()
	if outage {
		c.objectStoreReplicas(t, 0)
	}

	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {namespace: %s, name: backup-signing}, "+
		"stringData: {signing.key: %q}}", c.namespace, signingKey))
	c.runDocs(t, docDisaster)

	if outage {
		c.awaitCondition(t, api.ConditionReady, api.ReasonBackupsUnreachable, "cannot list the backups")
		c.objectStoreReplicas(t, 1)
	}
	c.awaitReady(t, 3)
}
