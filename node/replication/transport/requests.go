package transport

import (
	"context"
	"errors"
	"fmt"
	"net"

	"raftsman.dev/node/raft"
)

// DialRequests opens a request connection to a member, which accepts it from its Requests listener. The caller closes
// the connection. The error matches ErrHandshake if another member answers or the member refuses the connection.
//
// A firewall can forget this one connection while the lanes work. gRPC's pings would notice that after 15 s, when the
// leases of the forwarded renewals have expired. So on Linux the connection fails if TCP gets no acknowledgement for as
// long as a lane may be silent. A leader that is only slow to respond still acknowledges.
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

// limitBackoff prepares one end of a request connection for packet loss. All renewals of a follower share the
// connection, and by default TCP stalls it for 6 s after five losses in a row. A lease of 10 s does not survive that.
func (t *Transport) limitBackoff(c net.Conn) {
	socket := socketOf(c)
	if socket == nil {
		return
	}

	// A sandbox may lack the options, and the connection works without them.
	if err := retransmitPromptly(socket); err != nil {
		t.cfg.Log("cannot enable linear TCP timeouts on a request connection", "error", err.Error())
	}
}

// socketOf returns the TCP connection below TLS and other wrappers, or nil if there is none.
func socketOf(c net.Conn) *net.TCPConn {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return socketOf(wrapper.NetConn())
	}
	socket, _ := c.(*net.TCPConn)
	return socket
}

// Requests returns the listener for the request connections of other members. Closing it does not close the transport.
// Closing the transport closes the listener and its connections.
func (t *Transport) Requests() net.Listener { return t.requests }

// serveRequests passes a connection to the listener, and returns when its user has closed it.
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
	release context.CancelFunc // ends serveRequests
}

// Close implements net.Conn.
func (c *requestConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
