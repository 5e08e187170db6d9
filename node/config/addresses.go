package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/server/listen"
)

// This file checks and completes the addresses that a member advertises to clients and to other members.
//
// Advertising an address that others cannot reach, such as 0.0.0.0, is normally an error. etcd accepts such addresses,
// however, because most clients never read them. When the program is invoked as etcd (Config.AsEtcd), they therefore
// only cause a warning.

// maxClientURLs limits the total length of the client URLs in bytes, because they are sent in the peer handshake.
const maxClientURLs = 255

// validateClientURLs checks the client URLs without resolving names.
func (c *Config) validateClientURLs() error {
	if len(c.AdvertiseClient) == 0 && isUnspecified(hostOf(c.ListenClient)) {
		return fmt.Errorf("--advertise-client-urls is missing, and --listen-client-urls is %q, which is a wildcard "+
			"address: add --advertise-client-urls=%s://HOST:PORT with a host that clients can reach",
			c.ListenClient, c.clientScheme())
	}

	for _, raw := range c.AdvertiseClient {
		if err := c.validateClientURL(raw); err != nil {
			return err
		}
	}

	if n := len(strings.Join(c.AdvertiseClient, ",")); n > maxClientURLs {
		return fmt.Errorf("--advertise-client-urls is %d bytes long, the limit is %d: use fewer or shorter URLs",
			n, maxClientURLs)
	}

	return nil
}

func (c *Config) validateClientURL(raw string) error {
	if isSocketURL(raw) {
		return nil
	}

	u, err := url.Parse(raw)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Port() == "" {
		return fmt.Errorf("--advertise-client-urls is %q: "+
			"write it as http://host:port, or https://host:port with TLS", raw)
	}

	// When invoked as etcd, a member may serve plain text on some addresses (PlainClients) in addition to TLS.
	isServed := u.Scheme == c.clientScheme() || (c.AsEtcd && len(c.PlainClients) > 0)
	if !isServed && c.TLSDir == "" { // with a TLS directory, MemberList corrects the scheme
		return fmt.Errorf("--advertise-client-urls is %q, but clients are served over %s: "+
			"write it as %s://host:port, or correct --cert-file", raw, c.clientScheme(), c.clientScheme())
	}
	return nil
}

// CheckAdvertised returns an error if clients or other members cannot connect to an advertised address. The URLs must
// be well-formed. Validate includes this check unless AsEtcd is set.
func (c *Config) CheckAdvertised() error {
	for _, raw := range c.AdvertiseClient {
		if err := c.checkClientHost(raw); err != nil {
			return err
		}
	}
	return c.checkPeerHost()
}

func (c *Config) checkPeerHost() error {
	if isUnspecified(c.peerHost()) {
		return fmt.Errorf("--initial-advertise-peer-urls is needed with a host at which other members can reach this "+
			"member: %s is a wildcard address", cmp.Or(c.AdvertisePeer, c.ListenPeer))
	}
	return nil
}

func (c *Config) checkClientHost(raw string) error {
	u, _ := url.Parse(raw) // already checked by validateClientURL
	switch {
	case isSocketURL(raw):
	case u.Port() == "0":
		return fmt.Errorf("--advertise-client-urls is %q, but clients cannot connect to port 0: "+
			"write it as %s://host:port, or remove the flag to advertise the chosen port", raw, c.clientScheme())
	case isUnspecified(u.Hostname()):
		return fmt.Errorf("--advertise-client-urls is %q, to which clients cannot connect: "+
			"write %s://HOST:%s with a host that clients can reach", raw, c.clientScheme(), u.Port())
	case isLoopback(u.Hostname()) && !isLoopback(c.peerHost()):
		return fmt.Errorf("--advertise-client-urls is %q, which only this machine can reach, but other members "+
			"reach this one at %q: write %s://HOST:%s with a host that clients on other machines can reach",
			raw, c.peerHost(), c.clientScheme(), u.Port())
	}
	return nil
}

func isSocketURL(raw string) bool {
	u, err := parseSocketURL(raw)
	return err == nil && listen.IsUnix(u.Address)
}

// peerHost returns the host at which other members reach this member.
func (c *Config) peerHost() string {
	return hostOf(cmp.Or(c.AdvertisePeer, c.ListenPeer))
}

// isUnspecified reports whether host is a wildcard address, such as 0.0.0.0. A server can listen on it, but a client
// cannot connect to it.
func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.IsUnspecified())
}

// isLoopback reports whether host is localhost or a loopback address.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}

// clientScheme returns the scheme of the client port's URLs.
func (c *Config) clientScheme() string {
	if c.ClientTLS.Enabled() || c.TLSDir != "" {
		return "https"
	}
	return "http"
}

// Resolve returns an error if DNS reports that the host of a client URL does not exist. Other DNS failures are ignored.
// Under the operator, Resolve checks nothing, because a Pod's DNS name may appear only after the Pod has started. Peer
// names are never checked, because a container's name appears only when that container starts.
func (c *Config) Resolve(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	if c.Managed {
		return nil
	}

	for _, raw := range c.AdvertiseClient {
		u, _ := url.Parse(raw) // already checked by validateClientURL
		if _, err := netip.ParseAddr(u.Hostname()); err == nil || isSocketURL(raw) {
			continue
		}
		var dns *net.DNSError
		if _, err := c.LookupHost(ctx, u.Hostname()); errors.As(err, &dns) && dns.IsNotFound {
			return fmt.Errorf(
				"--advertise-client-urls is %q, and its host does not resolve: use a host that clients can reach: %w",
				raw, err)
		}
	}

	return nil
}

// Advertise defaults the advertised addresses to the addresses that the member is listening on. If a port was
// configured as 0, the advertised address gets the port that the operating system chose.
func (c *Config) Advertise(peer, client net.Addr) {
	c.AdvertisePeer = cmp.Or(c.AdvertisePeer, peer.String())
	// A single-member cluster lists itself without an address, because the address was not known yet.
	if slices.Equal(c.InitialCluster, Alone(c.Name)) {
		c.InitialCluster = membership.InitialCluster{{Name: c.Name, Address: c.AdvertisePeer}}
	}

	if len(c.AdvertiseClient) > 0 {
		return
	}

	u := URL{
		Address: c.ListenClient,
		TLS:     c.clientScheme() == "https" && !slices.Contains(c.PlainClients, c.ListenClient),
	}
	if !listen.IsUnix(u.Address) {
		// Keep the configured host, because the certificate may be valid for the name but not for its IP address.
		_, port, _ := net.SplitHostPort(client.String()) // always a TCP address here
		u.Address = net.JoinHostPort(hostOf(c.ListenClient), port)
	}
	c.AdvertiseClient = []string{u.String()}
}

// FindPeers returns the addresses at which other members may be listening: the addresses in InitialCluster, and the
// addresses that Discover currently resolves to. If the DNS lookup fails, it returns the InitialCluster addresses
// together with the error.
func (c *Config) FindPeers(ctx context.Context) ([]string, error) {
	all := c.InitialCluster.Addresses()
	if c.Discover == "" {
		return all, nil
	}

	host, port, _ := net.SplitHostPort(c.Discover) // already checked by validateAddresses
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	found, err := c.LookupHost(ctx, host)
	if err != nil {
		return all, fmt.Errorf("resolve %s: %w", host, err)
	}

	for _, ip := range found {
		all = append(all, net.JoinHostPort(ip, port))
	}
	return all, nil
}
