package transport

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"raftsman.dev/node/version"
)

// echoRequests echoes everything that arrives on m's request connections. The returned channel receives the error that
// ends the Accept loop.
func echoRequests(m *testMember) <-chan error {
	ended := make(chan error, 1)
	go func() {
		for {
			c, err := m.Requests().Accept()
			if err != nil {
				ended <- err
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return ended
}

// echo sends one byte and waits for the echo.
func echo(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return err
	}
	if _, err := c.Write([]byte{1}); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

// A request connection carries the client requests that a follower forwards to the leader. It is served only if the
// dialer is in the membership, and is closed together with the transport.
func TestRequestConnections(t *testing.T) {
	a, b := startTwo(t, version.Supported(), version.Supported(), 1, DiskState{})
	ended := echoRequests(b)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "the connection from b to a", b.connected) // a is now a peer of b, but not in its membership

	dial := func() net.Conn {
		c, err := a.DialRequests(t.Context(), 2)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	if echo(dial()) == nil {
		t.Error("echo from a dialer outside the membership succeeded, want an error")
	}

	// Add a to b's membership.
	b.SetPeers([]Peer{{ID: 1, Addresses: []string{a.address}}})
	c := dial()
	if err := echo(c); err != nil {
		t.Fatal(err)
	}

	// Closing b ends its listener and the open connection.
	b.Close()
	if err := await(t, "the end of Accept", ended); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept ends with %v, want %v", err, net.ErrClosed)
	}
	if echo(c) == nil {
		t.Error("echo succeeded after the transport was closed, want an error")
	}
}
