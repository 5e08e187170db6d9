package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"
	"time"
)

// Backdate is how far a certificate's validity starts before its issue time, so that machines with slow clocks accept
// it.
const Backdate = 2 * time.Minute

// KeyPair is a certificate and its private key, both in PEM.
type KeyPair struct{ Cert, Key []byte }

// CA is a certificate authority with its private key.
type CA struct {
	KeyPair
	Certificate *x509.Certificate
	key         crypto.PrivateKey
}

// NewCA creates a self-signed CA with a new ECDSA P-256 key. It expires at now + lifetime. It fails only if
// crypto/x509 cannot encode these values.
func NewCA(name string, now time.Time, lifetime time.Duration) (*CA, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}

	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-Backdate),
		NotAfter:              now.Add(lifetime),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}

	cert, err := create(template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return ParseCA(KeyPair{Cert: EncodeCertificates(cert), Key: keyPEM})
}

// ParseCA parses a CA's certificate and key. It fails if they do not match, or if the certificate is not a CA
// certificate.
func ParseCA(pair KeyPair) (*CA, error) {
	parsed, err := ParseKeyPair(pair.Cert, pair.Key)
	if err != nil {
		return nil, err
	}
	if !parsed.Leaf.IsCA {
		return nil, fmt.Errorf("certificate %q is not a CA certificate", parsed.Leaf.Subject)
	}
	return &CA{KeyPair: pair, Certificate: parsed.Leaf, key: parsed.PrivateKey}, nil
}

// Leaf describes a leaf certificate to be issued.
type Leaf struct {
	CommonName string
	// URI is the URI of an Identity or a ServiceAccount, or nil.
	URI *url.URL
	// Hosts are the DNS names and IP addresses of a server.
	Hosts []string
	// Server and Client specify whether the certificate is valid for server and for client authentication.
	Server, Client bool
	// Grant is the result of Grants.Of, or empty. It is stored as the Organizational Unit.
	Grant string
}

// Issue generates an ECDSA P-256 key and signs a certificate for it. See Sign for the lifetime and the errors.
func (r *CA) Issue(leaf Leaf, now time.Time, lifetime time.Duration) (KeyPair, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return KeyPair{}, err
	}
	cert, err := r.Sign(leaf, key.Public(), now, lifetime)
	if err != nil {
		return KeyPair{}, err
	}
	return KeyPair{Cert: EncodeCertificates(cert), Key: keyPEM}, nil
}

// Sign creates a certificate for a public key. The certificate expires at now + lifetime, or when the CA expires if
// that is earlier. Sign fails if the key type is not supported, or if a name cannot be encoded.
func (r *CA) Sign(leaf Leaf, key crypto.PublicKey, now time.Time, lifetime time.Duration) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: leaf.CommonName},
		KeyUsage:              x509.KeyUsageDigitalSignature,
		BasicConstraintsValid: true,
		NotBefore:             now.Add(-Backdate),
		NotAfter:              now.Add(min(lifetime, r.Certificate.NotAfter.Sub(now))),
	}
	if leaf.Grant != "" {
		template.Subject.OrganizationalUnit = []string{leaf.Grant}
	}
	if leaf.URI != nil {
		template.URIs = []*url.URL{leaf.URI}
	}

	for _, host := range leaf.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}

	if leaf.Server {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if leaf.Client {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	return create(template, r.Certificate, key, r.key)
}

// RenewalTime returns the time at which two thirds of the certificate's lifetime have passed. The certificate must have
// been issued by this package.
func RenewalTime(c *x509.Certificate) time.Time {
	// The backdated part does not count as lifetime.
	return c.NotAfter.Add(-(c.NotAfter.Sub(c.NotBefore) - Backdate) / 3)
}

func create(
	template, parent *x509.Certificate,
	key crypto.PublicKey,
	signer crypto.PrivateKey,
) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, signer)
	if err != nil {
		return nil, fmt.Errorf("create the certificate %q: %w", template.Subject, err)
	}
	return x509.ParseCertificate(der)
}

func newKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("encode a key: %w", err)
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: privateKeyBlock, Bytes: der}), nil
}
