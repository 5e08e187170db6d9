package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// hibernatedSource applies the manifest of a hibernating cluster again. Its namespace is deleted first, which the
// backup location cannot tell from a cluster that hibernates in another Kubernetes cluster.
func (s *suite) hibernatedSource(t *testing.T) {
	s.objectStore(t)
	c := s.inNamespace(t, "hibernated-source", name)
	signing := "null"
	install := func(bootstrap string) {
		const spec = "{replicas: 1, storage: {retention: {whenDeleted: Delete}}, %s" +
			"backup: {archive: {interval: 1s}, signing: %s, target: " + s3Target + "}}"
		c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, fmt.Sprintf(spec, bootstrap, signing)))
	}

	c.runDocs(t, docCredentials)
	install("")
	publicKey := string(c.awaitReady(t, 1).Status.Signing.PublicKey)
	c.putArchived(t, "of-production")
	c.patchSpec(t, "{replicas: 0}")
	c.awaitCondition(t, api.ConditionOwnsBackupLocation, api.ReasonHibernationRecorded, "")

	secret := c.name + "-backup-signing"
	key := c.kubectl(t, "get", "secret", "-n", c.namespace, secret,
		"-o", `go-template={{index .data "signing.key" | base64decode}}`)
	file := filepath.Join(t.TempDir(), "signing.key")
	if err := os.WriteFile(file, []byte(key), 0o600); err != nil {
		t.Fatal(err)
	}

	s.kubectl(t, "delete", "namespace", c.namespace, "--timeout=3m")
	s.restrict(t, c.namespace)
	c.runDocs(t, docCredentials)
	// The section ends with a manifest, which is no command.
	commands, _, _ := strings.Cut(documentedCommands(t, docSavedKey, "signing.key", file), "\nspec:")
	if out := c.runScript(t, commands); !strings.Contains(out, publicKey) {
		t.Errorf("the documented commands print %q, want the public key %s", out, publicKey)
	}
	signing = "{secretName: saved-signing}"

	// A rehearsal that does not restore starts, but only as a guest.
	events := len(s.seen.Events(0))
	install("bootstrap: {empty: {}}, ")
	c.awaitReady(t, 1)
	c.awaitCondition(t, api.ConditionOwnsBackupLocation, api.ReasonNotLocationOwner, "hibernating")
	c.awaitEvent(t, events, api.ReasonNotLocationOwner, "prunes nothing")
	c.putArchived(t, "of-the-rehearsal")
	c.deleteAndWait(t, 0)

	// The unchanged manifest waits for a takeover, and then gets the data of production.
	install("")
	c.awaitCondition(t, api.ConditionReady, api.ReasonBackupTargetInUse, "hibernating")
	p := c.plugin(t)
	p.expect(t, p.command(t.Context(), "take-over", "--yes"), 0, "the owner is cluster "+c.get(t).Status.ClusterID)
	c.awaitReady(t, 1)
	c.verifiedRestore(t)
	c.checkKeys(t, "of-production")
	c.awaitCondition(t, api.ConditionOwnsBackupLocation, api.ReasonLocationOwned, "")

	// After a clean deletion, nothing waits.
	c.putArchived(t, "of-the-successor")
	c.kubectl(t, "delete", "raftcluster", "-n", c.namespace, c.name)
	c.awaitVolumes(t, 0)
	began := time.Now()
	install("")
	c.awaitReady(t, 1)
	took := time.Since(began).Round(time.Second)
	c.say("  recreating the cluster took %v", took)
	if quietPeriod := admin.QuietPeriod(time.Second); took >= quietPeriod {
		t.Errorf("recreating the cluster took %v, want less than the quiet period of %v", took, quietPeriod)
	}
	c.checkKeys(t, "of-production", "of-the-successor")
}
