package pki

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// maxIssuers bounds the search for issuers, which may go in a circle. Real chains have two or three.
const maxIssuers = 8

// Validity states how long a certificate can be used. A CA may sign a certificate that outlives the CA itself, but
// handshakes fail as soon as any certificate of the chain has expired.
type Validity struct {
	// NotAfter is the earliest expiry in the chain.
	NotAfter time.Time
	// Lifetime is the length of the certificate's validity period, or of CA's if that is shorter. A warning thus comes
	// no earlier for a ten-year CA than it would for the certificate itself.
	Lifetime time.Duration
	// CA is the CA that expires at NotAfter, or nil if no CA expires before the certificate.
	CA *x509.Certificate
}

// ValidityOf returns the validity of chain[0]. It looks for the issuers in the rest of chain and in the trusted CAs,
// which may be nil. Only certificates that a verifier needs count. For example, a CA that has been renewed with the
// same key replaces its older certificate.
//
// ValidityOf checks no signature, so its result is only for reports.
func ValidityOf(chain, trusted []*x509.Certificate) Validity {
	leaf := chain[0]
	candidates := slices.Concat(chain[1:], trusted)

	first, current := leaf, leaf
	for range maxIssuers {
		current = latestIssuer(current, candidates)
		if current == nil {
			break
		}
		if current.NotAfter.Before(first.NotAfter) {
			first = current
		}
		if slices.ContainsFunc(trusted, current.Equal) {
			break
		}
	}

	v := Validity{
		NotAfter: first.NotAfter,
		Lifetime: min(leaf.NotAfter.Sub(leaf.NotBefore), first.NotAfter.Sub(first.NotBefore)),
	}
	if first != leaf {
		v.CA = first
	}
	return v
}

// latestIssuer returns the issuer of c that expires last, or nil if candidates has no issuer.
func latestIssuer(c *x509.Certificate, candidates []*x509.Certificate) (latest *x509.Certificate) {
	for _, ca := range candidates {
		hasKeyIDs := len(c.AuthorityKeyId) > 0 && len(ca.SubjectKeyId) > 0
		hasOtherKey := hasKeyIDs && !bytes.Equal(c.AuthorityKeyId, ca.SubjectKeyId)
		isIssuer := bytes.Equal(c.RawIssuer, ca.RawSubject) && !hasOtherKey

		if isIssuer && (latest == nil || ca.NotAfter.After(latest.NotAfter)) {
			latest = ca
		}
	}
	return latest
}

// IsOverdue reports whether less than a sixth of the lifetime is left. An automatic renewal is overdue by then. The
// alerts about expiring certificates use the same threshold.
func (v Validity) IsOverdue(now time.Time) bool { return v.NotAfter.Sub(now) < v.Lifetime/6 }

// Describe says when the certificate expires or has expired, and what to renew. It continues "the certificate".
func (v Validity) Describe(now time.Time) string {
	tense := "is valid only until"
	if now.After(v.NotAfter) {
		tense = "expired at"
	}
	if v.CA != nil {
		return fmt.Sprintf("%s %s: renew that CA", tense, v)
	}
	return fmt.Sprintf("%s %s: renew it", tense, v)
}

// String returns the expiry for a message, and the CA if that is the cause.
func (v Validity) String() string {
	expiry := v.NotAfter.UTC().Format(time.RFC3339)
	if v.CA == nil {
		return expiry
	}
	return fmt.Sprintf("%s (the expiry of its CA %.200q)", expiry, v.CA.Subject)
}
