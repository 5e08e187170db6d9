package listen

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"
)

// idleConnection is how long a connection must be idle before it may be closed to make room for a waiting connection.
// Clients that ping every 30 s, such as kube-apiserver, keep their connections.
const idleConnection = 40 * time.Second

// handshakeTimeout is how long a client may take to send its first bytes and complete the TLS handshake, as in etcd.
const handshakeTimeout = 10 * time.Second

// clientHandshakeBytes is the rounded-up size of a typical client handshake. The client port allows this much for every
// client, because all clients may connect at the same time.
const clientHandshakeBytes = 4 << 10

// Ports are a member's four listeners.
type Ports struct{ Client, Peer, Metrics, Admin net.Listener }

// Addresses holds the listen addresses of the four ports, as host:port. An empty host means all of the machine's
// addresses.
type Addresses struct{ Client, Peer, Metrics, Admin []string }

// Handshakes holds the handshake function for each of the four ports.
type Handshakes struct{ Client, Peer, Metrics, Admin Handshake }

// ClientLimits are the limits of the client port.
type ClientLimits struct {
	// Connections must be a result of Descriptors.Clients. The port's server must keep at most that many connections.
	Connections int
	Buffers     Buffers
}

// OpenPorts opens all four ports, or none. The error identifies the flag whose address cannot be used.
func OpenPorts(bind Bind, a Addresses, h Handshakes, d Descriptors, clients ClientLimits) (*Ports, error) {
	client := Options{
		Handshake:      h.Client,
		MaxConnections: clients.Connections + handshakeSlots(clients.Connections),
		UntrustedBytes: clients.Connections * clientHandshakeBytes,
		Buffers:        &clients.Buffers,
	}

	p := &Ports{}
	ports := []struct {
		name      string
		addresses []string
		options   Options
		into      *net.Listener
	}{
		{"client", a.Client, client, &p.Client},
		{"peer", a.Peer, Options{Handshake: h.Peer, MaxConnections: d.Peer}, &p.Peer},
		{"metrics", a.Metrics, Options{Handshake: h.Metrics, MaxConnections: d.Metrics}, &p.Metrics},
		{"admin", a.Admin, Options{Handshake: h.Admin, MaxConnections: d.Admin}, &p.Admin},
	}

	var own ownSockets
	for _, port := range ports {
		port.options.Idle = idleConnection
		port.options.HandshakeTimeout = handshakeTimeout
		listener, err := Listen(own.bindFor(port.name, bind), port.addresses, port.options)
		if err != nil {
			err = fmt.Errorf("--listen-%s-urls %s: %w: %s",
				port.name, strings.Join(port.addresses, ","), err, bindAdvice(err))
			return nil, errors.Join(err, p.Close())
		}
		*port.into = listener
	}
	return p, nil
}

// bindAdvice returns advice for the user about an error from Listen.
func bindAdvice(err error) string {
	switch {
	case errors.Is(err, errListedTwice):
		return "remove one of the two, or give them different port numbers"
	case errors.Is(err, syscall.EADDRINUSE):
		return "stop the process that uses this address, or specify another address"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return "specify an IP address of this machine, or 0.0.0.0"
	default:
		return "specify another address"
	}
}

// handshakeSlots returns how many connections the client port accepts in addition to those that its server keeps. A new
// client can therefore always authenticate, and the server then decides which connection to evict.
func handshakeSlots(clients int) int { return max(minUntrusted, clients/8) }

// Clients returns wanted, or a lower number of client connections if the descriptors do not allow that many.
func (d Descriptors) Clients(wanted int) int { return min(wanted, d.Client-handshakeSlots(d.Client)) }

// Close closes the ports that are open. It is idempotent.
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

// Descriptors is the budget for the process's file descriptors: the connections that each port serves, and the files
// that the store keeps open. The remainder is for waiting connections, the log, connections to other members, snapshots
// and the Go runtime.
type Descriptors struct{ Client, Peer, Metrics, Admin, Store int }

const (
	// minDescriptors is the lowest open file limit with which a member starts. It allows 48 client connections.
	minDescriptors = 256
	// internalDescriptors is the budget for the log, connections to other members, snapshots and the Go runtime.
	internalDescriptors = 64
)

// ProcessDescriptors returns the budget for this process's open file limit. (Go's os package has already raised the
// soft limit to the hard limit at startup.) It fails if the limit cannot be read, or is too low for a member.
func ProcessDescriptors() (Descriptors, error) {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return Descriptors{}, fmt.Errorf("read the limit of open files: %w", err)
	}
	return divide(l.Cur)
}

// divide computes the budget for an open file limit. Pebble needs at least 74 open files, and uses 1000 by default. It
// exceeds its limit by the files that it is writing and the files that long reads hold, so the budget leaves an extra
// quarter for those.
func divide(limit uint64) (Descriptors, error) {
	if limit < minDescriptors {
		return Descriptors{}, fmt.Errorf("the process may open %d files, and a member needs at least %d: "+
			"raise the hard limit of open files (ulimit -n, LimitNOFILE= in systemd)", limit, minDescriptors)
	}

	// Each part gets a fraction of the limit, within fixed bounds, and the client port gets what is left.
	n := int(min(limit, 1<<20))
	d := Descriptors{
		Peer:    clamp(n/16, 24, 256),
		Metrics: clamp(n/32, 8, 64),
		Admin:   clamp(n/32, 8, 64),
		Store:   clamp(n/4, 74, 1000),
	}

	left := n - internalDescriptors - d.Peer - d.Metrics - d.Admin - d.Store - d.Store/4
	d.Client = left / 5 * 4 // leave room for a quarter more connections that are not yet served
	return d, nil
}

func clamp(n, minimum, maximum int) int { return min(max(n, minimum), maximum) }
