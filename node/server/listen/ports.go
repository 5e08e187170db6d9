package listen

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"
)

// idleConnection is how long a connection must be idle before it may be closed for another one that waits. Clients
// that ping every 30 s, such as kube-apiserver, keep theirs.
const idleConnection = 40 * time.Second

// handshakeTimeout is how long a client may take for its first bytes and the TLS handshake, as in etcd.
const handshakeTimeout = 10 * time.Second

// clientHandshakeBytes is what a client sends in a typical handshake, rounded up. All clients may connect at the same
// time.
const clientHandshakeBytes = 4 << 10

// Ports are a member's four listeners.
type Ports struct{ Client, Peer, Metrics, Admin net.Listener }

// Addresses are where they listen, as host:port; an empty host is every address.
type Addresses struct{ Client, Peer, Metrics, Admin []string }

// Handshakes are their handshakes.
type Handshakes struct{ Client, Peer, Metrics, Admin Handshake }

// OpenPorts opens all four ports, or none. The server of the client port must keep at most clients connections, a
// result of d.Clients. The error names the flag of the address that cannot be used.
func OpenPorts(bind Bind, a Addresses, h Handshakes, d Descriptors, clients int) (*Ports, error) {
	client := Options{
		Handshake:      h.Client,
		MaxConnections: clients + handshakeSlots(clients),
		UntrustedBytes: clients * clientHandshakeBytes,
	}

	p := &Ports{}
	ports := []struct {
		flag      string
		addresses []string
		options   Options
		into      *net.Listener
	}{
		{"--listen-client-urls", a.Client, client, &p.Client},
		{"--listen-peer-urls", a.Peer, Options{Handshake: h.Peer, MaxConnections: d.Peer}, &p.Peer},
		{"--listen-metrics-urls", a.Metrics, Options{Handshake: h.Metrics, MaxConnections: d.Metrics}, &p.Metrics},
		{"--listen-admin-urls", a.Admin, Options{Handshake: h.Admin, MaxConnections: d.Admin}, &p.Admin},
	}

	for _, port := range ports {
		port.options.Idle = idleConnection
		port.options.HandshakeTimeout = handshakeTimeout
		listener, err := Listen(bind, port.addresses, port.options)
		if err != nil {
			err = fmt.Errorf("%s %s: %w: %s", port.flag, strings.Join(port.addresses, ","), err, bindAdvice(err))
			return nil, errors.Join(err, p.Close())
		}
		*port.into = listener
	}
	return p, nil
}

// bindAdvice returns what the user can do about an error of Listen.
func bindAdvice(err error) string {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return "stop the process that uses this address, or specify another address"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return "specify an IP address of this machine, or 0.0.0.0"
	default:
		return "specify another address"
	}
}

// handshakeSlots is how many connections the client port accepts beyond those that its server keeps. A new client can
// thus always show who it is, and the server decides who has to leave.
func handshakeSlots(clients int) int { return max(minUntrusted, clients/8) }

// Clients returns how many of the wanted client connections the descriptors allow.
func (d Descriptors) Clients(wanted int) int { return min(wanted, d.Client-handshakeSlots(d.Client)) }

// Close closes what is open; closing twice is harmless.
func (p *Ports) Close() error {
	var errs []error
	for _, l := range []net.Listener{p.Client, p.Peer, p.Metrics, p.Admin} {
		if l == nil {
			continue
		}
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Descriptors says how the file descriptors of a member's process are divided: connections that each port serves, and
// files that the store keeps open. The rest is for connections that wait, the log, the connections to other members,
// snapshots and the runtime.
type Descriptors struct{ Client, Peer, Metrics, Admin, Store int }

const (
	// minDescriptors is the lowest limit of open files with which a member starts: it leaves clients 48 connections.
	minDescriptors = 256
	// internalDescriptors are for the log, the connections to other members, snapshots and the runtime.
	internalDescriptors = 64
)

// ProcessDescriptors divides the descriptors that this process may open. Go's package os has raised the soft limit to
// the hard one when the program started. It fails if the limit cannot be read, or is too low for a member.
func ProcessDescriptors() (Descriptors, error) {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return Descriptors{}, fmt.Errorf("read the limit of open files: %w", err)
	}
	return divide(l.Cur)
}

// divide divides a limit of open files. Pebble keeps 74 files open at least and 1000 by default, and exceeds its
// bound by the files that it writes and the files of long reads: a quarter is left for them.
func divide(limit uint64) (Descriptors, error) {
	if limit < minDescriptors {
		return Descriptors{}, fmt.Errorf("the process may open %d files, and a member needs at least %d: "+
			"raise the hard limit of open files (ulimit -n, LimitNOFILE= in systemd)", limit, minDescriptors)
	}

	n := int(min(limit, 1<<20))
	d := Descriptors{
		Peer:    clamp(n/16, 24, 256),
		Metrics: clamp(n/32, 8, 64),
		Admin:   clamp(n/32, 8, 64),
		Store:   clamp(n/4, 74, 1000),
	}

	left := n - internalDescriptors - d.Peer - d.Metrics - d.Admin - d.Store - d.Store/4
	d.Client = left / 5 * 4 // a quarter more may wait, see the package documentation
	return d, nil
}

func clamp(n, minimum, maximum int) int { return min(max(n, minimum), maximum) }
