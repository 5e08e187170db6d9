//go:build integration

package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// As a signer, the operator issues client certificates for the PodCertificateRequests that the kubelet creates, and
// publishes each cluster's CAs in a ClusterTrustBundle. A Pod gets a certificate only if spec.access lists its
// ServiceAccount.

func asSigner(o *controllers.Options) { o.Signer = true }

// needSigner skips a test if the API server is too old for the signer.
func needSigner(t *testing.T) {
	t.Helper()
	if shared.noSigner != "" {
		t.Skipf("NOT RUN: %s: run `make test-signer`", shared.noSigner)
	}
	shared.signerTested.Store(true)
}

// signerReason returns the expected reason of AccessControlled for an operator that is started as a signer. The
// operator falls back to Secrets if the API server is too old.
func (s *suite) signerReason() string {
	if s.noSigner != "" {
		return api.ReasonSecrets
	}
	return api.ReasonPodCertificates
}

func (c *cluster) bundleName() string { return "raftsman.dev:client:" + c.namespace + "." + c.name }

// clientPod is the spec of a Pod with a projected certificate. Its format argument is the name of the trust bundle.
const clientPod = `
securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
containers: [{name: app, image: app, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
volumes:
- name: raftsman
  projected:
    sources:
    - podCertificate: {signerName: raftsman.dev/client, keyType: ED25519, credentialBundlePath: client.pem}
    - clusterTrustBundle: {name: %q, path: ca.crt}
`

// requestCertificate creates a ServiceAccount and a Pod with the given name, and a PodCertificateRequest with the same
// name, as the kubelet would. The request also asks for a subject and a DNS name, which the signer must ignore.
func (c *cluster) requestCertificate(t *testing.T, name, bundle string, annotations map[string]string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	named := metav1.ObjectMeta{Namespace: c.namespace, Name: name}
	account, pod := &corev1.ServiceAccount{ObjectMeta: named}, &corev1.Pod{ObjectMeta: named}
	must(yaml.Unmarshal(fmt.Appendf(nil, clientPod, bundle), &pod.Spec))
	pod.Spec.ServiceAccountName = name
	pod.Spec.Volumes[0].Projected.Sources[0].PodCertificate.UserAnnotations = annotations
	must(c.suite.api.Create(t.Context(), account))
	must(c.suite.api.Create(t.Context(), pod))
	_, key, err := ed25519.GenerateKey(nil)
	must(err)
	stub, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject:  pkix.Name{CommonName: "root"},
		DNSNames: []string{"demo"},
	}, key)
	must(err)

	must(c.suite.api.Create(t.Context(), &certificatesv1.PodCertificateRequest{
		ObjectMeta: named,
		Spec: certificatesv1.PodCertificateRequestSpec{
			SignerName:                api.SignerName,
			PodName:                   name,
			PodUID:                    pod.UID,
			ServiceAccountName:        name,
			ServiceAccountUID:         account.UID,
			NodeName:                  "node-0",
			NodeUID:                   "0",
			MaxExpirationSeconds:      new(int32(7200)),
			StubPKCS10Request:         stub,
			UnverifiedUserAnnotations: annotations,
		},
	}))
}

// waitCertificateResponse waits until the named request has a condition, checks its type and message, and returns the
// certificate.
func (c *cluster) waitCertificateResponse(t *testing.T, name, answer, message string) []byte {
	t.Helper()
	r := &certificatesv1.PodCertificateRequest{}
	c.waitFor(t, "the request "+name+" is answered", func(*api.RaftCluster) bool {
		return c.exists(t, name, r) && len(r.Status.Conditions) > 0
	})
	if got := r.Status.Conditions[0]; got.Type != answer || !strings.Contains(got.Message, message) {
		t.Fatalf("the request %s is %s: %s; want %s: %s", name, got.Type, got.Message, answer, message)
	}
	return []byte(r.Status.CertificateChain)
}

// waitPending waits until an event on the Pod explains why its request is still pending.
func (c *cluster) waitPending(t *testing.T, name, message string) {
	t.Helper()
	err := wait(t.Context(), waitLimit, "an event says "+message, func() error {
		if r := (&certificatesv1.PodCertificateRequest{}); c.exists(t, name, r) && len(r.Status.Conditions) > 0 {
			t.Fatalf("conditions of the request %s = %v, want it pending", name, r.Status.Conditions)
		}

		events := &corev1.EventList{}
		err := c.suite.api.List(t.Context(), events, client.InNamespace(c.namespace),
			client.MatchingFields{"involvedObject.name": name})
		if err == nil && !slices.ContainsFunc(events.Items, func(e corev1.Event) bool {
			return strings.Contains(e.Message, message)
		}) {
			err = fmt.Errorf("the events are %v", events.Items)
		}

		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// waitBundle waits until the trust bundle has the given number of CAs, and the same CAs as the cluster's client Secret.
// With 0, it waits until the bundle is deleted.
func (c *cluster) waitBundle(t *testing.T, cas int) {
	t.Helper()
	err := wait(t.Context(), waitLimit, fmt.Sprintf("the trust bundle has %d CAs", cas), func() error {
		bundle, secret := &certificatesv1.ClusterTrustBundle{}, &corev1.Secret{}
		if c.exists(t, c.bundleName(), bundle) {
			c.exists(t, c.name+"-client", secret)
		}
		got := bundle.Spec.TrustBundle
		if strings.Count(got, "BEGIN CERTIFICATE") != cas || got != string(secret.Data["ca.crt"]) {
			return fmt.Errorf("trust bundle = %q, want %d CAs and the same as ca.crt, %q",
				got, cas, secret.Data["ca.crt"])
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A Pod requests a certificate before its RaftCluster and its spec.access entry exist. The test also follows the trust
// bundle through a CA rotation until it is deleted.
func TestSigner(t *testing.T) {
	needSigner(t)
	c := newCluster(t, "")
	c.runOperator(t, asSigner)

	// The request stays pending until spec.access lists the ServiceAccount with both the right name and the right
	// namespace.
	c.requestCertificate(t, "shop", c.bundleName(), nil)
	c.waitPending(t, "shop", "waiting for RaftCluster")
	c.applyAccess(
		t, "{replicas: 1, access: [{serviceAccount: shop, namespace: other, prefixes: [a]}, {serviceAccount: "+
			"other, prefixes: [a]}]}", api.ReasonPodCertificates, "")
	c.waitPending(t, "shop", "add it to spec.access")
	c.applyAccess(t, "{replicas: 1, access: [{serviceAccount: shop, prefixes: [a]}]}", api.ReasonPodCertificates, "")
	cert := c.checkClientCertificate(t, c.waitCertificateResponse(t, "shop", "Issued", ""), c.namespace, "shop")
	checkEqual(t, "certificate lifetime", cert.NotAfter.Sub(cert.NotBefore), 2*time.Hour)
	checkEqual(t, "number of DNS names", len(cert.DNSNames), 0)
	checkEqual(t, "number of extended key usages", len(cert.ExtKeyUsage), 1)

	// Requests that can never become valid are denied.
	c.requestCertificate(t, "no-cluster", "another-bundle", nil)
	c.waitCertificateResponse(t, "no-cluster", "Denied", "does not specify a RaftCluster")
	c.requestCertificate(t, "annotated", c.bundleName(), map[string]string{"raftsman.dev/user": "root"})
	c.waitCertificateResponse(t, "annotated", "Denied", "raftsman.dev/user is unknown")

	// During a rotation, the bundle has both the old and the new CA.
	c.waitBundle(t, 1)
	c.kubectl(t, "annotate", "raftcluster", c.name, api.AnnotationRotateCAs+"=1")
	c.waitBundle(t, 2)
	c.delete(t)
	c.waitBundle(t, 0)
}

// Operators for two namespaces run one after the other. A Pod in the first namespace requests a certificate for a
// RaftCluster in the second, so the first operator leaves that request to the second. Each operator deletes only its
// own trust bundles, even if it has missed the deletion of the RaftCluster.
func TestTwoSigners(t *testing.T) {
	needSigner(t)
	c := newCluster(t, "{replicas: 0, access: [{serviceAccount: local, prefixes: [a]}]}")
	other := *c
	other.namespace += "-other"
	if err := c.suite.createNamespace(t.Context(), other.namespace); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.delete(t) })
	err := other.apply(
		t.Context(), "{replicas: 0, tls: {certificateLifetime: 1m}, access: [{serviceAccount: remote, namespace: "+
			c.namespace+", prefixes: [a]}]}")
	if err != nil {
		t.Fatal(err)
	}

	// The first operator issues the certificate for its own cluster, and ignores the request "remote".
	first := c.runOperator(t, asSigner)
	c.requestCertificate(t, "remote", other.bundleName(), map[string]string{
		api.AnnotationCluster: other.namespace + "/demo",
	})
	c.requestCertificate(t, "local", c.bundleName(), nil)
	c.waitCertificateResponse(t, "local", "Issued", "")
	c.waitBundle(t, 1)
	if err := first.crash(); err != nil {
		t.Fatal(err)
	}
	if log := c.logs.tail(4000); strings.Contains(log, "remote") {
		t.Error("the first operator has handled the request for a RaftCluster that it does not watch")
	}

	// Delete the first RaftCluster while no operator is running, which leaves its trust bundle behind.
	c.delete(t)

	// The second operator issues "remote". The spec's lifetime of one minute is raised to Kubernetes' minimum.
	other.runOperator(t, asSigner)
	other.waitBundle(t, 1)
	cert := other.checkClientCertificate(t, c.waitCertificateResponse(t, "remote", "Issued", ""), c.namespace, "remote")
	if life := cert.NotAfter.Sub(cert.NotBefore); life != time.Hour {
		t.Errorf("the certificate has the lifetime %v, want the shortest that Kubernetes accepts", life)
	}
	if !c.exists(t, c.bundleName(), &certificatesv1.ClusterTrustBundle{}) {
		t.Error("the second operator has deleted the trust bundle of the first")
	}

	// A new operator for the first namespace deletes the leftover bundle.
	c.runOperator(t, asSigner)
	c.waitBundle(t, 0)
}
