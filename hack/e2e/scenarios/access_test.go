package scenarios

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

const (
	// revocationLimit is the maximum time from the removal of an entry of spec.access until its watches have ended.
	revocationLimit = 10 * time.Second
	grantShop       = `{"spec":{"access":[{"serviceAccount":"shop","prefixes":["shop/"]}]}}`
)

// shopManifest is a Deployment whose only credentials are in one volume. The argument is the source of this volume.
const shopManifest = `apiVersion: v1
kind: ServiceAccount
metadata: {name: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      serviceAccountName: shop
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: ` + clientTag + `
        imagePullPolicy: Never
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: raftsman, mountPath: /raftsman, readOnly: true}]
      volumes:
      - {name: raftsman, %s}
`

// access runs a Deployment that has only a projected certificate. It is created before its entry in spec.access.
func (s *suite) access(t *testing.T) {
	s.needKubernetes(t, "1.37", "Pod certificates")

	c := s.newCluster(t, "access", "store", "{replicas: 3}")
	c.awaitReady(t, 3)
	bundle := api.TrustBundlePrefix + c.namespace + "." + c.name
	s.apply(t, fmt.Sprintf(shopManifest, `projected: {sources: [
          {podCertificate: {signerName: raftsman.dev/client, keyType: ECDSAP256, credentialBundlePath: client.pem}},
          {clusterTrustBundle: {name: "`+bundle+`", path: ca.crt}}]}`), "-n", c.namespace)
	s.until(t, "an event says why the Pod waits", func(ctx context.Context) error {
		text, err := s.k.Run(ctx, s.k.Kubectl, "get", "events", "-n", c.namespace,
			"--field-selector=reason=CertificatePending")
		if err == nil && !strings.Contains(text, "add it to spec.access") {
			err = fmt.Errorf("the events are %q", text)
		}
		return err
	})
	c.patch(t, grantShop)
	c.awaitAccess(t, api.ReasonPodCertificates)
	c.useAndRevoke(t, &load.Credentials{
		CA:   "/raftsman/ca.crt",
		Cert: "/raftsman/client.pem",
		Key:  "/raftsman/client.pem",
	})

	s.kubectl(t, "annotate", "raftcluster", "-n", c.namespace, c.name, api.AnnotationRotateCAs+"=1")
	s.until(t, "the trust bundle has the old and the new CA", func(ctx context.Context) error {
		text, err := s.k.Run(ctx, s.k.Kubectl, "get", "clustertrustbundle", bundle, "-o",
			"jsonpath={.spec.trustBundle}")
		if n := strings.Count(text, "BEGIN CERTIFICATE"); err == nil && n != 2 {
			err = fmt.Errorf("it has %d CAs", n)
		}
		return err
	})
	s.kubectl(t, "delete", "raftcluster", "-n", c.namespace, c.name)
	s.kubectl(t, "wait", "--for=delete", "clustertrustbundle/"+bundle, "--timeout=2m")
}

// accessBySecret runs the same Deployment with a Secret from an operator that is not a signer.
func (s *suite) accessBySecret(t *testing.T) {
	reinstall := func(values ...string) {
		s.handingOver(func() {
			s.upgrade(t, values...)
			s.operators(t, 1, s.image)
		})
	}
	defer reinstall() // even if the scenario fails

	reinstall("signer.enabled=false")
	c := s.newCluster(t, "access-by-secret", "store", "{replicas: 1}")
	c.patch(t, grantShop)
	c.awaitReady(t, 1)
	c.awaitAccess(t, api.ReasonSecrets)
	s.apply(t, fmt.Sprintf(shopManifest, "secret: {secretName: store-client.access-by-secret.shop}"), "-n", c.namespace)
	c.useAndRevoke(t, &load.Credentials{CA: "/raftsman/ca.crt", Cert: "/raftsman/tls.crt", Key: "/raftsman/tls.key"})
	s.kubectl(t, "wait", "--for=delete", "-n", c.namespace, "secret/store-client.access-by-secret.shop", "--timeout=2m")

	// The mode Allow alone gives anonymous clients nothing.
	c.patch(t, `{"spec":{"tls":{"clients":"Allow"}}}`)
	c.awaitReady(t, 1)
	s.client(t)
	s.until(t, "an anonymous client is denied", func(ctx context.Context) error {
		return s.checkOutput(ctx, clientPod(), c.inPlainText().service(), "get shop/a", "user name is empty")
	})

	c.patch(t, `{"spec":{"anonymousAccess":true}}`)
	c.awaitAccess(t, api.ReasonNotEnforced)
	c.inPlainText().put(t, "anonymous", "1")
}

// awaitAccess waits until the condition AccessControlled has a reason for the current spec.
func (c cluster) awaitAccess(t *testing.T, reason string) {
	t.Helper()
	c.awaitState(t, "AccessControlled has the reason "+reason, func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionAccessControlled)
		if is.Reason != reason || is.ObservedGeneration != live.Generation {
			return fmt.Errorf("it has %s: %s", is.Reason, is.Message)
		}
		return nil
	})
}

// useAndRevoke checks that the Deployment may use its prefix and nothing else, and nothing at all once its entry is
// removed.
func (c cluster) useAndRevoke(t *testing.T, files *load.Credentials) {
	t.Helper()
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Available", "deployment/shop", "--timeout=3m")
	pod := c.podNamed(
		c.kubectl(t, "get", "pods", "-n", c.namespace, "-l", "app=shop", "-o", "jsonpath={.items[0].metadata.name}"))
	expect := func(want string, commands ...string) {
		t.Helper()
		for _, command := range commands {
			got := fmt.Sprint(c.etcdctlIn(t.Context(), pod, files, c.service(), strings.Fields(command)...))
			if !strings.Contains(got, want) {
				t.Fatalf("etcdctl %s: got %q, want %q", command, got, want)
			}
		}
	}
	expect("OK", "put shop/a apples")
	expect("apples", "get --prefix shop/")
	expect("permission denied", "put bank/a 1", "get bank/a", "get --prefix shop", "del --from-key shop/", "user list",
		"auth disable")

	var watches []func(string)
	for i := range int(c.get(t).Status.Replicas) {
		watches = append(watches, c.watchShop(t, pod, files, c.memberURL(i)))
		watches[i]("apples")
	}
	removed := time.Now()
	c.patch(t, `{"spec":{"access":null}}`)
	for _, awaitOutput := range watches {
		awaitOutput("watch is canceled by the server") // the Go client drops the reason for a watch that was open
	}
	took := time.Since(removed).Round(time.Millisecond)
	c.say("  all watches had ended %v after the removal of the entry", took)
	if took > revocationLimit {
		t.Errorf("the watches ended after %v, want at most %v", took, revocationLimit)
	}

	// The members reject the revoked certificate in the handshake, which etcdctl repeats until its timeout.
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=AccessControlled", "raftcluster/"+c.name, "--timeout=2m")
	expect("context deadline exceeded", "put shop/a pears")
}

// watchShop runs etcdctl watch in a Pod. The returned function waits until it has printed a text.
func (s *suite) watchShop(
	t *testing.T,
	pod kube.Pod,
	files *load.Credentials,
	endpoint string,
) (awaitOutput func(string)) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "watch"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()

	watch := exec.CommandContext(t.Context(), s.k.Kubectl, "--kubeconfig="+s.k.Kubeconfig, "exec", "-n", pod.Namespace,
		pod.Name, "--",
		"/etcdctl", "--endpoints="+endpoint, "--cacert="+files.CA, "--cert="+files.Cert, "--key="+files.Key, "watch",
		"--rev=1", "--prefix", "shop/")
	watch.Stdout, watch.Stderr = out, out
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = watch.Wait() }) // a canceled watch exits with an error
	return func(want string) {
		t.Helper()
		s.until(t, fmt.Sprintf("the watch at %s prints %q", endpoint, want), func(context.Context) error {
			text, err := os.ReadFile(out.Name())
			if err == nil && !strings.Contains(string(text), want) {
				err = fmt.Errorf("it has printed %q", text)
			}
			return err
		})
	}
}
