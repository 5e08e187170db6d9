package scenarios

import (
	"context"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

// egressToSource lets the members of a new cluster reach the cluster that they copy.
const egressToSource = `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-source}
spec:
  podSelector: {matchLabels: {raftsman.dev/cluster: demo}}
  policyTypes: [Egress]
  egress: [{ports: [{port: 2379}]}]
`

// moved runs docs/guides/migration.md twice: the first attempt goes back after the cut-over, and the second cleans up.
// The clients keep the files that they have loaded from the old cluster's Secrets.
func (s *suite) moved(t *testing.T) {
	s.objectStore(t)
	from := s.newDeployment(t, "old", name)
	from.set(t, `spec: {networkPolicy: {clients: [{namespaceSelector: {matchExpressions: [
  {key: kubernetes.io/metadata.name, operator: In, values: [`+elsewhere+`, new]}]}}]}}`)
	from.set(t, withSharedCA)
	from.install(t)
	to := s.newDeployment(t, "new", name)
	to.apply(t, egressToSource, "-n", to.namespace)
	plugin := from.plugin(t)
	from.putArchived(t, "1-before")

	root, tenant := s.mountInClient(t, "old-root", from.secret(t, "client")), from.issueTenant(t)
	to.runDocs(t, docMoveCopy)
	from.awaitPut(t, root, "2-first-copy")
	to.runDocs(t, docMoveCutOver)

	from.awaitCondition(t, api.ConditionDegraded, api.ReasonAlarmActive, "if another cluster has taken over")
	from.awaitReady(t, 3)
	from.archivedUntil(t, time.Now())
	out, _ := s.etcdctlIn(t.Context(), clientPod(), root, from.service(), "put", "rejected", "1")
	if !strings.Contains(out, "corrupt cluster") {
		t.Fatalf("a put to the frozen cluster: %s", out)
	}

	from.runDocs(t, docMoveSwitch)
	out = from.runDocs(t, docMoveBack, "kubectl raft", fmt.Sprintf("PATH=%q kubectl-raft", plugin.path))
	if !strings.Contains(out, "CORRUPT") {
		t.Errorf("the old cluster had no alarm after its restart: %s", out)
	}
	from.awaitPut(t, root, "3-back")

	// checkAfterGuide replaces the entries of spec.access, which revokes this second certificate of root.
	from.set(t, "spec: {access: [{user: shop, prefixes: [shop/], certificate: {secretName: demo-shop}}, "+
		"{user: root, certificate: {secretName: demo-revoked}}]}")
	from.upgrade(t, "--wait")
	revoked := s.mountInClient(t, "revoked", from.secret(t, "revoked"))
	from.awaitPut(t, revoked, "3-back")
	from.checkAfterGuide(t)

	to.runDocs(t, docMoveCopy)
	from.awaitPut(t, root, "4-second-copy")

	began := time.Now()
	to.runDocs(t, docMoveCutOver)
	from.runDocs(t, docMoveSwitch)
	to.awaitPut(t, root, "5-moved")
	s.say("  %v from the request for the cut-over to the first write", time.Since(began).Round(time.Millisecond))

	to.runDocs(t, docMoveCheck)
	to.runDocs(t, docMoveCleanUp)
	to.awaitReady(t, 3)
	to.awaitPut(t, from.application, "shop/moved")
	to.awaitPut(t, tenant, "tenant/moved")
	if _, err := s.etcdctlIn(t.Context(), clientPod(), revoked, to.service(), "get", "5-moved"); err == nil {
		t.Error("the new cluster accepts a certificate that the old cluster has revoked")
	}
	to.checkKeys(t, "1-before", "2-first-copy", "3-back", "4-second-copy", "5-moved", "shop/moved", "tenant/moved")
}

// withSharedCA are the values that issueTenant needs.
const withSharedCA = "spec: {tls: {sharedCASecretName: demo-kamaji}}"

// issueTenant does what Kamaji does for a tenant: it creates a user that may write the prefix tenant/, and signs that
// user's certificate with the shared CA. It copies the files into the clients' Pod.
func (c cluster) issueTenant(t *testing.T) *load.Credentials {
	t.Helper()
	shared := c.secret(t, "kamaji")
	admin := c.mountInClient(t, "kamaji", shared)
	for _, command := range []string{
		"user add tenant --no-password",
		"role add tenant",
		"role grant-permission tenant --prefix readwrite tenant/",
		"user grant-role tenant tenant",
	} {
		if _, err := c.etcdctlIn(t.Context(), clientPod(), admin, c.service(), strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}

	first, _ := pem.Decode(shared["ca.crt"])
	ca, err := pki.ParseCA(pki.KeyPair{Cert: pem.EncodeToMemory(first), Key: shared["ca.key"]})
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(pki.Leaf{CommonName: "tenant", Client: true}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"ca.crt": shared["ca.crt"], "tls.crt": pair.Cert, "tls.key": pair.Key}
	return c.mountInClient(t, "tenant", files)
}

// awaitPut writes a key through the Service, which may have no endpoints yet.
func (c cluster) awaitPut(t *testing.T, files *load.Credentials, key string) {
	t.Helper()
	c.until(t, "the put of "+key+" succeeds", func(ctx context.Context) error {
		_, err := c.etcdctlIn(ctx, clientPod(), files, c.service(), "put", key, "1")
		return err
	})
}
