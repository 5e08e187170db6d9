package listen

import (
	"net"
	"os"
	"testing"
)

func mustListenUnix(t *testing.T, path string) net.Listener {
	t.Helper()
	l, err := System(0o660)(UnixPrefix + path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// TestOnlyStaleSocketsAreReplaced checks that listening replaces a socket file that a killed process has left behind,
// but neither a socket that is in use nor a regular file.
func TestOnlyStaleSocketsAreReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	// Close a listener without removing its file, as a killed process would.
	killed := mustListenUnix(t, "socket").(unixListener).Listener.(*net.UnixListener)
	killed.SetUnlinkOnClose(false)
	_ = killed.Close()

	mustListenUnix(t, "socket")
	if info, err := os.Stat("socket"); err != nil || info.Mode().Perm() != 0o660 {
		t.Errorf("Stat of the new socket = %v, %v; want mode 0660", info, err)
	}

	if err := os.WriteFile("file", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"socket", "file"} {
		if _, err := System(0o660)(UnixPrefix + path); err == nil {
			t.Errorf("listening on the existing %s succeeded, want an error", path)
		}
	}
}

// TestUnixClientCannotChooseItsAddress binds the client to a socket file whose name looks like an IP address. The
// server must not report that name, because the address determines the client's resource share and its audit lines.
func TestUnixClientCannotChooseItsAddress(t *testing.T) {
	t.Chdir(t.TempDir())
	l := mustListenUnix(t, "socket")

	client, err := net.DialUnix("unix", &net.UnixAddr{Name: "192.0.2.1:1"}, &net.UnixAddr{Name: "socket"})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()

	if got := accepted.RemoteAddr().String(); got != "unix:0" {
		t.Errorf("RemoteAddr = %s, want unix:0", got)
	}
}
