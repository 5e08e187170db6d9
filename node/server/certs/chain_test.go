package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
)

const year = 365 * 24 * time.Hour

// link is a certificate of a company's PKI, which signs certificates that outlive their CA. Package pki never does so.
type link struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

// sign returns a certificate that was issued a day ago, and has the given time left. It is a CA unless its name is
// "leaf". A nil issuer makes it self-signed, and a nil key is generated.
func (f *fixture) sign(name string, left time.Duration, issuer *link, key *ecdsa.PrivateKey) *link {
	if key == nil {
		key = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             f.clock.Add(-24 * time.Hour),
		NotAfter:              f.clock.Add(left),
		BasicConstraintsValid: true,
		IsCA:                  name != "leaf",
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if issuer == nil {
		issuer = &link{template, key}
	}

	der := must(x509.CreateCertificate(rand.Reader, template, issuer.Certificate, key.Public(), issuer.key))
	return &link{must(x509.ParseCertificate(der)), key}
}

// writeChain writes the files of a port that presents chain and trusts cas.
func (f *fixture) writeChain(chain, cas []*link) Files {
	files := CredentialFiles(f.dir)
	for path, links := range map[string][]*link{files.Cert: chain, files.CA: cas} {
		var text []byte
		for _, l := range links {
			text = append(text, pki.EncodeCertificates(l.Certificate)...)
		}
		check(os.WriteFile(path, text, 0o600))
	}

	key := &pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(chain[0].key))}
	check(os.WriteFile(files.Key, pem.EncodeToMemory(key), 0o600))
	return files
}

// The reported expiry is the time at which handshakes begin to fail, for a member's certificate and for a client's.
func TestExpiryOfChain(t *testing.T) {
	f := newFixture(t)
	root := f.sign("root", 10*year, nil, nil)
	oldRoot := f.sign("root", 30*time.Second, nil, root.key)
	issuer := f.sign("issuer", 30*time.Second, root, nil)
	renewed := f.sign("issuer", 5*year, root, issuer.key)
	rekeyed := f.sign("issuer", 5*year, root, nil)
	unrelated := f.sign("unrelated", 30*time.Second, nil, nil)
	crossSigned := f.sign("root", 30*time.Second, unrelated, root.key)
	leaf := f.sign("leaf", year, issuer, nil)

	for name, c := range map[string]struct {
		chain, cas []*link
		first      *link
	}{
		"intermediate in the chain":      {[]*link{leaf, issuer}, []*link{root}, issuer},
		"intermediate in the CA file":    {[]*link{leaf}, []*link{root, issuer}, issuer},
		"successor with another key":     {[]*link{leaf}, []*link{issuer, rekeyed}, issuer},
		"root beside a long-lived CA":    {[]*link{leaf, renewed}, []*link{oldRoot, rekeyed}, oldRoot},
		"renewed intermediate":           {[]*link{leaf, issuer, renewed}, []*link{root}, leaf},
		"renewed root":                   {[]*link{leaf, renewed}, []*link{oldRoot, root}, leaf},
		"root of a trusted intermediate": {[]*link{leaf}, []*link{renewed, oldRoot}, leaf},
		"unrelated certificate":          {[]*link{leaf, renewed, unrelated}, []*link{root, unrelated}, leaf},
		"unneeded cross-signature":       {[]*link{leaf, renewed, crossSigned}, []*link{root}, leaf},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fixture{t: t, dir: t.TempDir(), clock: f.clock}
			files := f.writeChain(c.chain, c.cas)
			check(f.load(Options{Peer: files, Client: files, OrdinaryPeers: true}))
			registry := metrics.NewRegistry()
			f.RegisterMetrics(registry)

			client := anonymous()
			client.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(files.Cert, files.Key))}
			must(f.connect(Client, client))

			got := metricstest.Scrape(t, registry)
			for _, series := range []string{
				`raftsman_tls_certificate_expiry_timestamp_seconds{port="peer"}`,
				`raftsman_tls_client_certificate_expiry_timestamp_seconds{user="leaf"}`,
			} {
				if want := float64(c.first.NotAfter.Unix()); got[series] != want {
					t.Errorf("%s = %.0f, want %.0f", series, got[series], want)
				}
			}

			if c.first == leaf {
				f.wantClientProblem("")
			} else {
				cause := `(the expiry of its CA "` + c.first.Subject.String() + `"): renew that CA`
				f.wantClientProblem(cause)
				if got := f.Status().Expiring; !strings.Contains(got, cause) {
					t.Errorf("Expiring = %q, want %q in it", got, cause)
				}
			}

			for _, port := range []Port{Client, Peer} {
				f.clock = c.first.NotAfter
				if _, err := f.connect(port, client); err != nil {
					t.Errorf("%s port, at the reported expiry: %v", port, err)
				}
				f.clock = f.clock.Add(time.Second)
				if _, err := f.connect(port, client); err == nil {
					t.Errorf("%s port: a handshake succeeded after the reported expiry", port)
				}
			}
			if got := f.Status().Expiring; !strings.Contains(got, "expired at") {
				t.Errorf("Expiring = %q after the expiry, want it to say that the certificate has expired", got)
			}
		})
	}
}

// A client that trusts only the root depends on the intermediate CA that the member presents. However, a renewal in
// the CA file is enough for the certificates that the member verifies, even on connections that are already open.
func TestIntermediateRenewedOnlyInCAFile(t *testing.T) {
	f := newFixture(t)
	root := f.sign("root", 10*year, nil, nil)
	issuer := f.sign("issuer", 30*time.Second, root, nil)
	chain := []*link{f.sign("leaf", year, issuer, nil), issuer}
	files := f.writeChain(chain, []*link{root})
	check(f.load(Options{Client: files}))

	client := anonymous()
	client.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(files.Cert, files.Key))}
	must(f.connect(Client, client))

	f.writeChain(chain, []*link{root, f.sign("issuer", 5*year, root, issuer.key)})
	f.Reload(t.Context())
	f.wantClientProblem("")
	f.wantLogged("a certificate needs to be renewed", 1)
	if got := f.Stats(Client).CertificateExpiry; !got.Equal(issuer.NotAfter) {
		t.Errorf("CertificateExpiry = %v, want %v", got, issuer.NotAfter)
	}
}
