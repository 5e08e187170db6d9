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

// Names restricts which certificates are accepted from members, like etcd's --peer-cert-allowed-cn and
// --peer-cert-allowed-hostname. A certificate must match an entry in each non-empty list.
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

// verifyRole verifies that the other side of a peer or admin connection has the role that the port requires: member or
// operator. Its certificate normally states the cluster and the role in a URI, its pki.Identity. A certificate without
// an identity is called "ordinary".
//
// Two settings of the policy relax or tighten the check:
//   - With p.ordinary, an ordinary certificate counts as a member's.
//   - p.asInEtcd means that the port is configured only with etcd's flags. etcd's checks, of the key usage and of
//     p.names, then also apply to certificates with an identity.
func (p *policy) verifyRole(chain []*x509.Certificate, at time.Time) error {
	if len(chain) == 0 {
		return errors.New("no certificate was presented")
	}

	id, named := pki.IdentityOf(chain[0])
	if !named && p.ordinary {
		return p.verifyOrdinary(chain, at)
	}

	// p.cluster comes from this member's own certificate, and is empty if that certificate is ordinary. Any cluster
	// name is then accepted, and only the role is checked.
	want := pki.Identity{Cluster: p.cluster, Role: p.port.role()}
	if p.ordinary {
		want.Cluster = cmp.Or(p.cluster, id.Cluster)
	}
	if err := pki.Verify(chain, p.cas, at, want); err != nil {
		return err
	}
	if p.asInEtcd {
		// Require client authentication. Otherwise a web server's certificate with such a URI could be used to call
		// this member.
		if err := pki.VerifyChain(chain, p.cas, at, x509.ExtKeyUsageClientAuth); err != nil {
			return err
		}
	}

	if p.port == Admin && !p.asInEtcd {
		return nil // p.names applies to members, not to the operator
	}
	return p.names.check(chain[0])
}

// verifyOrdinary verifies a member's certificate that has no identity. A member both accepts and opens connections, so
// the certificate must allow both server and client authentication. This excludes typical client certificates even if
// one CA signs all certificates.
func (p *policy) verifyOrdinary(chain []*x509.Certificate, at time.Time) error {
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := pki.VerifyChain(chain, p.cas, at, usage); err != nil {
			return fmt.Errorf("a member needs a certificate of the peer CA for server and client authentication: %w",
				err)
		}
	}
	return p.names.check(chain[0])
}

// mayAdmitClientsOf reports whether the peer policy p shares a CA with the client policy, and relies only on a
// certificate's extended key usage to keep clients off the peer port.
func (p *policy) mayAdmitClientsOf(client *policy) bool {
	isShared := func(ca *x509.Certificate) bool { return slices.ContainsFunc(client.cas, ca.Equal) }
	return p.ordinary && !p.names.isSet() && slices.ContainsFunc(p.cas, isShared)
}
