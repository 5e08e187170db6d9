package authority

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// certificate is a certificate, followed by its intermediate certificates, and its key.
type certificate struct {
	Cert []byte `json:"cert,omitempty"`
	Key  []byte `json:"key,omitempty"`
	// Request identifies the CA, holder and lifetime with which it was issued; empty if it was taken from a Secret.
	Request string `json:"request,omitempty"`
}

// verify checks the key, and that one of the CAs accepts the certificate at that time.
func (c certificate) verify(cas []byte, now time.Time) error {
	return c.verifyFor(x509.ExtKeyUsageAny, cas, now)
}

func (c certificate) verifyFor(usage x509.ExtKeyUsage, cas []byte, now time.Time) error {
	chain, err := pki.ParseCertificates(c.Cert)
	if err != nil {
		return err
	}
	if _, err := tls.X509KeyPair(c.Cert, c.Key); err != nil {
		return err
	}
	return pki.VerifyChain(chain, parse(cas), now, usage)
}

// canWait reports whether the certificate may stay in use while the CA of its successor is not established.
func (c certificate) canWait(trust bundle, now time.Time) bool {
	return c.verify(trust.PEM(), now) == nil && !overdue(parse(c.Cert)[0], now)
}

// overdue reports whether a certificate is in the last sixth of its lifetime: half of the time for its renewal has
// passed.
func overdue(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) <= c.NotAfter.Sub(pki.RenewalTime(c))/2
}

// issuer is the CA that signs and, in the first step of a rotation, its successor.
type issuer struct {
	CA   *pki.CA     `json:"-"`
	Next certificate `json:"next,omitzero"`
}

// newCA creates a CA. Its name contains the time, because some TLS libraries try only the first CA of a name.
func newCA(in Input, purpose string) (*pki.CA, error) {
	name := fmt.Sprintf("Raftsman %s CA %s", purpose, in.Now.Format(time.RFC3339Nano))
	return pki.NewCA(name, in.Now, caLifetime(in.Cluster))
}

// rotate creates a successor if it is requested or due. The successor signs once it is established in all bundles, or
// when the CA can no longer renew certificates.
func (i *issuer) rotate(in Input, purpose string, requested bool, bundles ...bundle) error {
	ca := i.CA.Certificate
	usable := func(c *x509.Certificate) bool {
		return !in.Now.Before(c.NotBefore) && c.NotAfter.Sub(in.Now) > min(Lifetime(in.Cluster)/3, time.Hour)
	}
	otherLifetime := (ca.NotAfter.Sub(ca.NotBefore) - pki.Backdate - caLifetime(in.Cluster)).Abs() > time.Second
	due := otherLifetime || !usable(ca) || !in.Now.Before(pki.RenewalTime(ca))
	if !requested && !due && i.Next.Cert == nil {
		return nil
	}

	next, err := pki.ParseCA(pki.KeyPair{Cert: i.Next.Cert, Key: i.Next.Key})
	if requested || err != nil || !usable(next.Certificate) {
		if next, err = newCA(in, purpose); err != nil {
			return err
		}
		i.Next = certificate{Cert: next.Cert, Key: next.Key}
	}

	pending := slices.ContainsFunc(bundles, func(b bundle) bool { return !b.isEstablished(next) })
	if !pending || !usable(ca) {
		*i = issuer{CA: next}
	}
	return nil
}

// renew returns the certificate that a holder should have: the current one, or a new one. trust is the bundle that
// verifies it.
func (i issuer) renew(in Input, current certificate, leaf pki.Leaf, trust bundle) (certificate, error) {
	lifetime := Lifetime(in.Cluster)
	request := fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%s %v %s", i.CA.Cert, leaf, lifetime)))

	valid := current.Request == request && current.verify(i.CA.Cert, in.Now) == nil
	if valid && in.Now.Before(pki.RenewalTime(parse(current.Cert)[0])) {
		return current, nil
	}
	if current.Request != request && !trust.isEstablished(i.CA) && current.canWait(trust, in.Now) {
		return current, nil
	}

	pair, err := i.CA.Issue(leaf, in.Now, lifetime)
	return certificate{Cert: pair.Cert, Key: pair.Key, Request: request}, err
}

// choose is renew for a holder whose certificate may come from a user's Secret. If that Secret stays unusable until its
// last certificate expires, the issuer takes over: no peer accepts an expired certificate.
func (i issuer) choose(in Input, current certificate, leaf pki.Leaf, trust bundle, own ownSecret) (certificate, error) {
	renewable := current.Request != ""
	if own.usable() {
		established := own.verify(trust.established().PEM(), in.Now) == nil
		urgent := !renewable && !current.canWait(trust, in.Now)
		if established || urgent {
			return own.certificate, nil
		}
	}

	if own.name != "" && !renewable && current.verify(trust.PEM(), in.Now.Add(ownMargin)) == nil {
		return current, nil
	}
	return i.renew(in, current, leaf, trust)
}
