package authority

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// bundle is a list of trusted CAs, as in a ca.crt file, together with the rotation progress of each CA. Everyone must
// trust a CA before its first certificate is used, and until its last certificate is gone. A rotation from the CA old
// to the CA new therefore has these steps:
//
//	step                                                     recorded by    as
//	new is added to the bundle                               setCurrent
//	all members and client Secrets have that bundle          establish      new.DeliveredAt
//	a delay has passed, so certificates of new may be used   establish      new.Established
//	new takes over the signing                               setCurrent     old.Replaced
//	no certificate of old is in use any more                 retire         old.UnusedAt
//	copies of those certificates have had time to expire     retire         old is removed
type bundle []trustedCA

// trustedCA is a CA in a bundle, with its progress through the steps of a rotation.
type trustedCA struct {
	Cert []byte `json:"cert"`
	// FromUser is true for a CA from a Secret that the user provides.
	FromUser bool `json:"own,omitempty"`
	// Shared is true for a CA whose key is given to another program (see sharedCA).
	Shared bool `json:"shared,omitempty"`
	// DeliveredAt is when the CA had reached all members and Secrets. Established is true once certificates signed by
	// the CA may be used.
	DeliveredAt time.Time `json:"deliveredAt,omitzero"`
	Established bool      `json:"established,omitempty"`
	// Replaced is true if the CA signs no new certificates. UnusedAt is when all members and Secrets had switched to
	// certificates from other CAs.
	Replaced bool      `json:"replaced,omitempty"`
	UnusedAt time.Time `json:"unusedAt,omitzero"`
	// PodLifetime is the longest lifetime of any Pod certificate that the CA may have signed.
	PodLifetime time.Duration `json:"podLifetime,omitempty"`
}

// PEM returns the concatenated PEM certificates of all CAs in the bundle.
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

// isEstablished reports whether certificates signed by ca may be used.
func (b bundle) isEstablished(ca *pki.CA) bool {
	return b.established().index(pki.EncodeCertificates(ca.Certificate)) >= 0
}

// add adds cas to the bundle. A CA that is already in the bundle is taken into use again.
func (b *bundle) add(cas []*x509.Certificate, fromUser bool) {
	for _, ca := range cas {
		cert := pki.EncodeCertificates(ca)
		if b.index(cert) < 0 {
			*b = append(*b, trustedCA{Cert: cert})
		}
		r := &(*b)[b.index(cert)]
		r.FromUser = fromUser
		r.Replaced = false
		r.UnusedAt = time.Time{}
	}
}

// setCurrent marks all CAs as replaced, except the current ones, which it adds if necessary. The current CAs are the
// CAs in the user's Secret, the issuer's signing CA, and that CA's prepared successor (from.Next).
//
// If the user's Secret is unusable (provided.err), the CAs that it provided earlier are not marked. Otherwise a
// temporary error would retire CAs that are still needed.
func (b *bundle) setCurrent(from issuer, provided userSecret) {
	for i, r := range *b {
		if !r.FromUser || provided.err == nil {
			(*b)[i].Replaced = true
		}
	}
	b.add(provided.cas, true)
	b.add(append(parse(from.CA.Cert), parse(from.Next.Cert)...), false)
}

// establish records the delivery time of each CA that has none yet, and marks a CA as established once delay(CA) has
// passed since. Call it only while all members and Secrets have the current bundle.
func (b bundle) establish(now time.Time, delay func(trustedCA) time.Duration) {
	for i := range b {
		r := &b[i]
		if r.DeliveredAt.IsZero() {
			r.DeliveredAt = now
		}
		r.Established = r.Established || now.Sub(r.DeliveredAt) >= delay(*r)
	}
}

// noDelay is the delay for bundles that only members use. No delay is needed, because the members report which bundles
// they have loaded.
func noDelay(trustedCA) time.Duration { return 0 }

// retire records when a replaced CA became unused, which means that it verifies none of the certificates in inUse. It
// removes the CA once keep has passed since, or the CA's PodLifetime if that is longer. Call it only while all members
// and Secrets have the certificates in inUse.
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
