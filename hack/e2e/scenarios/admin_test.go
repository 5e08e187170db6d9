package scenarios

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// adminTLS returns the configuration for a member's admin port.
func (s *suite) adminTLS(ctx context.Context, pod *corev1.Pod) (*tls.Config, error) {
	c := s.unmanaged()
	if pod.Namespace != c.namespace {
		c = cluster{suite: s, namespace: pod.Namespace, name: pod.Labels[api.LabelCluster]}
	}

	pair, err := c.operatorCertificate(ctx)
	if err != nil {
		return nil, err
	}

	files, err := s.k.Secret(ctx, c.namespace, c.name+"-member")
	if err != nil {
		return nil, err
	}

	own, badPair := tls.X509KeyPair(pair.Cert, pair.Key)
	roots, badRoots := pki.ParseCertificates(files[pki.FileMemberCA])
	return pki.DialConfig(c.certifiedName(), own, roots, time.Now), errors.Join(badPair, badRoots)
}

// certifiedName returns the name of the cluster in certificates.
func (c cluster) certifiedName() string { return c.namespace + "." + c.name }

// operatorCertificate returns a certificate for the admin port. The operator keeps its own in memory, so the suite
// issues one with the cluster's member root.
func (c cluster) operatorCertificate(ctx context.Context) (pki.KeyPair, error) {
	if c == c.unmanaged() {
		secret, err := c.k.Secret(ctx, c.namespace, c.name+"-operator")
		return *keyPair(secret), err
	}

	roots, err := c.k.Secret(ctx, system, "raftsman-ca."+c.certifiedName())
	if err != nil {
		return pki.KeyPair{}, err
	}

	root, err := pki.ParseCA(pki.KeyPair{Cert: roots["member-ca.crt"], Key: roots["member-ca.key"]})
	if err != nil {
		return pki.KeyPair{}, err
	}

	id := pki.Identity{Cluster: c.certifiedName(), Role: pki.RoleOperator}
	return root.Issue(pki.Leaf{CommonName: "e2e", URI: id.URI(), Client: true}, time.Now(), time.Hour)
}

// keyPair returns the certificate and the key in a Secret of the usual form.
func keyPair(secret map[string][]byte) *pki.KeyPair {
	return &pki.KeyPair{Cert: secret[corev1.TLSCertKey], Key: secret[corev1.TLSPrivateKeyKey]}
}
