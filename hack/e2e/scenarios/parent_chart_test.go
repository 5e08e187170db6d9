package scenarios

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// installShop installs or upgrades testdata/shop with one of its files of values, and waits for its cluster and its
// Pods.
func (c cluster) installShop(t *testing.T, values string, set ...string) {
	t.Helper()
	const chart = "hack/e2e/scenarios/testdata/shop"
	_, err := c.k.Run(t.Context(), c.k.Helm, "upgrade", "--install", "shop", c.withDependency(t, chart),
		"--namespace", c.namespace, "--values", filepath.Join(c.repo, chart, values),
		"--set", strings.Join(append(set, "image="+clientTag, "etcd.test.image="+c.image), ","),
		"--wait", "--timeout=4m")
	if err != nil {
		t.Fatal(err)
	}
	c.awaitReady(t, 3)
}

// checkOutput runs etcdctl in a Pod, and returns an error unless its output or its error contains a text.
func (s *suite) checkOutput(ctx context.Context, pod kube.Pod, endpoint, command, want string) error {
	got := fmt.Sprint(s.etcdctlIn(ctx, pod, nil, endpoint, strings.Fields(command)...))
	if !strings.Contains(got, want) {
		return fmt.Errorf("etcdctl %s at %s: got %q, want %q", command, endpoint, got, want)
	}
	return nil
}

// parentWithPassword installs a chart whose Pod has only a password. It changes the password, and then disables TLS.
func (s *suite) parentWithPassword(t *testing.T) {
	c := s.inNamespace(t, "parent-password", "shop-etcd")
	plain := c.inPlainText().service()
	first, second := c.podNamed("shop-first"), c.podNamed("shop-second")
	expect := func(pod kube.Pod, endpoint, command, want string) {
		t.Helper()
		if err := c.checkOutput(t.Context(), pod, endpoint, command, want); err != nil {
			t.Fatal(err)
		}
	}

	c.installShop(t, "password.yaml")
	expect(first, plain, "put shop/a apples", "OK")
	expect(first, c.service(), "--cacert=/etcd/ca.crt put shop/b pears", "OK")
	expect(first, plain, "put bank/a 1", "permission denied")

	// The upgrade changes only the Secret and the Pod, not the RaftCluster.
	c.installShop(t, "password.yaml", "password=second")
	s.until(t, "the new password works", func(ctx context.Context) error {
		return c.checkOutput(ctx, second, plain, "get shop/a", "apples")
	})

	s.client(t)
	expect(clientPod(), plain, "--user=shop:first get shop/a", "authentication failed")
	expect(clientPod(), plain, "get shop/a", "user name is empty")

	c.installShop(t, "password.yaml", "password=second", "etcd.spec.tls.clients="+string(api.TLSDisable))
	expect(second, plain, "put shop/c plums", "OK")
	expect(clientPod(), plain, "get shop/a", "user name is empty")

	c.apply(t, fmt.Sprintf(backupClaim, c.namespace))
	c.beginBackup(t, "by-password", "target: {volume: {claimName: backups}}")
	c.finishedBackup(t, "by-password")
}

// parentWithCertificate installs a chart whose Pod mounts a Secret of its own choice. The same Pod writes before the
// renewal, and after the first certificate has expired.
func (s *suite) parentWithCertificate(t *testing.T) {
	c := s.inNamespace(t, "parent-certificate", "shop-etcd")
	files := &load.Credentials{
		CA:   "/etcd/etcd-client-ca.crt",
		Cert: "/etcd/etcd-client.crt",
		Key:  "/etcd/etcd-client.key",
	}
	put := func(ctx context.Context, key string) error {
		_, err := s.etcdctlIn(ctx, c.podNamed("shop-app"), files, c.service(), "put", key, "1")
		return err
	}
	expiry := func() time.Time {
		chain, err := pki.ParseCertificates(c.secret(t, "tls")["etcd-client.crt"])
		if err != nil {
			t.Fatal(err)
		}
		return chain[0].NotAfter
	}

	c.installShop(t, "certificate.yaml")
	first := expiry()
	if err := put(t.Context(), "shop/before"); err != nil {
		t.Fatal(err)
	}
	if err := put(t.Context(), "bank/a"); !strings.Contains(fmt.Sprint(err), "permission denied") {
		t.Errorf("a write outside the prefix: %v", err)
	}

	s.until(t, "the certificate is renewed", func(context.Context) error {
		if !expiry().After(first) {
			return errors.New("the Secret has the first one")
		}
		return nil
	})

	// With this short lifetime the kubelet's periodic update could come too late. A change of the Pod triggers one.
	s.kubectl(t, "annotate", "pod", "-n", c.namespace, "shop-app", "renewed=true")
	s.until(t, "the first certificate has expired", func(context.Context) error {
		if left := time.Until(first.Add(time.Second)); left > 0 {
			return fmt.Errorf("it is valid for %v", left.Round(time.Second))
		}
		return nil
	})
	if err := put(t.Context(), "shop/after"); err != nil {
		t.Error(err)
	}
}
