package transport

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A request connection carries the client requests that a follower forwards to the leader. These tests check the TCP
// options that it has on Linux. They use faultyPair only to get two connected members, and inject none of its faults.
// SetPeers puts a into b's membership, without which b would close the connection.

// dropIncoming makes the kernel drop all incoming packets for c, including acknowledgements.
func dropIncoming(t *testing.T, c net.Conn) {
	t.Helper()
	raw, err := socketOf(c).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	controlled := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	})
	if errors.Is(err, unix.EPERM) {
		t.Skip("this kernel allows a filter on a TCP socket only for root")
	}
	if err := errors.Join(controlled, err); err != nil {
		t.Fatal(err)
	}
}

// A request connection stays open while the member is merely slow to respond, but fails when its packets are lost.
func TestSilentRequestConnectionFails(t *testing.T) {
	t.Parallel()
	a, b, _ := faultyPair(t, controlLane)
	b.SetPeers([]Peer{{ID: 1}})
	c, err := a.DialRequests(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	// Nobody on b reads the byte, but b's kernel acknowledges it. The connection must outlive twice its TCP timeout.
	if _, err := c.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if err := c.SetReadDeadline(time.Now().Add(2 * lostIntervals * testPingInterval)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection to a slow member ends with %v, want it open until the read deadline", err)
	}

	// Without acknowledgements, the TCP timeout ends the connection.
	dropIncoming(t, c)
	if err := echo(c); !errors.Is(err, unix.ETIMEDOUT) {
		t.Errorf("the silent connection ends with %v, want %v", err, unix.ETIMEDOUT)
	}
}

// Linear timeouts make TCP retransmit a lost packet without exponential backoff, but have no effect under BBR
// congestion control. Both ends of a request connection need them, because a lost response stalls lease renewals just
// as a lost request does.
func TestRequestConnectionHasLinearTimeouts(t *testing.T) {
	t.Parallel()
	a, b, _ := faultyPair(t, controlLane)
	b.SetPeers([]Peer{{ID: 1}})
	dialed, err := a.DialRequests(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()

	accepted, err := b.Requests().Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()

	for end, c := range map[string]net.Conn{"dialed": dialed, "accepted": accepted.(*requestConn).Conn} {
		raw, err := socketOf(c).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}

		err = raw.Control(func(fd uintptr) {
			linear, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS)
			if linear != 1 {
				t.Errorf("%s end: TCP_THIN_LINEAR_TIMEOUTS = %d (error %v), want 1", end, linear, err)
			}

			algorithm, err := unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
			if err != nil || strings.HasPrefix(algorithm, "bbr") {
				t.Errorf("%s end: TCP_CONGESTION = %q (error %v), want anything but BBR", end, algorithm, err)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
