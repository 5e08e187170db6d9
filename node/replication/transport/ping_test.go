package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// lossyConn is a connection that can begin to lose all writes without an error.
type lossyConn struct {
	net.Conn
	loses  atomic.Bool
	writes chan struct{} // one element for each of the first writes
}

func (c *lossyConn) Write(p []byte) (int, error) {
	select {
	case c.writes <- struct{}{}:
	default:
	}

	if c.loses.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// lossyPair returns a member that pings often, and its connection to a running peer.
func lossyPair(t *testing.T) (*testMember, *lossyConn) {
	t.Helper()
	first := &lossyConn{writes: make(chan struct{}, 100)}
	var dialed atomic.Bool
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil || dialed.Swap(true) {
			return c, err
		}
		first.Conn = c
		return first, nil
	}

	config := Config{Dial: dial, pingInterval: 200 * time.Millisecond}
	a := startWith(t, Identity{Member: 1, Cluster: 9, Boot: 1, Name: "a"}, config)
	b := start(t, Identity{Member: 2, Cluster: 9, Boot: 5, Name: "b"}, nil)
	a.SetPeers([]Peer{{ID: 2, Addresses: []string{b.address}}})
	await(t, "a connection", a.connected)
	return a, first
}

// TestSilentConnectionIsReplaced: writes succeed and do not arrive, while the other direction works. That is the state
// after a peer has lost power and returned at another address.
func TestSilentConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	a, c := lossyPair(t)
	c.loses.Store(true)

	await(t, "the call of Unreachable", a.unreachable)
	await(t, "a new connection", a.connected)
}

func TestAnsweredPingsKeepConnection(t *testing.T) {
	t.Parallel()
	a, c := lossyPair(t)
	for range 2 * maxPingsWithoutPong {
		await(t, "a write on the first connection", c.writes)
	}

	if len(a.unreachable) > 0 {
		t.Error("the peer is reported as unreachable")
	}
}
