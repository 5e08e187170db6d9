package transport

import (
	"testing"
	"time"
)

// TestBackoffEndsWhenThePeerConnects: a member that has started does not wait for the backoff of its leader.
func TestBackoffEndsWhenThePeerConnects(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Boot: 1, Name: "a"}, nil)
	b := start(t, Identity{Member: 2, Cluster: 9, Boot: 5, Name: "b"}, nil)

	// Without the goroutine of the peer, only this test waits.
	p := newPeer(a.Transport, 2)
	p.isMember = true
	a.Transport.mu.Lock()
	a.Transport.mu.peers[2] = p
	a.Transport.mu.Unlock()

	ended := make(chan struct{})
	go func() {
		p.awaitRetry(time.Hour)
		close(ended)
	}()

	b.SetPeers([]Peer{{ID: 1, Addresses: []string{a.address}}})
	await(t, "the end of the backoff", ended)
}
