package listen

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func windowClamp(t *testing.T, server net.Conn) (clamp int) {
	t.Helper()
	var err error
	control(socketOf(server), func(fd int) {
		clamp, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP)
	})
	if err != nil {
		t.Fatal(err)
	}
	return clamp
}

// transfer sends the given number of bytes from the client to the server.
func transfer(t *testing.T, client, server net.Conn, bytes int64) {
	t.Helper()
	written := make(chan error, 1)
	go func() {
		_, err := client.Write(make([]byte, bytes))
		written <- err
	}()

	_, err := io.CopyN(io.Discard, server, bytes)
	if err := errors.Join(err, <-written); err != nil {
		t.Fatal(err)
	}
}

// TestBurstIsChargedAndShrinksWindows: both happen only while the receive buffers exceed their budget.
func TestBurstIsChargedAndShrinksWindows(t *testing.T) {
	charges := make(chan int64, 1000)
	l := open(t, Options{MaxConnections: testSlots, Buffers: testBuffers(func(excess int64) { charges <- excess })})
	client, server := connect(t, l)

	// With a small buffer of its own, this connection cannot exceed the budget.
	const largeClamp = 1 << 20
	control(socketOf(server), func(fd int) {
		if err := errors.Join(
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 200<<10),
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, largeClamp),
		); err != nil {
			t.Fatal(err)
		}
	})
	transfer(t, client, server, 4*testBufferBytes)
	if len(charges) > 0 {
		t.Fatalf("one client that is read promptly has been charged %d bytes", <-charges)
	}
	usual := windowClamp(t, server)

	var unread []net.Conn
	for range testSlots - 1 {
		sender, receiver := connect(t, l)
		unread = append(unread, receiver)
		if err := sender.SetWriteDeadline(time.Now().Add(testTimeout)); err != nil {
			t.Fatal(err)
		}
		if _, err := sender.Write(make([]byte, 60<<10)); err != nil {
			t.Fatal(err)
		}
	}
	transfer(t, client, server, testBufferBytes)
	if len(charges) == 0 {
		t.Fatal("the burst has not been charged")
	}
	if shrunk := windowClamp(t, server); shrunk >= usual {
		t.Errorf("window during the burst = %d, want less than %d", shrunk, usual)
	}

	for _, receiver := range unread {
		_ = receiver.Close() // it fails only if it is closed
	}
	for excess, timeout := int64(1), time.After(testTimeout); excess > 0; {
		select {
		case excess = <-charges:
		case <-timeout:
			t.Fatalf("%d bytes are still charged after the burst", excess)
		}
	}
	sendByte(t, client, server)
	if restored := windowClamp(t, server); restored != usual {
		t.Errorf("window after the burst = %d, want %d", restored, usual)
	}
}
