package certs

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/pki"
)

// Resolver does forward and reverse DNS lookups, like the net.Resolver methods with the same names.
type Resolver struct {
	LookupHost func(ctx context.Context, host string) (addresses []string, _ error)
	LookupAddr func(ctx context.Context, address string) (names []string, _ error)
}

// lookupTimeout limits the DNS lookups for one certificate. It is less than the 5 s that the other member waits for the
// handshake.
const lookupTimeout = 4 * time.Second

// verifyHost checks that the other side of a peer or admin connection is a host that its certificate was issued for. A
// company-wide CA signs certificates for many hosts, and only this check prevents their keys from being used from
// elsewhere. The rules are the same as in etcd:
//
//	connection   the other side's certificate must
//	outgoing     be valid for the dialed host; with DialsByIP, a DNS name of that IP address is enough
//	incoming     contain the caller's IP address, a DNS name of that address, or no host at all
//
// A certificate with a pki.Identity names its cluster, and comes from a CA that signs for that cluster alone. It needs
// no host check, unless TLS was configured with etcd's flags (p.asInEtcd).
func (o Options) verifyHost(ctx context.Context, c *conn, p *policy) error {
	// Only the peer and admin ports require a role. The other ports have no host check.
	if p.port.role() == "" {
		return nil
	}

	leaf := c.chain[0]
	if _, named := pki.IdentityOf(leaf); named && !p.asInEtcd {
		return nil
	}

	if c.dialed {
		err := leaf.VerifyHostname(hostOf(c.dialedAddress))
		if o.DialsByIP {
			err = o.Resolver.match(ctx, leaf, hostOf(c.dialedAddress))
		}
		if err != nil {
			return fmt.Errorf("%w: the member at %s needs a certificate for that host", err, c.dialedAddress)
		}
		return nil
	}

	hasHosts := len(leaf.IPAddresses)+len(leaf.DNSNames) > 0
	if o.AnyPeerAddress || !hasHosts {
		return nil
	}
	if err := o.Resolver.match(ctx, leaf, hostOf(c.RemoteAddr().String())); err != nil {
		return fmt.Errorf("%w: add the caller's address to its certificate, "+
			"or set --peer-skip-client-san-verification if a NAT or a proxy changes it", err)
	}
	return nil
}

// hostOf returns the host of a TCP address. It strips any IPv6 zone, because certificates do not contain zones.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	host, _, _ = strings.Cut(host, "%")
	return host
}

// match returns nil if the certificate is valid for host or, if host is an IP address, for one of that address's DNS
// names.
func (r Resolver) match(ctx context.Context, leaf *x509.Certificate, host string) error {
	if leaf.VerifyHostname(host) == nil {
		return nil
	}

	mismatch := fmt.Errorf("the certificate %q is for the names %v and the addresses %v, not for %s",
		leaf.Subject, leaf.DNSNames, leaf.IPAddresses, host)
	if _, err := netip.ParseAddr(host); err != nil || len(leaf.DNSNames) == 0 {
		return mismatch
	}

	found, err := r.hasName(ctx, host, leaf.DNSNames)
	switch {
	case found:
		return nil
	case err != nil:
		return fmt.Errorf("%w (%w)", mismatch, err)
	}
	return mismatch
}

// hasName reports whether the IP address has one of the given DNS names, which may begin with a wildcard. If it does
// not, err is from any lookup that got no answer. The forward and reverse lookups run concurrently, so that a hanging
// lookup cannot hide a match.
func (r Resolver) hasName(ctx context.Context, ip string, names []string) (found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	type result struct {
		found bool
		err   error
	}
	results := make(chan result, len(names)+1)

	go func() {
		actual, err := r.LookupAddr(ctx, ip)
		results <- result{slices.ContainsFunc(actual, func(name string) bool { return covers(names, name) }), err}
	}()
	for _, name := range names {
		go func() {
			addresses, err := r.LookupHost(ctx, name) // fails harmlessly for a wildcard
			results <- result{slices.Contains(addresses, ip), err}
		}()
	}

	for range cap(results) {
		next := <-results
		if next.found {
			return true, nil
		}
		if dns, ok := errors.AsType[*net.DNSError](next.err); ok && !dns.IsNotFound {
			err = next.err
		}
	}
	return false, err
}

// covers reports whether a certificate's names include the name actual, which comes from DNS. As in etcd, a wildcard
// may match several labels.
func covers(names []string, actual string) bool {
	actual = strings.TrimSuffix(actual, ".")
	return slices.ContainsFunc(names, func(name string) bool {
		domain, isWildcard := strings.CutPrefix(name, "*.")
		return name == actual || (isWildcard && strings.HasSuffix(actual, "."+domain))
	})
}
