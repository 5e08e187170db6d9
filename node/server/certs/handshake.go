package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"time"

	"raftsman.dev/api/pki"
)

// tlsHandshakeRecord is the first byte of every TLS connection. HTTP and the peer protocol begin with a letter instead.
const tlsHandshakeRecord = 0x16

// firstReadBytes is the size of the first read from a connection, and is enough for a short HTTP request. Closing a
// connection with unread data resets it, so the client might otherwise lose the response that explains its rejection.
const firstReadBytes = 1024

// plainTextResponse is the response to a plain-text HTTP request on a port that requires TLS.
const plainTextResponse = "HTTP/1.0 400 Bad Request\r\n\r\nThis port requires TLS: use https:// instead of http://.\n"

// Handshake returns the listen.Handshake function for a port. That function accepts a connection with TLS or in plain
// text, as far as the port's current policy allows. Its caller must set a deadline, and close the connection on error.
// On the HTTP ports, a TLS connection is returned as a *tls.Conn.
//
// The listener protects the connections that are reported as trusted from being crowded out by others. All connections
// on the client and peer ports are trusted. On the metrics and admin ports, only clients with a certificate are. Other
// clients there make only short requests, and must not be able to crowd out the probes.
func (k *Keeper) Handshake(port Port) func(net.Conn) (_ net.Conn, trusted bool, _ error) {
	return k.handshake(port, false)
}

// PlainClientHandshake is like Handshake, but for a client address that allows plain text in every mode.
func (k *Keeper) PlainClientHandshake() func(net.Conn) (_ net.Conn, trusted bool, _ error) {
	return k.handshake(Client, true)
}

func (k *Keeper) handshake(port Port, allowPlain bool) func(net.Conn) (net.Conn, bool, error) {
	return func(raw net.Conn) (net.Conn, bool, error) {
		first := make([]byte, firstReadBytes)
		n, err := io.ReadAtLeast(raw, first, 1)
		if err != nil {
			return nil, false, err // not logged, because TCP health checks connect without sending data
		}

		c := &conn{
			Conn:   raw,
			keeper: k,
			port:   port,
			unread: first[:n],
			secure: first[0] == tlsHandshakeRecord,
		}
		c.exempt = allowPlain && !c.secure

		accepted, err := k.accept(c)
		if err != nil {
			k.reportFailure(c, err)
			return nil, false, err
		}

		trusted := len(c.chain) > 0 || port == Client || port == Peer
		return accepted, trusted, nil
	}
}

// accept checks c against the port's policy, and performs the TLS handshake if the client has begun one (c.secure). The
// policy's mode requires TLS, disables it, or allows both.
func (k *Keeper) accept(c *conn) (net.Conn, error) {
	p := k.policy(c.port)
	switch {
	case !c.secure && !c.exempt && p.mode == pki.ModeRequire:
		if c.port != Peer {
			_, _ = io.WriteString(c, plainTextResponse) // best effort
		}
		return nil, errPlainText
	case !c.secure:
		return c, k.track(c, p)
	case p.mode == pki.ModeDisable:
		return nil, errNoTLS
	}

	var offered []uint16
	server := tls.Server(c, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c.protocols = hello.SupportedProtos
		offered = hello.SupportedVersions
		return k.configFor(c, p, offered), nil
	}})

	accepted, err := k.completeTLS(context.Background(), c, server, p)
	if err != nil {
		return nil, explainVersion(err, c.port, p.server.MinVersion, offered)
	}
	return accepted, nil
}

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// DialPeer connects to another member's peer port. It uses TLS if this member's peer port has a certificate, and never
// falls back to plain text. The error comes from the TCP connection or the TLS handshake.
func (k *Keeper) DialPeer(ctx context.Context, dial Dial, address string) (net.Conn, error) {
	raw, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	p := k.policy(Peer)
	c := &conn{
		Conn:          raw,
		keeper:        k,
		port:          Peer,
		dialed:        true,
		dialedAddress: address,
		secure:        p.mode == pki.ModeRequire,
	}

	dialed := net.Conn(c)
	if c.secure {
		config := pki.DialConfig(p.cluster, p.pair, p.cas, k.now)
		config.VerifyConnection = p.server.VerifyConnection // apply the same check in both directions
		dialed, err = k.completeTLS(ctx, c, tls.Client(c, config), p)
	} else {
		err = k.track(c, p)
	}
	if err != nil {
		k.reportFailure(c, err)
		_ = raw.Close() // it was never used
		return nil, fmt.Errorf("TLS handshake with the peer at %s: %w", address, err)
	}

	return dialed, nil
}

func (k *Keeper) completeTLS(ctx context.Context, c *conn, secure *tls.Conn, p *policy) (net.Conn, error) {
	err := secure.HandshakeContext(ctx)
	c.chain = secure.ConnectionState().PeerCertificates // set even after an error, for the log
	c.verified = secure.ConnectionState().VerifiedChains
	c.version = secure.ConnectionState().Version
	c.since = k.now()
	if err != nil {
		return nil, err
	}

	// Verify the host only after the handshake, so that only the holder of a valid key can trigger DNS lookups.
	if err := k.options.verifyHost(ctx, c, p); err != nil {
		return nil, err
	}

	if c.port == Peer {
		return peerConn{secure}, k.track(c, p)
	}
	return secure, k.track(c, p)
}

// track registers a connection so that later reloads can recheck it. It fails if a reload during the handshake has
// already forbidden the connection.
func (k *Keeper) track(c *conn, admittedBy *policy) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p := k.policy(c.port); p != admittedBy {
		if err := p.recheck(c); err != nil {
			return err
		}
	}
	k.mu.conns[c] = struct{}{}
	return nil
}

// conn is the connection underneath TLS. It records the result of the handshake, so that a reload can recheck the
// connection against the new policy.
type conn struct {
	net.Conn
	keeper        *Keeper
	port          Port
	dialed        bool   // whether this member opened the connection
	dialedAddress string // host:port, before DNS resolution
	unread        []byte // bytes that the handshake has peeked at, which Read returns first

	secure    bool
	exempt    bool                  // plain text on an address that always allows it
	version   uint16                // the negotiated TLS version
	chain     []*x509.Certificate   // the other side's certificate chain
	verified  [][]*x509.Certificate // verified chains from a client's certificate to its CAs
	since     time.Time             // when the chain was verified
	protocols []string
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Read(b []byte) (int, error) {
	if c.unread == nil {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	if len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

func (c *conn) Close() error {
	c.keeper.mu.Lock()
	c.keeper.forgetLocked(c)
	c.keeper.mu.Unlock()
	return c.Conn.Close()
}

// OfferedProtocols returns the ALPN protocols that the TLS client offered. Package gateway uses them to choose a
// server.
func (c *conn) OfferedProtocols() []string { return c.protocols }

// peerConn is a TLS connection between members.
type peerConn struct{ *tls.Conn }

// Close closes the connection without sending a TLS close alert, which could block for seconds if the peer hangs. The
// peer protocol detects truncation by itself.
func (c peerConn) Close() error { return c.NetConn().Close() }
