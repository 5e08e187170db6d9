package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"slices"

	"raftsman.dev/api/pki"
)

// This file has both sides of a migration's client check. The source lists its connections, and the new cluster judges
// them by its own policy.

var errOldVersion = errors.New("the connection uses an older TLS version")

// Connection is an open connection to the client port.
type Connection struct {
	Remote net.Addr
	IP     string
	// TLSVersion is 0 for plain text.
	TLSVersion uint16
	Chain      []*x509.Certificate
}

// ClientConnections returns the open connections to the client port.
func (k *Keeper) ClientConnections() (all []Connection) {
	for _, c := range k.clientConns() {
		all = append(all, Connection{Remote: c.RemoteAddr(), IP: c.remoteIP(), TLSVersion: c.version, Chain: c.chain})
	}
	return all
}

func (k *Keeper) clientConns() []*conn {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(k.mu.conns)), func(c *conn) bool { return c.port != Client })
}

// CheckClient returns the reason why the client port would reject a new connection with the given TLS version, which is
// 0 for plain text, and with the given certificates. It returns nil if the port would accept the connection.
func (k *Keeper) CheckClient(version uint16, chain []*x509.Certificate) error {
	p := k.policy(Client)
	c := &conn{port: Client, secure: version != 0, chain: chain, since: k.now()}
	switch {
	case c.secure && p.mode == pki.ModeDisable:
		return errNoTLS
	case c.secure && version < p.server.MinVersion:
		return explainVersion(errOldVersion, Client, p.server.MinVersion, []uint16{version})
	case len(chain) == 0 || p.cas == nil:
		return p.recheck(c)
	}

	if isProjected(chain[0]) && c.since.After(chain[0].NotAfter) {
		c.since = chain[0].NotAfter // the client reconnects with a renewed certificate
	}
	// This is the step that package tls performs before it calls VerifyConnection.
	verified, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         p.server.ClientCAs,
		Intermediates: pki.NewPool(chain[1:]),
		CurrentTime:   c.since,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return err
	}
	return p.server.VerifyConnection(tls.ConnectionState{PeerCertificates: chain, VerifiedChains: verified})
}
