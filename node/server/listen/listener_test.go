package listen

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// testTimeout limits every wait in the tests.
const testTimeout = 10 * time.Second

// open returns a listener on a loopback port. Unless o has a handshake, every connection is trusted immediately.
func open(t *testing.T, o Options) *Listener {
	t.Helper()
	o.HandshakeTimeout = cmp.Or(o.HandshakeTimeout, time.Hour)
	if o.Handshake == nil {
		o.Handshake = func(c net.Conn) (net.Conn, bool, error) { return c, true, nil }
	}
	l, err := Listen(TCP, []string{"127.0.0.1:0"}, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func dial(t *testing.T, l *Listener) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// connect dials the listener and accepts the connection.
func connect(t *testing.T, l *Listener) (client, server net.Conn) {
	t.Helper()
	client = dial(t, l)
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

// sendByte checks that a byte written to from arrives at to.
func sendByte(t *testing.T, from, to net.Conn) {
	t.Helper()
	if _, err := from.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(to, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

// TestLongestIdleConnectionIsClosed checks that a connection beyond the limit evicts the longest-idle connection, and
// no other.
func TestLongestIdleConnectionIsClosed(t *testing.T) {
	l := open(t, Options{MaxConnections: 3, Idle: time.Millisecond})
	first, firstServer := connect(t, l)
	second, _ := connect(t, l)
	third, thirdServer := connect(t, l)
	// Traffic in either direction counts as use, so this leaves the second connection as the longest-idle one.
	sendByte(t, first, firstServer) // the server received data
	sendByte(t, thirdServer, third) // the server sent data
	fourth, fourthServer := connect(t, l)

	if err := second.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("Read on the longest-idle connection: error = %v, want io.EOF", err)
	}
	// The other three connections must still work.
	sendByte(t, first, firstServer)
	sendByte(t, third, thirdServer)
	sendByte(t, fourth, fourthServer)
	l.slots.mu.Lock()
	defer l.slots.mu.Unlock()
	if n := len(l.slots.mu.trusted); n != 3 {
		t.Errorf("%d connections are open, want 3", n)
	}
}

// TestActiveConnectionsStayOpen checks that while all connections are active, a new connection waits until one of them
// ends.
func TestActiveConnectionsStayOpen(t *testing.T) {
	l := open(t, Options{MaxConnections: 1, Idle: time.Hour})
	client, server := connect(t, l)
	sendByte(t, client, server)
	accepted := make(chan net.Conn)
	late := dial(t, l)

	go func() {
		c, err := l.Accept()
		if err != nil {
			t.Errorf("accept: %v", err)
		}
		accepted <- c
	}()

	// The port is full, so the late connection must wait, and the active connection must keep working.
	sendByte(t, client, server)
	select {
	case <-accepted:
		t.Fatal("Accept returned a connection beyond the limit, want it to wait")
	case <-time.After(20 * time.Millisecond):
	}

	// Closing the active connection frees its slot.
	if err := server.Close(); err != nil {
		t.Fatal(err)
	}

	select {
	case c := <-accepted:
		defer c.Close()
		sendByte(t, late, c)
	case <-time.After(testTimeout):
		t.Fatal("Accept did not return the waiting connection after a slot was freed")
	}
}

// TestCloseEndsWait checks that Close unblocks Accept and closes the connection that is waiting for a slot.
func TestCloseEndsWait(t *testing.T) {
	l := open(t, Options{MaxConnections: 1, Idle: time.Hour})
	client, server := connect(t, l)
	sendByte(t, client, server)
	late := dial(t, l)
	failed := make(chan error)
	go func() {
		_, err := l.Accept()
		failed <- err
	}()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	select {
	case err := <-failed:
		if !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept after Close: error = %v, want net.ErrClosed", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("Accept is still blocked after Close")
	}

	if err := late.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := late.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read on the waiting connection: error = %v, want the connection to be closed", err)
	}
}
