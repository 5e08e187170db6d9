package listen

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

// UnixPrefix is the prefix of a Unix socket address, and is followed by the socket's path. All other addresses have the
// form host:port.
const UnixPrefix = "unix://"

// IsUnix reports whether an address is a Unix socket.
func IsUnix(address string) bool { return strings.HasPrefix(address, UnixPrefix) }

// System returns a Bind that opens real TCP and Unix sockets. socketMode specifies the permissions of the Unix sockets.
func System(socketMode fs.FileMode) Bind {
	return func(address string) (net.Listener, error) {
		if path, ok := strings.CutPrefix(address, UnixPrefix); ok {
			return listenUnix(path, socketMode)
		}
		return TCP(address)
	}
}

// listenUnix listens on a new socket file, which is removed when the listener is closed.
func listenUnix(path string, mode fs.FileMode) (net.Listener, error) {
	if err := checkSocketPath(path); err != nil {
		return nil, err
	}
	if isStale(path) {
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}

	socket, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return unixListener{socket}, nil
}

// checkSocketPath returns an error if path is another kind of file, which a mistyped path must not delete. The system
// would report that the address is in use.
func checkSocketPath(path string) error {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s exists, and is not a socket", path)
	}
	return nil
}

// isStale reports whether a killed process has left a socket at path. A running server's socket must not be taken over.
func isStale(path string) bool {
	if _, err := os.Lstat(path); err != nil {
		return false
	}

	c, err := net.DialTimeout("unix", path, time.Second)
	if err == nil {
		_ = c.Close() // nothing was written
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

type unixListener struct{ net.Listener }

func (l unixListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return unixConn{c}, nil
}

type unixConn struct{ net.Conn }

// RemoteAddr returns the same host:port for all clients. The real address is the name of the client's socket, which the
// client chooses. It could use that name to take another host's share of resources, or to forge its address in the
// audit log.
func (unixConn) RemoteAddr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "unix:0"} }
