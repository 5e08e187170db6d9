package config

import (
	"fmt"
	"net"
	"slices"

	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
)

// TLS returns the TLS settings of all ports.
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

		AnonymousMetrics: c.AnonymousMetrics,
	}
}

// ExposedPorts returns the ports that serve plain text on a non-loopback address.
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

// allowsPlainText reports whether the port may serve plain text on a non-loopback address. That normally needs
// --insecure.
//
// The flag is not needed if the program is invoked as etcd, because the user must then have specified an http:// URL
// explicitly: no port listens on such an address by default. The admin port always needs the flag, because no etcd tool
// uses that port.
func (c *Config) allowsPlainText(port certs.Port) bool {
	return c.Insecure || (c.AsEtcd && port != certs.Admin)
}

// RestrictsDiagnostics reports whether the metrics port is open to other machines only for compatibility with etcd. In
// that case it must not expose more than etcd's metrics port does, such as the member list or profiles.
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

// CertificatesNameUsers reports whether a client certificate identifies a user. Otherwise the certificate only permits
// the connection.
func (c *Config) CertificatesNameUsers() bool { return c.ClientCertAuth || c.TLSDir != "" }

// HTTPNeedsCertificate reports whether the HTTP-only client addresses (--listen-client-http-urls) serve data only to
// clients with a certificate. A plain-text address among them then serves only probes and metrics.
//
// This matches etcd, whose HTTP gateway is itself a client of the gRPC port and therefore needs a certificate. The two
// differ only if etcd's server certificate is also valid as a client certificate.
func (c *Config) HTTPNeedsCertificate() bool { return len(c.HTTPClients) > 0 && c.ClientTLS.CA != "" }

// KnownHosts returns the host names that are accepted in plain-text requests for the status on the given port.
func (c *Config) KnownHosts(port certs.Port) []string {
	hosts := []string{"localhost", c.peerHost(), c.Name} // the kubectl plugin sends c.Name through a port-forward
	for _, address := range c.ListenAddresses(port) {
		hosts = append(hosts, hostOf(address))
	}
	return hosts
}

// hostOf returns the host part of an address. A Unix socket counts as localhost, because only this machine can reach
// it.
func hostOf(address string) string {
	if listen.IsUnix(address) {
		return "localhost"
	}

	host, _, _ := net.SplitHostPort(address) // already checked by validateAddresses
	return host
}
