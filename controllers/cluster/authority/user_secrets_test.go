package authority

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// newCA returns a CA that may sign other CAs. It is self-signed if parent is nil.
func (w *world) newCA(name string, parent *pki.CA) *pki.CA {
	w.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		w.t.Fatal(err)
	}

	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             w.Now,
		NotAfter:              w.Now.Add(3650 * day),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	issuer, signer := template, any(key)
	if parent != nil {
		block, _ := pem.Decode(parent.Key)
		issuer = parent.Certificate
		signer, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	}

	cert, certErr := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), signer)
	der, keyErr := x509.MarshalPKCS8PrivateKey(key)
	ca, parseErr := pki.ParseCA(pki.KeyPair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
	})
	if err := errors.Join(err, certErr, keyErr, parseErr); err != nil {
		w.t.Fatal(err)
	}
	return ca
}

// A company's CA may sign a certificate that outlives the CA. The warning must come before the CA expires.
func TestExpiringIntermediateCA(t *testing.T) {
	w := newWorld(t)
	root := w.newCA("root", nil)
	intermediate := w.newCA("intermediate", root)
	w.Now = intermediate.Certificate.NotAfter.Add(-100 * day)

	intermediate.Certificate.NotAfter = w.Now.Add(365 * day) // otherwise Issue shortens the certificate
	pair, err := intermediate.Issue(pki.Leaf{Hosts: w.Hosts, Server: true}, w.Now, 365*day)
	if err != nil {
		t.Fatal(err)
	}
	w.Cluster.Spec.TLS = api.TLSSpec{ServerSecretName: "s"}
	w.UserSecrets = map[string]Data{
		"s": {keyCert: slices.Concat(pair.Cert, intermediate.Cert), keyKey: pair.Key, keyCA: root.Cert},
	}

	const want = `(the expiry of its CA "CN=intermediate") and has not been renewed`
	w.settle()
	if got := w.tls.Status.Problem; strings.Contains(got, want) {
		t.Errorf("with 100 days left: Problem = %q, want no warning about the intermediate CA", got)
	}
	w.runFor(50 * day)
	if got := w.tls.Status.Problem; !strings.Contains(got, want) {
		t.Errorf("with 50 days left: Problem = %q, want %q in it", got, want)
	}
}

// A user-provided server certificate is used regardless of its host names and chain, and a client with a Secret from
// the operator can still connect by all of the cluster's host names. This holds through renewals, a rotation and the
// loss of the CAs. The simulated cluster checks the connections at every step.
func TestUserServerCertificateWorksForAllHosts(t *testing.T) {
	for name, x := range map[string]struct {
		host   string // the only name in the certificate
		chain  bool   // tls.crt includes the intermediate CA
		withCA bool   // the Secret has a ca.crt
	}{
		"the Service's short name": {host: "demo", chain: true, withCA: true},
		"the Service's full name":  {host: "demo.shop.svc.cluster.local", chain: true, withCA: true},
		"a wildcard":               {host: "*.shop.svc", chain: true, withCA: true},
		"a public name":            {host: "db.example.com", chain: true},
		"only a leaf":              {host: "demo.shop.svc"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.Hosts = []string{"demo", "demo.shop.svc", "demo-0.demo-peer.shop.svc", "localhost"}
			w.Cluster.Spec.TLS = api.TLSSpec{ServerSecretName: "s", ClientCASecretName: "c", TrustDelay: duration(day)}

			ca := w.newCA("root", nil)
			intermediate := w.newCA("intermediate", ca)
			pair, err := intermediate.Issue(pki.Leaf{Hosts: []string{x.host}, Server: true}, w.Now, 365*day)
			if err != nil {
				t.Fatal(err)
			}

			provided := Data{keyCert: pair.Cert, keyKey: pair.Key}
			if x.chain {
				provided[keyCert] = slices.Concat(pair.Cert, intermediate.Cert)
			}
			if x.withCA {
				provided[keyCA] = ca.Cert
			}
			w.UserSecrets = map[string]Data{"s": provided, "c": {keyCA: ca.Cert}}

			w.settle()
			w.requestRotation()
			w.runFor(100 * day)
			w.stored = nil // the operator loses its CAs
			w.settle()
			w.runFor(10 * day)
			if !bytes.Equal(w.Directory[pki.FileServerCert], provided[keyCert]) {
				t.Error("the members do not use the user's server certificate")
			}
			if got := w.tls.Status.Problem; got != "" {
				t.Errorf("Problem = %q, want none", got)
			}

			// Without a chain, clients trust the server certificate itself. Kubernetes would reject it in a
			// ClusterTrustBundle.
			for _, c := range parse([]byte(Decode(w.stored).TrustBundle())) {
				if !c.IsCA {
					t.Errorf("trust bundle contains a leaf certificate for %v, want only CAs", c.DNSNames)
				}
			}

			// The operator's fallback certificate covers the host names that the user's certificate lacks. It must
			// disappear together with the user's certificate.
			w.Cluster.Spec.TLS.ServerSecretName = ""
			w.settle()
			if len(w.Directory[pki.FileFallbackKey]) > 0 {
				t.Error("the fallback certificate remains although the operator issues the server certificate again")
			}
		})
	}
}

// cert-manager gives clients only the newest CA. When the user's CA changes, the members must therefore present the new
// server certificate within minutes, and the change is pending until then. A user who needs more time sets trustDelay.
func TestNewUserCAIsUsedAfterTrustDelay(t *testing.T) {
	for name, x := range map[string]struct {
		access     []api.AccessEntry
		trustDelay api.Duration
		want       time.Duration
	}{
		// The default is the time that the kubelet needs to deliver ca.crt. ServiceAccounts get it more slowly, through
		// a ClusterTrustBundle.
		"by default":            {want: 2 * time.Minute},
		"with a user":           {access: []api.AccessEntry{{User: "shop"}}, want: 2 * time.Minute},
		"with a ServiceAccount": {access: []api.AccessEntry{{ServiceAccount: "shop"}}, want: 7 * time.Minute},
		"with a delay":          {trustDelay: duration(day), want: day},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.Cluster.Spec.Access = x.access
			w.Cluster.Spec.TLS = api.TLSSpec{ServerSecretName: "s", TrustDelay: x.trustDelay}
			renew := func() {
				w.UserSecrets["s"] = w.newUserSecret(pki.Leaf{Hosts: w.Hosts, Server: true}, 90*day)
				w.settle()
			}
			isPresented := func() bool {
				return bytes.Equal(w.Directory[pki.FileServerCert], w.UserSecrets["s"][keyCert])
			}
			renew() // the first certificate, which is used at once
			renew() // a certificate from another CA

			w.runFor(x.want - time.Second)
			if isPresented() {
				t.Error("the members present the new certificate before the delay has ended")
			}
			if wantPending := x.trustDelay == ""; (w.tls.Pending != "") != wantPending {
				t.Errorf("before the delay ends: Pending = %q, want non-empty = %t", w.tls.Pending, wantPending)
			}

			w.runFor(time.Second)
			if !isPresented() {
				t.Error("the members do not present the new certificate after the delay")
			}
			if w.tls.Pending != "" {
				t.Errorf("after the delay: Pending = %q, want none", w.tls.Pending)
			}
		})
	}
}
