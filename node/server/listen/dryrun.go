package listen

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// anyPort stands for the port that the system would choose for port 0.
const anyPort = 65535

// DryRun returns a Bind that opens no socket, so that a configuration can be checked while a member uses its ports.
// Like System, it resolves each address, and fails if one of its own earlier listeners has taken the address. It cannot
// tell whether another process has, or whether the address belongs to this machine. The listeners accept no connection.
func DryRun() Bind {
	var taken []net.Addr
	return func(address string) (net.Listener, error) {
		local, err := resolve(address)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(taken, func(other net.Addr) bool { return overlap(local, other) }) {
			return nil, syscall.EADDRINUSE
		}
		taken = append(taken, local)

		if tcp, isTCP := local.(*net.TCPAddr); isTCP {
			return unbound{&net.TCPAddr{IP: tcp.IP, Port: cmp.Or(tcp.Port, anyPort), Zone: tcp.Zone}}, nil
		}
		path := strings.TrimPrefix(address, UnixPrefix)
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			return nil, err
		}
		return unbound{local}, checkSocketPath(path)
	}
}

// unbound is a listener without a socket.
type unbound struct{ local net.Addr }

func (unbound) Accept() (net.Conn, error) { return nil, net.ErrClosed }

func (unbound) Close() error { return nil }

func (l unbound) Addr() net.Addr { return l.local }
