package listen

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestUnsentDataStaysOutOfTheKernel: a write to a client that does not read blocks long before the socket's buffer of
// several MiB is full.
func TestUnsentDataStaysOutOfTheKernel(t *testing.T) {
	_, server := connect(t, open(t, Options{MaxConnections: 1}))

	if err := server.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Write(make([]byte, 16<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Write = %v, want a timeout", err)
	}

	raw, err := server.(*conn).Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var unsent int
	controlled := raw.Control(func(fd uintptr) { unsent, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD) })
	if err := errors.Join(controlled, err); err != nil {
		t.Fatal(err)
	}

	const segmentBytes = 64 << 10
	if want := unsentBytes + segmentBytes; unsent > want {
		t.Errorf("the socket holds %d unsent bytes, want at most %d", unsent, want)
	}
}
