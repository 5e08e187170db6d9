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

// Clients connect to the URLs of --advertise-client-urls. So URLs are rejected if no client, or no client on another
// machine, could connect to them. etcd accepts such URLs, and most clients never read them, so under etcd's name they
// only get a warning: see CheckAdvertised.

// maxClientURLs bounds the length of all client URLs together, in bytes: the handshake between peers carries them.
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

	isServed := u.Scheme == c.clientScheme() || (c.AsEtcd && len(c.PlainClients) > 0)
	if !isServed && c.TLSDir == "" { // with a TLS directory, MemberList sets the scheme
		return fmt.Errorf("--advertise-client-urls is %q, but clients are served over %s: "+
			"write it as %s://host:port, or correct --cert-file", raw, c.clientScheme(), c.clientScheme())
	}
	return nil
}

// CheckAdvertised returns an error if clients or other members cannot connect to an advertised address. The URLs must
// be well-formed. Validate includes this check, except under etcd's name.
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
	u, _ := url.Parse(raw) // valid, see validateClientURL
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

// peerHost returns the host at which other members reach this one.
func (c *Config) peerHost() string {
	return hostOf(cmp.Or(c.AdvertisePeer, c.ListenPeer))
}

// isUnspecified reports whether a host stands for all addresses of a machine. A server can listen there, but no client
// can connect to it.
func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.IsUnspecified())
}

// isLoopback reports whether a host is the loopback device.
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

// Resolve returns an error if the host of a client URL does not exist. A client URL is accepted while DNS does not
// respond. Under an operator client URLs are not checked, because the DNS name of a Pod may appear after the Pod has
// started. The names of peers are not checked either: the name of a container appears only when it starts.
func (c *Config) Resolve(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	if c.Managed {
		return nil
	}

	for _, raw := range c.AdvertiseClient {
		u, _ := url.Parse(raw) // valid, see validateClientURL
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

// Advertise sets advertised addresses that are missing to those at which the member listens. If the port was given as
// 0, these have the port that the system has chosen.
func (c *Config) Advertise(peer, client net.Addr) {
	c.AdvertisePeer = cmp.Or(c.AdvertisePeer, peer.String())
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
		// The host stays as it was given: the certificate may be valid for a name, but not for its IP address.
		_, port, _ := net.SplitHostPort(client.String()) // a TCP address
		u.Address = net.JoinHostPort(hostOf(c.ListenClient), port)
	}
	c.AdvertiseClient = []string{u.String()}
}

// FindPeers returns the addresses at which other members may listen: those in InitialCluster, and those to which
// Discover resolves now. If Discover does not resolve, it returns the former together with the error.
func (c *Config) FindPeers(ctx context.Context) ([]string, error) {
	all := c.InitialCluster.Addresses()
	if c.Discover == "" {
		return all, nil
	}

	host, port, _ := net.SplitHostPort(c.Discover) // valid, see validateAddresses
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
