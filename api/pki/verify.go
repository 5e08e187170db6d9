package pki

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// EncodeCertificates returns the certificates in PEM.
func EncodeCertificates(all ...*x509.Certificate) (text []byte) {
	for _, c := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// companionBlock matches the types of the blocks that tools store in one file with certificates.
var companionBlock = regexp.MustCompile(`(KEY|PARAMETERS|CRL|REQUEST)$`)

// ParseCertificates parses all certificates in a PEM file, which must contain at least one. The file may also hold
// keys, parameters, revocation lists and requests. Any other block is an error, and so is a damaged block.
func ParseCertificates(data []byte) (all []*x509.Certificate, err error) {
	blocks, err := decodePEM(data)
	if err != nil {
		return nil, err
	}

	for i, block := range blocks {
		if companionBlock.MatchString(block.Type) {
			continue
		}
		if block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf(`PEM block %d has the type %q, not "CERTIFICATE"`, i+1, block.Type)
		}

		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d: %w", len(all)+1, err)
		}
		all = append(all, c)
	}

	if len(all) == 0 {
		return nil, errors.New("no certificate found")
	}
	return all, nil
}

// NewPool returns a pool with the certificates.
func NewPool(all []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool
}

// VerifyChain checks that chain[0] is valid at the given time and for the given usage, and that it chains up to one of
// the CAs. The rest of chain holds intermediate certificates. Unless chain is empty, the error comes from
// x509.Certificate.Verify.
func VerifyChain(chain, cas []*x509.Certificate, now time.Time, usage x509.ExtKeyUsage) error {
	if len(chain) == 0 {
		return errors.New("no certificate was presented")
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         NewPool(cas),
		Intermediates: NewPool(chain[1:]),
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
	return err
}

// ErrIdentity means that a certificate is valid, but belongs to another cluster or role.
var ErrIdentity = errors.New("wrong identity")

// Verify checks that the chain passes VerifyChain for any usage, and that the certificate has one of the accepted
// identities. If it has none, the error matches ErrIdentity. Host names are not checked, because they depend on DNS and
// prove less than the identity does.
func Verify(chain, cas []*x509.Certificate, now time.Time, accepted ...Identity) error {
	if err := VerifyChain(chain, cas, now, x509.ExtKeyUsageAny); err != nil {
		return err
	}
	if id, ok := IdentityOf(chain[0]); !ok || !slices.Contains(accepted, id) {
		return fmt.Errorf("%w: the certificate %q has the URIs %v, but needs one of %v",
			ErrIdentity, chain[0].Subject, chain[0].URIs, accepted)
	}
	return nil
}

// DialConfig returns the TLS configuration for connecting to the peer or admin port of any member of the named cluster.
func DialConfig(cluster string, own tls.Certificate, cas []*x509.Certificate, now func() time.Time) *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil },
		InsecureSkipVerify:   true, // VerifyConnection checks the identity instead of the host name
		VerifyConnection: func(s tls.ConnectionState) error {
			return Verify(s.PeerCertificates, cas, now(), Identity{Cluster: cluster, Role: RoleMember})
		},
	}
}
