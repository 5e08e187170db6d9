package scenarios

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// copiedSecret follows docs/guides/access.md to run a client in another namespace, with the real kubernetes-replicator.
// The client keeps its first connection open, so it never loads the renewed certificate.
func (s *suite) copiedSecret(t *testing.T) {
	s.startReplicator(t)
	c := s.newCluster(t, "copied", name, "{replicas: 1, tls: {certificateLifetime: 3m}}")
	web := s.inNamespace(t, "web", name)
	c.awaitReady(t, 1)
	p := c.plugin(t)

	// This Secret must stay empty, because its source has no annotation that allows a copy.
	s.apply(t, "{apiVersion: v1, kind: Secret, metadata: {name: root, annotations: "+
		"{replicator.v1.mittwald.de/replicate-from: copied/demo-client}}}", "-n", web.namespace)
	c.runDocs(t, docCopySecret, "default/", c.namespace+"/")
	first := web.secretNamed(t, "shop-store")
	expiry := expiryOf(t, first["tls.crt"])

	const annotated = `jsonpath={.items[?(@.metadata.annotations.replicator\.v1\.mittwald\.de/replication-allowed)]` +
		`.metadata.name}`
	if got := s.kubectl(t, "get", "secrets", "-n", c.namespace, "-o", annotated); got != "shop-store" {
		t.Errorf("the Secrets that may be copied are %q, want only shop-store", got)
	}

	pod := kube.Pod{Namespace: web.namespace, Name: "shop"}
	files := &load.Credentials{CA: "/certs/ca.crt", Cert: "/certs/tls.crt", Key: "/certs/tls.key"}
	s.startClient(t, pod, "secret: {secretName: shop-store}")
	if _, err := s.etcdctlIn(t.Context(), pod, files, c.service(), "put", "shop/a", "apples"); err != nil {
		t.Fatal(err)
	}
	s.watchShop(t, pod, files, c.service())("apples")
	p.expect(t, p.command(t.Context(), "check"), 0)

	if _, err := s.etcdctlIn(t.Context(), pod, files, c.service(), "get", "--prefix", "shop"); err == nil {
		t.Error("the user may read the prefix shop, want only shop/")
	}
	if out := c.runDocs(t, docDenied); !strings.Contains(out, `read the prefix \"shop\"`) {
		t.Errorf("the output of %q lacks the denied prefix:\n%s", docDenied.heading, out)
	}

	warning := `user "shop" is connected from`
	p.awaitCheck(t, warning)
	if left := time.Until(expiry); left <= 0 {
		t.Errorf("the warning came %v after the expiry", -left)
	}
	if bytes.Equal(web.secretNamed(t, "shop-store")["tls.crt"], first["tls.crt"]) {
		t.Error("the copy lacks the renewed certificate, so a restart of the client would not help")
	}
	if data := web.secretNamed(t, "root"); len(data) > 0 {
		t.Error("the certificate of root was copied")
	}

	// After the expiry, a new connection with the first certificate is rejected, and that is reported too.
	s.client(t)
	stale := s.mountInClient(t, "stale", first)
	s.until(t, "the first certificate is rejected", func(ctx context.Context) error {
		if _, err := s.etcdctlIn(ctx, clientPod(), stale, c.service(), "get", "shop/a"); err == nil {
			return errors.New("it still works")
		}
		return nil
	})
	p.awaitCheck(t, `the certificate of user "shop" from`)
}

// startReplicator runs kubernetes-replicator until the test ends.
func (s *suite) startReplicator(t *testing.T) {
	t.Helper()
	program, err := s.dev.Run(t.Context(), "tool", "kubernetes-replicator")
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), program, "-kubeconfig", s.k.Kubeconfig, "-status-addr", "127.0.0.1:0")
	cmd.Stderr = s.out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed
}

// awaitCheck waits until kubectl raft check warns with a text.
func (p plugin) awaitCheck(t *testing.T, text string) {
	t.Helper()
	p.until(t, "kubectl raft check reports "+text, func(ctx context.Context) error {
		if out, _ := p.command(ctx, "check").CombinedOutput(); !strings.Contains(string(out), text) {
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
	p.expect(t, p.command(t.Context(), "check"), 2)
}

func expiryOf(t *testing.T, certificate []byte) time.Time {
	t.Helper()
	block, _ := pem.Decode(certificate)
	if block == nil {
		t.Fatalf("the certificate is %q, want PEM", certificate)
	}

	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return leaf.NotAfter
}
