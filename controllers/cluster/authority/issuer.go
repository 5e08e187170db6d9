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
	// Request identifies the root, holder and lifetime with which it was issued; empty if it was taken from a Secret.
	Request string `json:"request,omitempty"`
}

// verify checks the key, and that one of the roots accepts the certificate at that time.
func (c certificate) verify(roots []byte, now time.Time) error {
	return c.verifyFor(x509.ExtKeyUsageAny, roots, now)
}

func (c certificate) verifyFor(usage x509.ExtKeyUsage, roots []byte, now time.Time) error {
	chain, err := pki.ParseCertificates(c.Cert)
	if err != nil {
		return err
	}
	if _, err := tls.X509KeyPair(c.Cert, c.Key); err != nil {
		return err
	}
	return pki.VerifyChain(chain, parse(roots), now, usage)
}

// canWait reports whether the certificate may stay in use while the root of its successor is not established.
func (c certificate) canWait(trust bundle, now time.Time) bool {
	return c.verify(trust.PEM(), now) == nil && !overdue(parse(c.Cert)[0], now)
}

// overdue reports whether a certificate is in the last sixth of its lifetime: half of the time for its renewal has
// passed.
func overdue(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) <= c.NotAfter.Sub(pki.RenewalTime(c))/2
}

// issuer is the root that signs and, in the first step of a rotation, its successor.
type issuer struct {
	Root *pki.Root   `json:"-"`
	Next certificate `json:"next,omitzero"`
}

// newRoot creates a root. Its name contains the time, because some TLS libraries try only the first root of a name.
func newRoot(in Input, purpose string) (*pki.Root, error) {
	name := fmt.Sprintf("Raftsman %s root %s", purpose, in.Now.Format(time.RFC3339Nano))
	return pki.NewRoot(name, in.Now, rootLifetime(in.Cluster))
}

// rotate creates a successor if it is requested or due. The successor signs once it is established in all bundles, or
// when the root can no longer renew certificates.
func (i *issuer) rotate(in Input, purpose string, requested bool, bundles ...bundle) error {
	root := i.Root.Certificate
	usable := func(c *x509.Certificate) bool {
		return !in.Now.Before(c.NotBefore) && c.NotAfter.Sub(in.Now) > min(Lifetime(in.Cluster)/3, time.Hour)
	}
	otherLifetime := (root.NotAfter.Sub(root.NotBefore) - pki.Backdate - rootLifetime(in.Cluster)).Abs() > time.Second
	due := otherLifetime || !usable(root) || !in.Now.Before(pki.RenewalTime(root))
	if !requested && !due && i.Next.Cert == nil {
		return nil
	}

	next, err := pki.ParseRoot(pki.KeyPair{Cert: i.Next.Cert, Key: i.Next.Key})
	if requested || err != nil || !usable(next.Certificate) {
		if next, err = newRoot(in, purpose); err != nil {
			return err
		}
		i.Next = certificate{Cert: next.Cert, Key: next.Key}
	}

	pending := slices.ContainsFunc(bundles, func(b bundle) bool { return !b.isEstablished(next) })
	if !pending || !usable(root) {
		*i = issuer{Root: next}
	}
	return nil
}

// renew returns the certificate that a holder should have: the current one, or a new one. trust is the bundle that
// verifies it.
func (i issuer) renew(in Input, current certificate, leaf pki.Leaf, trust bundle) (certificate, error) {
	lifetime := Lifetime(in.Cluster)
	request := fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%s %v %s", i.Root.Cert, leaf, lifetime)))

	valid := current.Request == request && current.verify(i.Root.Cert, in.Now) == nil
	if valid && in.Now.Before(pki.RenewalTime(parse(current.Cert)[0])) {
		return current, nil
	}
	if current.Request != request && !trust.isEstablished(i.Root) && current.canWait(trust, in.Now) {
		return current, nil
	}

	pair, err := i.Root.Issue(leaf, in.Now, lifetime)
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
