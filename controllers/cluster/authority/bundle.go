package authority

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// bundle is a list of trusted CAs.
type bundle []trustedCA

// trustedCA is a CA in a bundle, with its progress through the steps of a rotation.
type trustedCA struct {
	Cert []byte `json:"cert"`
	// Own is true for a CA from a user's Secret.
	Own bool `json:"own,omitempty"`
	// Shared is true for a CA whose key another program holds.
	Shared bool `json:"shared,omitempty"`
	// DeliveredAt is when it had reached all members and Secrets. Established says that its certificates may be used.
	DeliveredAt time.Time `json:"deliveredAt,omitzero"`
	Established bool      `json:"established,omitempty"`
	// Replaced says that no new certificates come from it. UnusedAt is when all members and Secrets had other
	// certificates.
	Replaced bool      `json:"replaced,omitempty"`
	UnusedAt time.Time `json:"unusedAt,omitzero"`
	// PodLifetime is the longest lifetime of the Pod certificates that it may have signed.
	PodLifetime time.Duration `json:"podLifetime,omitempty"`
}

// PEM returns all CAs.
func (b bundle) PEM() (text []byte) {
	for _, r := range b {
		text = append(text, r.Cert...)
	}
	return text
}

// established returns the CAs whose certificates may be used.
func (b bundle) established() bundle {
	return slices.DeleteFunc(slices.Clone(b), func(r trustedCA) bool { return !r.Established })
}

func (b bundle) index(cert []byte) int {
	return slices.IndexFunc(b, func(r trustedCA) bool { return bytes.Equal(r.Cert, cert) })
}

// isEstablished reports whether the certificates of a CA may be used.
func (b bundle) isEstablished(ca *pki.CA) bool {
	return b.established().index(pki.EncodeCertificates(ca.Certificate)) >= 0
}

// add adds CAs, or takes them into use again.
func (b *bundle) add(cas []*x509.Certificate, own bool) {
	for _, ca := range cas {
		cert := pki.EncodeCertificates(ca)
		if b.index(cert) < 0 {
			*b = append(*b, trustedCA{Cert: cert})
		}
		r := &(*b)[b.index(cert)]
		r.Own = own
		r.Replaced = false
		r.UnusedAt = time.Time{}
	}
}

// want adds the CAs of an issuer and of a user's Secret, and marks all others as replaced. While the user's Secret is
// unusable, its previous CAs stay as they are.
func (b *bundle) want(from issuer, own ownSecret) {
	for i, r := range *b {
		if !r.Own || own.err == nil {
			(*b)[i].Replaced = true
		}
	}
	b.add(own.cas, true)
	b.add(append(parse(from.CA.Cert), parse(from.Next.Cert)...), false)
}

// establish is called while the bundle is delivered. It establishes the CAs that have been delivered for their delay.
func (b bundle) establish(now time.Time, delay func(trustedCA) time.Duration) {
	for i := range b {
		r := &b[i]
		if r.DeliveredAt.IsZero() {
			r.DeliveredAt = now
		}
		r.Established = r.Established || now.Sub(r.DeliveredAt) >= delay(*r)
	}
}

// noDelay is the delay of the bundles that only members use: their reports prove that they have loaded them.
func noDelay(trustedCA) time.Duration { return 0 }

// retire is called while the given certificates are delivered. It removes the replaced CAs that none of them has
// needed for some time.
func (b *bundle) retire(now time.Time, keep time.Duration, inUse ...certificate) {
	for i, r := range *b {
		needs := func(c certificate) bool { return c.verify(r.Cert, now) == nil }
		if r.Replaced && r.UnusedAt.IsZero() && !slices.ContainsFunc(inUse, needs) {
			(*b)[i].UnusedAt = now
		}
	}
	*b = slices.DeleteFunc(*b, func(r trustedCA) bool {
		return !r.UnusedAt.IsZero() && !now.Before(r.removalTime(keep))
	})
}

func (r trustedCA) removalTime(keep time.Duration) time.Time {
	return r.UnusedAt.Add(max(keep, r.PodLifetime))
}
