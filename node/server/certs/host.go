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

// Resolver looks up names and addresses, as the methods of net.Resolver do.
type Resolver struct {
	LookupHost func(ctx context.Context, host string) (addresses []string, _ error)
	LookupAddr func(ctx context.Context, address string) (names []string, _ error)
}

// lookupTimeout bounds the lookups for one certificate. The other member waits 5 s for its handshake.
const lookupTimeout = 4 * time.Second

// verifyHost checks that the other side of a peer or admin connection is a host that its certificate is for. A
// company's CA signs for many hosts, and only this check keeps their keys from being used elsewhere. The rules are
// etcd's:
//
//	the other side   its certificate
//	was dialed       is valid for the dialed host; with DialsByIP, a name of that address is enough
//	has called       has the caller's IP address, a name of that address, or no host at all
//
// An identity in a TLS directory, or under an operator, is enough by itself: its CA signs for one cluster only.
func (o Options) verifyHost(ctx context.Context, c *conn, p *policy) error {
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

// hostOf returns the host of a TCP address without its IPv6 zone, which certificates do not have.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	host, _, _ = strings.Cut(host, "%")
	return host
}

// match returns an error unless a certificate is valid for a host or, if that is an IP address, for one of its names.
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

// hasName reports whether an IP address has one of some names, which may begin with a wildcard. If not, the error is
// from a lookup that got no answer. The lookups run at the same time, so that one which hangs does not hide a match.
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
			addresses, err := r.LookupHost(ctx, name) // a wildcard is not found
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

// covers reports whether the names of a certificate include a name from DNS. As in etcd, a wildcard may stand for
// several labels.
func covers(names []string, actual string) bool {
	actual = strings.TrimSuffix(actual, ".")
	return slices.ContainsFunc(names, func(name string) bool {
		domain, isWildcard := strings.CutPrefix(name, "*.")
		return name == actual || (isWildcard && strings.HasSuffix(actual, "."+domain))
	})
}
