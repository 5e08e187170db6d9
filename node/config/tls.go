package config

import (
	"fmt"
	"net"
	"slices"

	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
)

// TLS returns where the certificates of the ports are.
func (c *Config) TLS() certs.Options {
	metricsMayBePlain := c.allowsPlainText(certs.Metrics) || !c.listensBeyondLoopback(certs.Metrics)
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
		PlainMetrics:   !c.MetricsOnlyTLS && metricsMayBePlain,
	}
}

// ExposedPorts returns the ports that are configured for plain text and listen beyond loopback.
func (c *Config) ExposedPorts() (exposed []certs.Port) {
	for _, port := range certs.Ports() {
		isPlainMetrics := port == certs.Metrics && c.TLSDir == "" && c.TLS().PlainMetrics
		isPlain := isPlainMetrics || !c.TLS().Files(port).Enabled()
		if isPlain && c.listensBeyondLoopback(port) {
			exposed = append(exposed, port)
		}
	}
	return exposed
}

// allowsPlainText reports whether a port may serve plain text beyond loopback. No port listens there by default, so the
// user has written an http:// URL for it. No tool for etcd needs the admin port.
func (c *Config) allowsPlainText(port certs.Port) bool {
	return c.Insecure || (c.AsEtcd && port != certs.Admin)
}

// RestrictsDiagnostics reports whether the metrics port is open to other machines only because etcd's would be. It then
// must not give them more than etcd does, such as the list of members or profiles.
func (c *Config) RestrictsDiagnostics() bool {
	return c.AsEtcd && !c.Insecure && c.listensBeyondLoopback(certs.Metrics)
}

func (c *Config) validatePlainText() error {
	if exposed := slices.DeleteFunc(c.ExposedPorts(), c.allowsPlainText); len(exposed) > 0 {
		flag := exposed[0].ListenFlag()
		if exposed[0] == certs.Client && slices.ContainsFunc(c.HTTPClients, isBeyondLoopback) {
			flag = "--listen-client-http-urls"
		}
		return fmt.Errorf("%s is not limited to loopback, and the port has no certificate: "+
			"create certificates with `%s certs` and pass --tls-dir, or allow plain text with --insecure",
			flag, c.Program)
	}
	return nil
}

// CertificatesNameUsers reports whether a client's certificate names its user. Otherwise it only admits the connection.
func (c *Config) CertificatesNameUsers() bool { return c.ClientCertAuth || c.TLSDir != "" }

// HTTPNeedsCertificate reports whether the addresses in HTTPClients serve data only to clients with a certificate. One
// that serves plain text is then meant for probes and metrics. etcd serves no data there either, unless its server
// certificate also happens to be valid for clients, because its gateway is a client of the gRPC port.
func (c *Config) HTTPNeedsCertificate() bool { return len(c.HTTPClients) > 0 && c.ClientTLS.CA != "" }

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
