package listen

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// A connection is untrusted until its handshake has authenticated the client. When a port is full, or untrusted
// connections have sent too many bytes, it evicts the oldest untrusted connection of the IP address that uses the most.
// In these tests, 127.0.0.2 is the attacker's address.

// echoPort serves a port whose handshake consists of one line, and which trusts a client that sends the line "trusted".
// After the handshake it sends "+", and then echoes all data.
func echoPort(t *testing.T, o Options) *Listener {
	o.Handshake = func(c net.Conn) (net.Conn, bool, error) {
		line, err := bufio.NewReader(c).ReadString('\n')
		return c, line == "trusted\n", err
	}
	l := open(t, o)

	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, io.MultiReader(strings.NewReader("+"), c)) // until the test closes the other end
			}()
		}
	}()

	return l
}

// beginHandshake connects from the given loopback address and sends text.
func beginHandshake(t *testing.T, l *Listener, ip, text string) net.Conn {
	t.Helper()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}).Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	_, _ = io.WriteString(c, text) // the port may already have closed the connection
	return c
}

// finishHandshake ends the handshake line, and checks that the connection is then served.
func finishHandshake(t *testing.T, c net.Conn) net.Conn {
	t.Helper()
	_, _ = io.WriteString(c, "\n") // the read below reports any failure
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Fatalf("Read after the handshake: error = %v, want the connection to be served", err)
	}
	return c
}

func wantClosed(t *testing.T, c net.Conn) {
	t.Helper()
	if _, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection is still open, want it to be closed")
	}
}

// TestFloodEvictsOnlyItself checks that a flood of untrusted connections evicts neither a trusted connection nor a slow
// handshake from another address.
func TestFloodEvictsOnlyItself(t *testing.T) {
	for name, text := range map[string]string{"silent": "", "slow": "x", "served without trust": "x\n"} {
		t.Run(name, func(t *testing.T) {
			l := echoPort(t, Options{MaxConnections: 8, Idle: time.Nanosecond})
			// Before the flood, there is an idle trusted connection, and an unfinished handshake from another address.
			idle := finishHandshake(t, beginHandshake(t, l, "127.0.0.2", "trusted"))
			slow := beginHandshake(t, l, "127.0.0.1", "trusted")
			// The flood has far more connections than the port has slots.
			first := beginHandshake(t, l, "127.0.0.2", text)
			for range 50 {
				beginHandshake(t, l, "127.0.0.2", text)
			}
			// A new client can still connect, even from the flood's address, and both earlier connections have
			// survived. Only the flood's own oldest connection was evicted.
			finishHandshake(t, beginHandshake(t, l, "127.0.0.2", "trusted"))
			finishHandshake(t, slow)
			sendByte(t, idle, idle)
			wantClosed(t, first)
		})
	}
}

// TestHandshakeLimits checks that a handshake is aborted when it times out, when it is too large, and when the listener
// is closed.
func TestHandshakeLimits(t *testing.T) {
	// The handshake times out.
	impatient := echoPort(t, Options{MaxConnections: 8, HandshakeTimeout: time.Millisecond})
	wantClosed(t, beginHandshake(t, impatient, "127.0.0.1", "x"))

	// The handshake is too large.
	l := echoPort(t, Options{MaxConnections: 8})
	slow := beginHandshake(t, l, "127.0.0.1", "x")
	wantClosed(t, beginHandshake(t, l, "127.0.0.1", strings.Repeat("x", maxHandshakeBytes)))
	// The listener is closed during a handshake.
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	wantClosed(t, slow)
}

// TestBytesOfUntrustedConnections checks the limit on the bytes that untrusted connections have sent, on a port with
// free slots. The address that has sent the most must lose a connection, even if another address has more connections.
func TestBytesOfUntrustedConnections(t *testing.T) {
	large := strings.Repeat("x", maxHandshakeBytes-1)
	for name, text := range map[string]string{"in the handshake": large, "served without trust": "\n" + large} {
		t.Run(name, func(t *testing.T) {
			l := echoPort(t, Options{MaxConnections: 64})
			// The legitimate address has eight unfinished handshakes of a few bytes each.
			var slow []net.Conn
			for range 8 {
				slow = append(slow, beginHandshake(t, l, "127.0.0.1", "trusted"))
			}

			// The attacker has only five connections, but at 32 KiB each they exceed the limit of 128 KiB
			// (minUntrustedBytes).
			first := beginHandshake(t, l, "127.0.0.2", text)
			for range minUntrustedBytes / maxHandshakeBytes {
				beginHandshake(t, l, "127.0.0.2", text)
			}

			wantClosed(t, first)
			// The eight connections have survived. Once they are trusted, they may send more than the limit together.
			for _, c := range slow {
				_, _ = io.WriteString(finishHandshake(t, c), large) // the read below reports any failure
				if _, err := io.CopyN(io.Discard, c, int64(len(large))); err != nil {
					t.Fatal(err)
				}
			}

			sendByte(t, slow[0], slow[0])
		})
	}
}
