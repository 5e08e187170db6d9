package certs

import (
	"bytes"
	"crypto/x509"
	"slices"

	"raftsman.dev/api/pki"
)

// recheckClientCA is called for an open client connection after a reload. It returns an error if the client's
// certificate no longer chains to a trusted CA.
//
// When a person removes a CA, the intent is to lock out its certificates. The operator, however, also removes CAs
// during routine rotations, which must not interrupt requests. It lists the CAs that it really withdraws in
// pki.Grants.WithdrawnCAs. If the operator manages the files, only that list counts, and this check is skipped.
func (p *policy) recheckClientCA(c *conn) error {
	managedByOperator := p.grants.Series != ""
	if managedByOperator || len(c.verified) == 0 {
		return nil
	}

	// Avoid verifying signatures in the common case, because handshakes are blocked while a reload rechecks thousands
	// of connections.
	for _, chain := range c.verified {
		if slices.ContainsFunc(chain, p.trusts) {
			return nil
		}
	}
	return pki.VerifyChain(c.chain, p.cas, c.since, x509.ExtKeyUsageClientAuth)
}

// trusts reports whether c is one of the trusted CAs. A CA that was renewed with the same name and key counts as the
// same CA.
func (p *policy) trusts(c *x509.Certificate) bool {
	return slices.ContainsFunc(p.cas, func(ca *x509.Certificate) bool {
		return bytes.Equal(ca.RawSubject, c.RawSubject) &&
			bytes.Equal(ca.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
	})
}
