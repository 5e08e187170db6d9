package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/logging"
)

// This file reports on TLS: the status for the operator, the statistics behind the metrics, and the log of failed
// handshakes. The status lists the clients that still connect in plain text, which would break if TLS were required.

const (
	// maxPlainClients limits the list of plain-text clients. A client stays in the list for plainRetention after it
	// disconnects.
	maxPlainClients = 32
	plainRetention  = time.Minute
	// failureLogInterval is the minimum time between two log lines about failed handshakes on one port. The other
	// failures are logged at debug level.
	failureLogInterval = 10 * time.Second
)

// Status returns the member's TLS status for the operator.
func (k *Keeper) Status() *admin.TLS {
	clientProblems := k.clientProblems()

	k.mu.Lock()
	defer k.mu.Unlock()

	k.expirePlainLocked()
	now := k.now()
	lastSeen := maps.Clone(k.mu.plainClosed)
	open := map[string]int{}

	for c := range k.mu.conns {
		if c.isPlainClient() {
			ip := c.remoteIP()
			lastSeen[ip] = now
			open[ip]++
		}
	}

	status := &admin.TLS{
		Digest:         k.current.Load().digest,
		Problem:        k.mu.problem,
		Expiring:       k.expiring(),
		ClientProblems: clientProblems,
	}
	for _, ip := range slices.Sorted(maps.Keys(lastSeen))[:min(len(lastSeen), maxPlainClients)] {
		status.PlainClients = append(status.PlainClients, admin.PlainClient{
			Address:     ip,
			Connections: open[ip],
			LastSeen:    lastSeen[ip],
		})
	}

	return status
}

// expiring describes a certificate of this member whose renewal is overdue, or returns "" if there is none.
func (k *Keeper) expiring() string {
	for _, port := range Ports() {
		p := k.policy(port)
		if p.chain != nil && p.validity.IsOverdue(k.now()) {
			return fmt.Sprintf("the certificate of the %s port %s", port, p.validity.Describe(k.now()))
		}
	}
	return ""
}

// forgetLocked stops tracking a connection that is being closed, and remembers its address if it was a plain-text
// client.
func (k *Keeper) forgetLocked(c *conn) {
	delete(k.mu.conns, c)
	if !c.isPlainClient() {
		return
	}
	k.expirePlainLocked()
	ip := c.remoteIP()
	_, listed := k.mu.plainClosed[ip]
	if listed || len(k.mu.plainClosed) < maxPlainClients {
		k.mu.plainClosed[ip] = k.now()
	}
}

func (k *Keeper) expirePlainLocked() {
	now := k.now()
	maps.DeleteFunc(k.mu.plainClosed, func(_ string, closed time.Time) bool { return now.Sub(closed) > plainRetention })
}

func (c *conn) isPlainClient() bool { return c.port == Client && !c.secure }

func (c *conn) remoteIP() string {
	ip, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // always has a port
	return ip
}

// Stats holds the values for one port's metrics.
type Stats struct {
	// Plain counts the open connections without TLS. Anonymous counts the open TLS connections without a client
	// certificate.
	Plain, Anonymous int
	FailedHandshakes uint64
	// CertificateExpiry is when the port's own certificate or a CA in its chain expires, and CAExpiry is when the last
	// trusted CA expires. Each is zero if there is no such certificate.
	CertificateExpiry, CAExpiry time.Time
	CertificateLifetime         time.Duration
}

// Stats returns the current statistics for a port.
func (k *Keeper) Stats(port Port) (s Stats) {
	p := k.policy(port)
	s.CertificateExpiry = p.validity.NotAfter
	s.CertificateLifetime = p.validity.Lifetime

	for _, ca := range p.cas {
		if ca.NotAfter.After(s.CAExpiry) {
			s.CAExpiry = ca.NotAfter
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	s.FailedHandshakes = k.mu.failures[port].total
	for c := range k.mu.conns {
		switch {
		case c.port != port:
		case !c.secure:
			s.Plain++
		case len(c.chain) == 0:
			s.Anonymous++
		}
	}

	return s
}

// failures counts a port's failed handshakes. It records when one was last logged, and when the handshake of an
// incoming connection last failed.
type failures struct {
	total    uint64
	logged   time.Time
	incoming time.Time
}

// HasRejectedPeer reports whether the handshake of an incoming peer connection has failed within the given time.
// Connections that send nothing, such as TCP health checks, do not count.
func (k *Keeper) HasRejectedPeer(within time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.now().Sub(k.mu.failures[Peer].incoming) < within
}

// reportFailure counts and logs a failed handshake. Unauthenticated clients can trigger it, so it limits the rate and
// the length of the log lines.
func (k *Keeper) reportFailure(c *conn, err error) {
	if errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled) {
		return // this member aborted the handshake itself
	}

	total, due := k.countFailure(c)
	values := []any{
		"port", string(c.port),
		"remote", c.RemoteAddr().String(),
		"outgoing", c.dialed,
		"error", clip(err),
		"failures", total,
	}
	chain := c.chain
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		chain = invalid.UnverifiedCertificates
	}
	if len(chain) > 0 {
		values = append(values,
			"subject", clip(chain[0].Subject),
			"issuer", clip(chain[0].Issuer),
			"expires", pki.ValidityOf(chain, k.policy(c.port).cas).String())
	}
	if len(chain) > 0 && c.port == Client {
		k.recordRejection(c, chain[0], err)
	}

	switch {
	case due && !c.dialed && errors.Is(err, io.EOF): // usually a TCP probe or a canceled dial
		k.log.Info("handshake failed", values...)
	case due:
		logging.Warn(k.log, "handshake failed", values...)
	default:
		k.log.V(1).Info("handshake failed", values...)
	}
}

// countFailure counts a failed handshake. due reports whether to log it, and is true at most once per
// failureLogInterval for each port.
func (k *Keeper) countFailure(c *conn) (total uint64, due bool) {
	now := k.now()
	k.mu.Lock()
	defer k.mu.Unlock()

	f := k.mu.failures[c.port]
	f.total++
	if !c.dialed {
		f.incoming = now
	}
	due = now.Sub(f.logged) >= failureLogInterval
	if due {
		f.logged = now
	}
	k.mu.failures[c.port] = f
	return f.total, due
}

func clip(v any) string { return fmt.Sprintf("%.400s", v) }
