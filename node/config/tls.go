package config

import (
	"fmt"
	"net"

	"raftsman.dev/node/server/certs"
)

// TLS returns where the certificates of the ports are.
func (c *Config) TLS() certs.Options {
	return certs.Options{
		Dir:          c.TLSDir,
		Peer:         c.PeerTLS,
		Admin:        c.AdminTLS,
		Client:       c.ClientTLS,
		MinVersion:   c.TLSMinVersion,
		ClientCRL:    c.ClientCRL,
		PlainMetrics: c.Insecure || isLoopback(hostOf(c.ListenMetrics)),
	}
}

// ExposedPorts returns the ports that have no certificate and listen beyond loopback.
func (c *Config) ExposedPorts() (exposed []certs.Port) {
	addresses := map[certs.Port]string{
		certs.Client:  c.ListenClient,
		certs.Peer:    c.ListenPeer,
		certs.Metrics: c.ListenMetrics,
		certs.Admin:   c.ListenAdmin,
	}
	for _, port := range certs.Ports() {
		if !c.TLS().Files(port).Enabled() && !isLoopback(hostOf(addresses[port])) {
			exposed = append(exposed, port)
		}
	}
	return exposed
}

func (c *Config) validatePlainText() error {
	if exposed := c.ExposedPorts(); len(exposed) > 0 && !c.Insecure {
		return fmt.Errorf("--listen-%s is not a loopback address, and the port has no certificate: "+
			"create certificates with `%s certs` and pass --tls-dir, or allow plain text with --insecure",
			exposed[0], c.Program)
	}
	return nil
}

// AdminHosts returns the host names under which the admin port accepts plain-text requests.
func (c *Config) AdminHosts() []string {
	return []string{"localhost", hostOf(c.ListenAdmin), c.peerHost()}
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // valid, see validateAddresses
	return host
}
