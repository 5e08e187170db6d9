// Package handover provides a net.Listener for passing connections that one component has already accepted to a server
// in another component.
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

// NewListener returns a listener whose Addr is address. The listener is closed automatically when ctx is done.
func NewListener(ctx context.Context, address net.Addr) *Listener {
	l := &Listener{address: address, conns: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(ctx)
	return l
}

// Deliver blocks until Accept has returned c. If the listener is closed first, Deliver returns false, and the caller
// still owns c.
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

// Close implements net.Listener. It never fails, and does not close any connections.
func (l *Listener) Close() error {
	l.close()
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.address }
