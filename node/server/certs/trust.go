package certs

import (
	"bytes"
	"crypto/x509"
	"slices"

	"raftsman.dev/api/pki"
)

// recheckClientCA returns an error if no trusted CA stands behind the certificate of a client's open connection.
//
// A person removes a CA to lock its certificates out. The operator also removes CAs in routine rotations, which must
// interrupt no request, and names the other cases in pki.Grants.WithdrawnCAs. So if it manages the files, only that
// list counts.
func (p *policy) recheckClientCA(c *conn) error {
	managedByOperator := p.grants.Series != ""
	if managedByOperator || len(c.verified) == 0 {
		return nil
	}

	// The usual case verifies no signature, because handshakes wait while a reload checks thousands of connections.
	for _, chain := range c.verified {
		if slices.ContainsFunc(chain, p.trusts) {
			return nil
		}
	}
	return pki.VerifyChain(c.chain, p.cas, c.since, x509.ExtKeyUsageClientAuth)
}

// trusts reports whether a certificate is a trusted CA. A CA that was renewed with its name and key is the same CA.
func (p *policy) trusts(c *x509.Certificate) bool {
	return slices.ContainsFunc(p.cas, func(ca *x509.Certificate) bool {
		return bytes.Equal(ca.RawSubject, c.RawSubject) &&
			bytes.Equal(ca.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
	})
}
