package listen

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
)

// The system reports "address already in use" both for another process's socket and for one that this member has just
// opened. This file tells the two apart, because the user would otherwise search for a process that does not exist.

// errListedTwice marks an address that the member's own settings use more than once.
var errListedTwice = errors.New("the address is listed twice")

// ownSocket is a socket that the member has opened.
type ownSocket struct {
	port    string // such as "client"
	address string // as the user has written it
	local   net.Addr
}

// ownSockets records the sockets of all ports.
type ownSockets []ownSocket

// bindFor returns a Bind for one port. Its error matches errListedTwice if an earlier socket has taken the address.
func (own *ownSockets) bindFor(port string, bind Bind) Bind {
	return func(address string) (net.Listener, error) {
		socket, err := bind(address)
		if err == nil {
			*own = append(*own, ownSocket{port: port, address: address, local: socket.Addr()})
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return socket, err
		}

		local, resolveErr := resolve(address)
		for _, earlier := range *own {
			if resolveErr == nil && overlap(local, earlier.local) {
				return nil, fmt.Errorf("%w: %s overlaps with %s, on which this member's %s port listens",
					errListedTwice, address, earlier.address, earlier.port)
			}
		}
		return nil, err
	}
}

// resolve returns the local address that a socket for the address would have.
func resolve(address string) (net.Addr, error) {
	if path, isUnix := strings.CutPrefix(address, UnixPrefix); isUnix {
		return net.ResolveUnixAddr("unix", path)
	}
	return net.ResolveTCPAddr("tcp", address)
}

// overlap reports whether two sockets would compete for the same connections. In Go, each wildcard address, such as
// 0.0.0.0, covers both IPv4 and IPv6.
func overlap(a, b net.Addr) bool {
	x, isTCP := a.(*net.TCPAddr)
	y, otherIsTCP := b.(*net.TCPAddr)
	if !isTCP || !otherIsTCP {
		return a.Network() == b.Network() && filepath.Clean(a.String()) == filepath.Clean(b.String())
	}

	isWildcard := func(ip net.IP) bool { return ip == nil || ip.IsUnspecified() }
	isSameHost := x.IP.Equal(y.IP) && x.Zone == y.Zone
	return x.Port != 0 && x.Port == y.Port && (isSameHost || isWildcard(x.IP) || isWildcard(y.IP))
}
