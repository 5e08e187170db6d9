package listen

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

// UnixPrefix begins the address of a Unix socket, and is followed by its path. All other addresses are host:port.
const UnixPrefix = "unix://"

// IsUnix reports whether an address is a Unix socket.
func IsUnix(address string) bool { return strings.HasPrefix(address, UnixPrefix) }

// System returns the Bind of the operating system. socketMode holds the permissions of its Unix sockets.
func System(socketMode fs.FileMode) Bind {
	return func(address string) (net.Listener, error) {
		if path, ok := strings.CutPrefix(address, UnixPrefix); ok {
			return listenUnix(path, socketMode)
		}
		return TCP(address)
	}
}

// listenUnix creates a socket file, which the listener removes when it is closed.
func listenUnix(path string, mode fs.FileMode) (net.Listener, error) {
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

// isStale reports whether a killed process has left a socket at a path. A mistyped path must not delete another kind of
// file, or take the clients from a running server.
func isStale(path string) bool {
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Type() != fs.ModeSocket {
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

// RemoteAddr is the same host:port for all clients. A client chooses the name of its own socket, so with that name it
// could use the share of another host, or forge the address in the audit log.
func (unixConn) RemoteAddr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "unix:0"} }
