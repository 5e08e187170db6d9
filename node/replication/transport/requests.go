package transport

import (
	"context"
	"fmt"
	"net"

	"raftsman.dev/node/raft"
)

// DialRequests opens a request connection to a member, which accepts it from its Requests listener. The caller closes
// the connection. The error matches ErrHandshake if another member answers or the member refuses the connection.
func (t *Transport) DialRequests(ctx context.Context, to raft.MemberID) (net.Conn, error) {
	c, _, err := t.dialPeer(ctx, kindRequests, to)
	return c, err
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

	open, release := context.WithCancel(t.ctx)
	defer release()

	select {
	case t.requests.accepted <- &requestConn{Conn: c, release: release}:
		<-open.Done()
	case <-t.requests.open.Done():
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

// requestListener returns request connections after their handshake.
type requestListener struct {
	address  net.Addr
	accepted chan net.Conn
	open     context.Context
	close    context.CancelFunc
}

func newRequestListener(ctx context.Context, address net.Addr) *requestListener {
	l := &requestListener{address: address, accepted: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(ctx)
	return l
}

// Accept implements net.Listener.
func (l *requestListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *requestListener) Close() error {
	l.close()
	return nil
}

// Addr returns the address of the peer port.
func (l *requestListener) Addr() net.Addr { return l.address }
