package transport

import (
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/raft"
)

// echoRequests sends back what arrives on the member's request connections. The channel receives the error that ends Accept.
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

// echo sends a byte and waits until it returns.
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

// TestRequestConnections: only a member in the membership gets a request connection. It ends with the transport.
func TestRequestConnections(t *testing.T) {
	a, b := startTwo(t, supportedVersions(), supportedVersions(), 1, DiskState{})
	ended := echoRequests(b)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "the way back", b.connected) // a is now a peer of b, but not in its membership
	dial := func() net.Conn {
		c, err := a.DialRequests(t.Context(), 2)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	if echo(dial()) == nil {
		t.Error("a dialer outside the membership is served")
	}
	b.SetPeers([]Peer{{ID: 1, Addresses: []string{a.address}}})
	c := dial()
	if err := echo(c); err != nil {
		t.Fatal(err)
	}
	b.Close()
	if err := await(t, "the end of Accept", ended); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept ends with %v", err)
	}
	if echo(c) == nil {
		t.Error("the connection outlives the transport")
	}
}

// TestOldMembers: a member counts as old until it has answered with version 3, and does not become old by stopping.
func TestOldMembers(t *testing.T) {
	a, old := startTwo(t, supportedVersions(), versions{1, 2}, 1, DiskState{})
	current := start(t, Identity{Member: 3, Cluster: 9, Boot: 1}, nil)
	a.SetPeers([]Peer{{ID: 1}, {ID: 2, Addresses: []string{old.address}}, {ID: 3, Addresses: []string{current.address}}, {ID: 4}})
	await(t, "the first connection", a.connected)
	await(t, "the second connection", a.connected)
	current.Close()
	await(t, "the loss of a connection", a.unreachable)
	if got := a.OldMembers(); !slices.Equal(got, []raft.MemberID{2, 4}) {
		t.Errorf("old members: %v, want 2 and 4", got)
	}
	if _, err := a.DialRequests(t.Context(), 2); !errors.Is(err, ErrOldMember) {
		t.Errorf("a request connection to an old member: %v", err)
	}
}
