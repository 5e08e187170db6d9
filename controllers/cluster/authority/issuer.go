package authority

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// This file decides when a new CA takes over, and when a certificate is replaced. A certificate from a new CA would
// break connections if the other side did not trust that CA yet. A rotation from CA A to CA B therefore has steps. A
// "bundle" is a list of trusted CAs, and a CA in it is "established" once everyone who uses the bundle has loaded it:
//
//	step                  bundle   issuer.CA   issuer.Next   certificates are signed by
//	before                A        A           -             A
//	B is created          A B      A           B             A
//	B is established      A B      B           -             B
//
// The exception is an imminent expiry. Waiting would then break the connections too, so the operator does not wait.

// certificate is a PEM certificate chain, leaf first, together with the leaf's private key.
type certificate struct {
	Cert []byte `json:"cert,omitempty"`
	Key  []byte `json:"key,omitempty"`
	// Request is a hash of the CA, holder and lifetime with which the operator issued the certificate. It is empty if
	// the certificate was taken from a Secret.
	Request string `json:"request,omitempty"`
}

// verify checks that the key matches the certificate, and that the certificate is valid at now under one of cas.
func (c certificate) verify(cas []byte, now time.Time) error {
	return c.verifyFor(x509.ExtKeyUsageAny, cas, now)
}

func (c certificate) verifyFor(usage x509.ExtKeyUsage, cas []byte, now time.Time) error {
	if _, err := pki.ParseKeyPair(c.Cert, c.Key); err != nil {
		return err
	}
	return pki.VerifyChain(parse(c.Cert), parse(cas), now, usage)
}

// canWait reports whether the replacement of c can be postponed until the new CA is established. That is the case while
// c is valid and not close to its expiry.
func (c certificate) canWait(trust bundle, now time.Time) bool {
	return c.verify(trust.PEM(), now) == nil && !overdue(parse(c.Cert)[0], now)
}

// overdue reports whether c is in the last sixth of its lifetime. For example, a certificate for 90 days is due for
// renewal on day 60, and overdue on day 75.
func overdue(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) <= c.NotAfter.Sub(pki.RenewalTime(c))/2
}

// issuer holds the CA that currently signs certificates and, during the first step of a rotation, the successor CA.
type issuer struct {
	CA   *pki.CA     `json:"-"`
	Next certificate `json:"next,omitzero"`
}

// newCA creates a CA. The CA's name contains the current time to make it unique, because some TLS libraries try only
// the first of several CAs with the same name.
func newCA(in Input, purpose string) (*pki.CA, error) {
	name := caNamePrefix(purpose) + in.Now.Format(time.RFC3339Nano)
	return pki.NewCA(name, in.Now, caLifetime(in.Cluster))
}

func caNamePrefix(purpose string) string { return "Raftsman " + purpose + " CA " }

// rotate advances the rotation of i's CA, and modifies i. It creates a successor CA if a rotation is requested or due.
// The successor becomes the signing CA once it is established in all the bundles, or earlier if the current CA can no
// longer renew certificates. purpose becomes part of the successor's name.
func (i *issuer) rotate(in Input, purpose string, requested bool, bundles ...bundle) error {
	current := i.CA.Certificate
	inProgress := i.Next.Cert != nil
	if !requested && !inProgress && !isRotationDue(in, current) {
		return nil
	}

	// Create a new successor if one is requested, if there is none yet (parsing then fails), or if it is unusable.
	next, err := pki.ParseCA(pki.KeyPair{Cert: i.Next.Cert, Key: i.Next.Key})
	if requested || err != nil || !canRenew(in, next.Certificate) {
		if next, err = newCA(in, purpose); err != nil {
			return err
		}
		i.Next = certificate{Cert: next.Cert, Key: next.Key}
	}

	awaitsTrust := slices.ContainsFunc(bundles, func(b bundle) bool { return !b.isEstablished(next) })
	if awaitsTrust && canRenew(in, current) {
		return nil
	}
	*i = issuer{CA: next}
	return nil
}

// canRenew reports whether ca is valid, and is not just about to expire. A certificate cannot outlive its CA, so a CA
// in its last moments could issue only certificates that expire at once.
func canRenew(in Input, ca *x509.Certificate) bool {
	margin := min(Lifetime(in.Cluster)/3, time.Hour)
	return !in.Now.Before(ca.NotBefore) && ca.NotAfter.Sub(in.Now) > margin
}

// isRotationDue reports whether ca must be replaced even if the user has not asked for it.
func isRotationDue(in Input, ca *x509.Certificate) bool {
	// NotBefore lies pki.Backdate before the CA's creation. Certificates store their times in whole seconds.
	lifetime := ca.NotAfter.Sub(ca.NotBefore) - pki.Backdate
	specChanged := (lifetime - caLifetime(in.Cluster)).Abs() > time.Second

	reachedRenewal := !in.Now.Before(pki.RenewalTime(ca))
	return specChanged || reachedRenewal || !canRenew(in, ca)
}

// renew returns the certificate that the holder described by leaf should have: either current or a newly issued
// certificate. trust is the bundle against which the certificate is verified.
func (i issuer) renew(in Input, current certificate, leaf pki.Leaf, trust bundle) (certificate, error) {
	lifetime := Lifetime(in.Cluster)
	request := fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%s %v %s", i.CA.Cert, leaf, lifetime)))

	// Keep a certificate that matches the request until its renewal time.
	valid := current.Request == request && current.verify(i.CA.Cert, in.Now) == nil
	if valid && in.Now.Before(pki.RenewalTime(parse(current.Cert)[0])) {
		return current, nil
	}

	// Keep an outdated certificate for now if its replacement would come from a CA that is not trusted everywhere yet.
	if current.Request != request && !trust.isEstablished(i.CA) && current.canWait(trust, in.Now) {
		return current, nil
	}

	pair, err := i.CA.Issue(leaf, in.Now, lifetime)
	return certificate{Cert: pair.Cert, Key: pair.Key, Request: request}, err
}

// choose is like renew, but prefers the certificate in provided, a Secret that the user may have specified. It returns
// the first of these that applies:
//
//  1. The provided certificate, if its CA is established.
//  2. The provided certificate, if current also came from the user and cannot wait. The operator cannot renew the
//     user's certificates, so it cannot bridge the wait by renewing current.
//  3. current, if it came from the user and is still valid, and the user still specifies a Secret.
//  4. A certificate from the operator's own CA. This also covers a Secret that stays unusable until current expires,
//     because no peer accepts an expired certificate.
func (i issuer) choose(
	in Input, current certificate, leaf pki.Leaf, trust bundle, provided userSecret,
) (certificate, error) {
	currentIsFromUser := current.Request == ""
	if provided.usable() {
		established := provided.verify(trust.established().PEM(), in.Now) == nil
		urgent := currentIsFromUser && !current.canWait(trust, in.Now)
		if established || urgent {
			return provided.certificate, nil
		}
	}

	// The user's new certificate cannot be used yet, so keep the previous one while it is valid.
	if provided.name != "" && currentIsFromUser && current.verify(trust.PEM(), in.Now.Add(userCertMargin)) == nil {
		return current, nil
	}
	return i.renew(in, current, leaf, trust)
}
