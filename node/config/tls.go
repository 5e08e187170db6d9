package config

import (
	"fmt"
	"net"

	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
)

// TLS returns where the certificates of the ports are.
func (c *Config) TLS() certs.Options {
	return certs.Options{
		Dir:            c.TLSDir,
		Peer:           c.PeerTLS,
		Admin:          c.AdminTLS,
		Client:         c.ClientTLS,
		OrdinaryPeers:  !c.Managed,
		PeerNames:      c.PeerNames,
		AnyPeerAddress: c.AnyPeerAddress,
		DialsByIP:      c.Discover != "",
		Resolver:       certs.Resolver{LookupHost: c.LookupHost, LookupAddr: c.LookupAddr},
		CipherSuites:   c.CipherSuites,
		MinVersion:     c.TLSMinVersion,
		ClientCRL:      c.ClientCRL,
		PlainMetrics:   !c.MetricsOnlyTLS && (c.allowsPlainText() || !c.listensBeyondLoopback(certs.Metrics)),
	}
}

// ExposedPorts returns the ports that have no certificate and listen beyond loopback.
func (c *Config) ExposedPorts() (exposed []certs.Port) {
	for _, port := range certs.Ports() {
		if !c.TLS().Files(port).Enabled() && c.listensBeyondLoopback(port) {
			exposed = append(exposed, port)
		}
	}
	return exposed
}

// allowsPlainText reports whether a port may serve plain text beyond loopback. No port listens there by default, so the
// user has written an http:// URL for it.
func (c *Config) allowsPlainText() bool { return c.Insecure || c.AsEtcd }

func (c *Config) validatePlainText() error {
	if exposed := c.ExposedPorts(); len(exposed) > 0 && !c.allowsPlainText() {
		return fmt.Errorf("%s is not limited to loopback, and the port has no certificate: "+
			"create certificates with `%s certs` and pass --tls-dir, or allow plain text with --insecure",
			exposed[0].ListenFlag(), c.Program)
	}
	return nil
}

// CertificatesNameUsers reports whether a client's certificate names its user. Otherwise it only admits the connection.
func (c *Config) CertificatesNameUsers() bool { return c.ClientCertAuth || c.TLSDir != "" }

// KnownHosts returns the host names under which a port serves the status in plain text.
func (c *Config) KnownHosts(port certs.Port) []string {
	hosts := []string{"localhost", c.peerHost(), c.Name} // the kubectl plugin uses the name, through a forwarded port
	for _, address := range c.ListenAddresses(port) {
		hosts = append(hosts, hostOf(address))
	}
	return hosts
}

// hostOf returns the host of an address. A Unix socket counts as loopback, because only this machine reaches it.
func hostOf(address string) string {
	if listen.IsUnix(address) {
		return "localhost"
	}

	host, _, _ := net.SplitHostPort(address) // valid, see validateAddresses
	return host
}
