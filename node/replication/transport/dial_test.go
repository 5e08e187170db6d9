package transport

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/node/raft"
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
// failure as its Obstacle. From most to least informative, these are: a failed handshake, a DNS failure, an unknown
// name, a refused connection, and no answer. A discovered address may belong to any member, so its failure does not
// count.
func TestStatusReportsObstacle(t *testing.T) {
	dialing := func(err error) error { return &net.OpError{Op: "dial", Err: err} }
	silent := dialing(os.ErrDeadlineExceeded)
	refused := dialing(syscall.ECONNREFUSED)
	dnsDown := dialing(&net.DNSError{IsTimeout: true})
	badCertificate := errors.New("unknown authority")

	for name, c := range map[string]struct {
		// Each of these three dials times out, unless the case specifies another error.
		last       error // dialing the address at which the peer was last reached
		named      error // dialing the peer's address in the membership
		discovered error // dialing the address that discovery returns

		lookup error // the error of discovery itself
		want   Obstacle
	}{
		"a firewall drops all packets": {want: ObstacleNoAnswer},
		"no route to the peer":         {named: dialing(syscall.EHOSTUNREACH), want: ObstacleNoAnswer},
		"the peer is frozen":           {named: context.DeadlineExceeded, want: ObstacleNoAnswer},
		"the peer has stopped":         {last: refused, named: refused, want: ObstacleRefused},
		"the peer has no Pod":          {named: dialing(&net.DNSError{IsNotFound: true}), want: ObstacleUnknownName},
		"the peer moved, DNS is down":  {named: dnsDown, want: ObstacleDNS},
		"only discovery fails":         {lookup: dnsDown, want: ObstacleDNS},
		"the peer has a bad certificate": {
			last:   badCertificate,
			named:  dnsDown,
			lookup: dnsDown,
			want:   ObstacleHandshake,
		},
		"a discovered member has a bad certificate": {
			last:       refused,
			named:      refused,
			discovered: badCertificate,
			want:       ObstacleRefused,
		},
	} {
		errs := map[string]error{"last": c.last, "named": c.named, "discovered": c.discovered}
		a := startWith(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, Config{
			Dial: func(_ context.Context, address string) (net.Conn, error) {
				return nil, cmp.Or(errs[address], silent)
			},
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

// A new member refuses the leader until a quorum confirms that it was added. That is part of every scale-out, and must
// not be reported as a problem with TLS.
func TestMemberThatHasNotJoinedYetIsNoHandshakeFailure(t *testing.T) {
	a := start(t, Identity{Member: 1, Cluster: 9, Incarnation: 1, Name: "a"}, nil)
	b := start(t, Identity{Member: 2, Incarnation: 1, Name: "b"}, nil)
	b.join = func(raft.ClusterID) error { return errors.New("not confirmed") }

	a.setLastAddress(2, b.address, true)
	_, _, err := a.dialPeer(t.Context(), kindMessages, 2)
	failure, _ := errors.AsType[dialError](err)
	if failure.obstacle != ObstacleNotJoined {
		t.Errorf("obstacle = %q, want %q; error: %v", failure.obstacle, ObstacleNotJoined, err)
	}
}
