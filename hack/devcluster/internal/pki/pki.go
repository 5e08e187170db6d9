// Package pki makes the keys and certificates of a development cluster: one certificate authority and a certificate for
// each program. They are valid as long as any cluster runs and are stored with its state. It uses the standard library
// only: k8s.io/client-go/util/cert cannot issue client certificates.
package pki

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"
)

const (
	// validity is longer than any development cluster exists. backdate allows for a clock that is set back.
	validity = 5 * 365 * 24 * time.Hour
	backdate = time.Hour
)

// Authority is a certificate authority. Dir is the directory of its certificates.
type Authority struct {
	Dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	now  time.Time
}

// Subject describes the owner of a certificate. With Names or IPs it is a server certificate, else a client
// certificate.
type Subject struct {
	File   string // base name of the certificate and key files
	User   string
	Groups []string
	Names  []string
	IPs    []netip.Addr
}

// New makes an authority and writes its certificate to dir/ca.crt. Its key stays in memory: to get other certificates,
// create a new cluster.
func New(dir string, now time.Time) (*Authority, error) {
	a := &Authority{Dir: dir, now: now}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}

	var err error
	a.cert, a.key, err = a.sign("ca", &x509.Certificate{
		Subject:               pkix.Name{CommonName: "raftsman-devcluster"},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	})

	return a, err
}

// sign makes a key and the certificate for it, and writes the certificate. The first certificate, for the
// authority, signs itself.
func (a *Authority) sign(file string, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}

	template.NotBefore, template.NotAfter = a.now.Add(-backdate), a.now.Add(validity)
	der, err := x509.CreateCertificate(rand.Reader, template, cmp.Or(a.cert, template), &key.PublicKey,
		cmp.Or(a.key, key))
	if err != nil {
		return nil, nil, fmt.Errorf("create the certificate of %s: %w", template.Subject.CommonName, err)
	}
	if err := writePEM(a.Cert(file), 0o644, "CERTIFICATE", der); err != nil {
		return nil, nil, err
	}

	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}

func writePEM(file string, mode os.FileMode, kind string, der []byte) error {
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), mode)
}

// CA returns the path of the authority's certificate.
func (a *Authority) CA() string { return a.Cert("ca") }

// Cert returns the path of a subject's certificate.
func (a *Authority) Cert(file string) string { return filepath.Join(a.Dir, file+".crt") }

// Key returns the path of a subject's private key.
func (a *Authority) Key(file string) string { return filepath.Join(a.Dir, file+".key") }

// Issue makes a key and a certificate for the subject and writes both.
func (a *Authority) Issue(s Subject) error {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: s.User, Organization: s.Groups},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		DNSNames:    s.Names,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if len(s.Names)+len(s.IPs) > 0 {
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	}

	for _, ip := range s.IPs {
		template.IPAddresses = append(template.IPAddresses, net.IP(ip.AsSlice()))
	}

	_, key, err := a.sign(s.File, template)
	if err != nil {
		return err
	}

	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return err
	}
	return writePEM(a.Key(s.File), 0o600, "EC PRIVATE KEY", der)
}

// Kubeconfig writes a kubeconfig for the subject with the given base name of files. It contains the keys, so that it
// can be copied to other places.
func (a *Authority) Kubeconfig(path, cluster, server, file string) error {
	var encoded [3]string
	for i, from := range [3]string{a.CA(), a.Cert(file), a.Key(file)} {
		data, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		encoded[i] = base64.StdEncoding.EncodeToString(data)
	}

	text := fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: %[1]s
contexts:
- name: %[1]s
  context: {cluster: %[1]s, user: %[1]s}
clusters:
- name: %[1]s
  cluster:
    server: %[2]s
    certificate-authority-data: %[3]s
users:
- name: %[1]s
  user:
    client-certificate-data: %[4]s
    client-key-data: %[5]s
`, cluster, server, encoded[0], encoded[1], encoded[2])

	return os.WriteFile(path, []byte(text), 0o600)
}
