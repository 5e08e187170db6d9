package transport

import (
	"context"
	"errors"
	"fmt"
	"net"

	"raftsman.dev/node/raft"
)

// A request connection carries the client requests that a follower forwards to the leader, including lease renewals.
// The transport performs only the handshake, and then hands the connection over to gRPC.

// DialRequests opens a request connection to the given member, which accepts it through its Requests listener. The
// caller must close the connection. The error matches ErrHandshake if a different member answers or the member refuses
// the connection.
//
// A firewall can drop this connection while the Raft message connections keep working. gRPC's keepalive would notice
// that only after 15 s, by which time the leases with forwarded renewals have expired. On Linux, the connection
// therefore fails if TCP receives no acknowledgement for lostIntervals ping intervals. A leader that is merely slow to
// respond still sends TCP acknowledgements.
func (t *Transport) DialRequests(ctx context.Context, to raft.MemberID) (net.Conn, error) {
	c, _, err := t.dialPeer(ctx, kindRequests, to)
	if err != nil {
		return nil, err
	}

	if socket := socketOf(c); socket != nil {
		if err := setUserTimeout(socket, lostIntervals*t.cfg.PingInterval); err != nil {
			return nil, errors.Join(fmt.Errorf("set the timeout of a request connection: %w", err), c.Close())
		}
	}

	t.limitBackoff(c)
	return c, nil
}

// limitBackoff limits TCP's retransmission backoff on one end of a request connection. All lease renewals from a
// follower share the connection, and by default TCP stalls it for 6 s after five consecutive packet losses. That is
// enough for a 10 s lease to expire.
func (t *Transport) limitBackoff(c net.Conn) {
	socket := socketOf(c)
	if socket == nil {
		return
	}

	// A sandbox may not support the socket options. The connection still works without them.
	if err := retransmitPromptly(socket); err != nil {
		t.cfg.Log("cannot enable linear TCP timeouts on a request connection", "error", err.Error())
	}
}

// socketOf returns the TCP connection underneath TLS and other wrappers, or nil if there is none.
func socketOf(c net.Conn) *net.TCPConn {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return socketOf(wrapper.NetConn())
	}
	socket, _ := c.(*net.TCPConn)
	return socket
}

// Requests returns the listener for request connections from other members. Closing the listener does not close the
// transport. Closing the transport closes the listener and its connections.
func (t *Transport) Requests() net.Listener { return t.requests }

// serveRequests hands c to the Requests listener, and returns once c or the transport has been closed.
func (t *Transport) serveRequests(c net.Conn, in hello) error {
	if !t.inMembership(in.Member) {
		return fmt.Errorf("member %v (%s) forwards requests, but is not in the membership: %w",
			in.Member, in.Name, ErrHandshake)
	}

	t.limitBackoff(c)

	open, release := context.WithCancel(t.ctx)
	defer release()

	if t.requests.Deliver(&requestConn{Conn: c, release: release}) {
		<-open.Done()
	}

	return nil
}

func (t *Transport) inMembership(id raft.MemberID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.mu.peers[id]
	return p != nil && p.isMember
}

// requestConn is an accepted request connection.
type requestConn struct {
	net.Conn
	release context.CancelFunc // makes serveRequests return
}

// Close implements net.Conn.
func (c *requestConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
