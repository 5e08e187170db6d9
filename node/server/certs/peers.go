package certs

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// Names limit the certificates of members. A certificate must match one entry of each list that is not empty.
type Names struct {
	CommonNames []string
	Hosts       []string
}

func (n Names) isSet() bool { return len(n.CommonNames)+len(n.Hosts) > 0 }

func (n Names) check(c *x509.Certificate) error {
	if len(n.CommonNames) > 0 && !slices.Contains(n.CommonNames, c.Subject.CommonName) {
		return fmt.Errorf("the Common Name %q is not in --peer-cert-allowed-cn", c.Subject.CommonName)
	}

	matches := func(host string) bool { return c.VerifyHostname(host) == nil }
	if len(n.Hosts) > 0 && !slices.ContainsFunc(n.Hosts, matches) {
		return fmt.Errorf("the certificate %q is valid for no host in --peer-cert-allowed-hostname", c.Subject)
	}
	return nil
}

// verifyRole verifies the other side of a peer or admin connection.
func (p *policy) verifyRole(chain []*x509.Certificate, at time.Time) error {
	if len(chain) == 0 {
		return errors.New("no certificate was presented")
	}

	id, named := pki.IdentityOf(chain[0])
	if !named && p.ordinary {
		return p.verifyOrdinary(chain, at)
	}

	// A member with an ordinary certificate has no cluster name to compare, so only the role counts.
	want := pki.Identity{Cluster: p.cluster, Role: p.port.role()}
	if p.ordinary {
		want.Cluster = cmp.Or(p.cluster, id.Cluster)
	}
	if err := pki.Verify(chain, p.cas, at, want); err != nil {
		return err
	}
	if p.asInEtcd {
		// Otherwise the certificate of a web server with such a URI could call this member.
		if err := pki.VerifyChain(chain, p.cas, at, x509.ExtKeyUsageClientAuth); err != nil {
			return err
		}
	}

	if p.port == Admin && !p.asInEtcd {
		return nil // the names are the members', not the operator's
	}
	return p.names.check(chain[0])
}

// verifyOrdinary verifies a member's certificate that names no identity. A member both accepts and opens connections,
// so it needs both usages. This keeps out the usual certificates of clients if one CA signs for all.
func (p *policy) verifyOrdinary(chain []*x509.Certificate, at time.Time) error {
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := pki.VerifyChain(chain, p.cas, at, usage); err != nil {
			return fmt.Errorf("a member needs a certificate of the peer CA for server and client authentication: %w",
				err)
		}
	}
	return p.names.check(chain[0])
}

// mayAdmitClientsOf reports whether only the usages of a certificate keep a client from the peer port.
func (p *policy) mayAdmitClientsOf(client *policy) bool {
	isShared := func(ca *x509.Certificate) bool { return slices.ContainsFunc(client.cas, ca.Equal) }
	return p.ordinary && !p.names.isSet() && slices.ContainsFunc(p.cas, isShared)
}
