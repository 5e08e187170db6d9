package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// An inbound connection from a peer ends the dial backoff, so that a restarted member does not have to wait for its
// leader's next attempt.
func TestBackoffEndsWhenThePeerConnects(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, nil)
	b := start(t, Identity{Member: 2, Cluster: 9, Incarnation: 5, Name: "b"}, nil)

	// Create the peer without starting its goroutine, so that only this test waits for the backoff.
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

// Dialing a peer tries several addresses, and each can fail differently. The peer's status shows the most informative
// failure as its Obstacle: a failed handshake over a DNS failure, that over an unknown name, that over a refused
// connection, and that over silence. A discovered address may belong to any member, so its failure does not count.
func TestStatusReportsObstacle(t *testing.T) {
	dialing := func(err error) error { return &net.OpError{Op: "dial", Err: err} }
	silent := dialing(os.ErrDeadlineExceeded)
	refused := dialing(syscall.ECONNREFUSED)
	dnsDown := dialing(&net.DNSError{IsTimeout: true})
	badCertificate := errors.New("unknown authority")

	for name, c := range map[string]struct {
		// The errors from dialing the last address, dialing the address in the membership, running discovery, and
		// dialing the discovered address.
		last, named, lookup, discovered error
		want                            Obstacle
	}{
		"filtered":               {silent, silent, nil, silent, ObstacleNoAnswer},
		"no route":               {silent, dialing(syscall.EHOSTUNREACH), nil, silent, ObstacleNoAnswer},
		"frozen":                 {silent, context.DeadlineExceeded, nil, silent, ObstacleNoAnswer},
		"stopped":                {refused, refused, nil, silent, ObstacleRefused},
		"no Pod":                 {silent, dialing(&net.DNSError{IsNotFound: true}), nil, silent, ObstacleUnknownName},
		"moved, and DNS is down": {silent, dnsDown, nil, silent, ObstacleDNS},
		"only discovery fails":   {silent, silent, dnsDown, silent, ObstacleDNS},
		"bad peer certificate":   {badCertificate, dnsDown, dnsDown, silent, ObstacleHandshake},
		"bad other certificate":  {refused, refused, nil, badCertificate, ObstacleRefused},
	} {
		errs := map[string]error{"last": c.last, "named": c.named, "discovered": c.discovered}
		a := startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, Config{
			Dial:     func(_ context.Context, address string) (net.Conn, error) { return nil, errs[address] },
			Discover: func(context.Context) ([]string, error) { return []string{"discovered"}, c.lookup },
		})

		// Create the peer without starting its goroutine, so that only this test dials.
		p := newPeer(a.Transport, 2)
		p.hints = []string{"named"}
		a.setLastAddress(2, "last", true)
		a.Transport.mu.Lock()
		a.Transport.mu.peers[2] = p
		a.Transport.mu.Unlock()

		_, _, err := p.dial()
		p.recordFailure(err)
		if got := p.status().Obstacle; got != c.want {
			t.Errorf("%s: the obstacle is %q, want %q", name, got, c.want)
		}
	}
}
