package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/stress/load"
)

// moved runs docs/guides/move.md twice: the first attempt goes back after the cut-over, and the second cleans up.
func (s *suite) moved(t *testing.T) {
	s.objectStore(t)
	from := s.inNamespace(t, "old", name)
	to := s.inNamespace(t, "new", name)
	from.runDocs(t, docCredentials)
	s.apply(t, fmt.Sprintf(fresh, from.namespace, name, "{bootstrap: {empty: {}}, backup: {target: "+s3Target+"}}"))
	plugin := from.plugin(t)
	from.awaitReady(t, 3)
	from.putArchived(t, "1-before")

	to.runDocs(t, docMoveSecrets)
	to.runDocs(t, docMoveCopy)
	both := from.prepareClientsForMove(t)
	from.awaitPut(t, both, "2-first-copy")
	to.runDocs(t, docMoveCutOver)

	from.awaitCondition(t, api.ConditionDegraded, api.ReasonAlarmActive, "if another cluster has taken over")
	from.awaitReady(t, 3)
	from.archivedUntil(t, time.Now())
	out, _ := s.etcdctlIn(t.Context(), clientPod(), both, from.service(), "put", "rejected", "1")
	if !strings.Contains(out, "corrupt cluster") {
		t.Fatalf("a put to the frozen cluster: %s", out)
	}

	from.runDocs(t, docMoveSwitch)
	out = from.runDocs(t, docMoveBack, "kubectl raft", fmt.Sprintf("PATH=%q kubectl-raft", plugin.path))
	if !strings.Contains(out, "CORRUPT") {
		t.Errorf("the old cluster had no alarm after its restart: %s", out)
	}
	from.awaitPut(t, both, "3-back")

	to.runDocs(t, docMoveCopy, "move-1", "move-2")
	both = from.prepareClientsForMove(t)
	from.awaitPut(t, both, "4-second-copy")

	began := time.Now()
	to.runDocs(t, docMoveCutOver)
	from.runDocs(t, docMoveSwitch)
	to.awaitPut(t, both, "5-moved")
	s.say("  %v from the request for the cut-over to the first write", time.Since(began).Round(time.Millisecond))

	to.runDocs(t, docMoveCheck)
	to.runDocs(t, docMoveCleanUp)
	to.awaitReady(t, 3)
	to.checkKeys(t, "1-before", "2-first-copy", "3-back", "4-second-copy", "5-moved")
}

// prepareClientsForMove creates the Secret that works with both clusters, and copies it into the clients' Pod.
func (c cluster) prepareClientsForMove(t *testing.T) *load.Credentials {
	t.Helper()
	c.runDocs(t, docMoveClients)
	secret := c.secret(t, "both")

	paths := &load.Credentials{CA: "/certs/both.ca.crt", Cert: "/certs/both.crt", Key: "/certs/both.key"}
	files := load.Files{paths.CA: secret["ca.crt"], paths.Cert: secret["tls.crt"], paths.Key: secret["tls.key"]}
	if _, err := c.callClientPod(t.Context(), clientPod(), http.MethodPost, "/files", files); err != nil {
		t.Fatal(err)
	}
	return paths
}

// awaitPut writes a key through the Service, which may have no endpoints yet.
func (c cluster) awaitPut(t *testing.T, files *load.Credentials, key string) {
	t.Helper()
	c.until(t, "the put of "+key+" succeeds", func(ctx context.Context) error {
		_, err := c.etcdctlIn(ctx, clientPod(), files, c.service(), "put", key, "1")
		return err
	})
}
