// Package handover passes connections that one part of a member has accepted to a server in another part.
package handover

import (
	"context"
	"net"
)

// Listener is a net.Listener whose connections come from Deliver. It is safe for concurrent use.
type Listener struct {
	address net.Addr
	conns   chan net.Conn
	open    context.Context
	close   context.CancelFunc
}

// NewListener returns a listener that reports an address, and that is closed when ctx ends at the latest.
func NewListener(ctx context.Context, address net.Addr) *Listener {
	l := &Listener{address: address, conns: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(ctx)
	return l
}

// Deliver waits until Accept takes a connection. If the listener is closed first, it returns false, and the caller
// keeps the connection.
func (l *Listener) Deliver(c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.open.Done():
		return false
	}
}

// Accept implements net.Listener. Its only error is net.ErrClosed.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It never fails, and closes no connection.
func (l *Listener) Close() error {
	l.close()
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.address }
