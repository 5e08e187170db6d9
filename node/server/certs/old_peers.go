package certs

import (
	"crypto/tls"
	"errors"
	"slices"
)

// Older etcd releases offer at most TLS 1.2, which the peer port rejects before it has seen a certificate. An empty
// member must still notice such callers, because they show that its cluster already exists. With
// Options.NoticesOldPeers, the handshake therefore goes as far as the caller's certificate, and fails there.

var errOldPeer = errors.New("the peer does not offer TLS 1.3, so it probably runs etcd")

// configFor returns the TLS configuration for a connection whose client offers the given versions.
func (k *Keeper) configFor(c *conn, p *policy, offered []uint16) *tls.Config {
	if c.port != Peer || !k.options.NoticesOldPeers || slices.Contains(offered, tls.VersionTLS13) {
		return p.server
	}

	config := p.server.Clone()
	config.MinVersion = tls.VersionTLS12
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := p.server.VerifyConnection(s); err != nil {
			return err
		}
		k.oldPeer.CompareAndSwap(nil, new(c.remoteIP()))
		return errOldPeer
	}
	return config
}

// OldPeer returns the IP address of the first caller that has presented a valid peer certificate without offering TLS
// 1.3, or "" if there is none. It requires Options.NoticesOldPeers.
func (k *Keeper) OldPeer() string {
	if ip := k.oldPeer.Load(); ip != nil {
		return *ip
	}
	return ""
}
