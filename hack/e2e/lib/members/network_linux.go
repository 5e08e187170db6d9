package members

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Network has a network namespace for each member of a group. In network N, member i has two devices:
//
//	10.N.i.2        a veth pair to this process, for clients and probes
//	10.N.100.(i+1)  a TUN device, for the other members
//
// This process carries the packets between the TUN devices, and applies the Faults. Many kernels lack netem, and a TCP
// proxy would acknowledge the data that it drops. Here the members' own TCP stacks see the loss, the delay and the
// queues.
type Network struct {
	links
	Hosts   []Host
	number  uint8
	mtu     int
	devices []*os.File
	// timers has a timerfd for each link of a delayed network, by sender and receiver.
	timers [MaxHosts][MaxHosts]*os.File
	work   sync.WaitGroup
}

const (
	deviceMTU   = 1500
	largestMTU  = 65535
	maxInFlight = 4096 // packets on one link
)

// delivery is a packet on its way.
type delivery struct {
	packet  []byte
	arrival time.Time
}

// NewNetwork creates a network of up to MaxHosts hosts, with its files in dir. Each network of a process needs a number
// of its own. The process must run in InNetworkNamespace, and needs the program ip. The caller must call Close.
func NewNetwork(dir string, number uint8, hosts int) (*Network, error) {
	return (&Network{number: number, mtu: deviceMTU}).start(dir, hosts)
}

// NewDelayedNetwork is NewNetwork for benchmarks: network 0, with Size hosts and a round trip between them. Its packets
// are as large as on loopback, so that carrying them costs little CPU time.
func NewDelayedNetwork(dir string, roundTrip time.Duration) (*Network, error) {
	n := &Network{mtu: largestMTU}
	for from := range Size {
		for to := range Size {
			fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
			if err != nil {
				return nil, errors.Join(fmt.Errorf("create a timer: %w", err), n.Close())
			}
			n.timers[from][to] = os.NewFile(uintptr(fd), "timer")
			n.faults.Links[from][to].Delay = roundTrip / 2
		}
	}

	if _, err := n.start(dir, Size); err != nil {
		return nil, err
	}

	// CUBIC is the usual default. Some machines use BBR, whose pacing would add to the round trip.
	for i, h := range n.Hosts {
		route := ip("route replace 10.0.100.0/24 dev peer0-%d congctl cubic", i)
		if _, err := output(h.command(route...)...); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	return n, nil
}

func (n *Network) start(dir string, hosts int) (*Network, error) {
	routes, err := output("ip", "route", "show", "default")
	if err != nil {
		return nil, err
	}
	if routes != "" {
		return nil, errors.New("packets could leave this network namespace: use InNetworkNamespace")
	}

	n.opened = map[flow]time.Time{}
	for i := range hosts {
		if err := n.addHost(dir, i); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}

	for i := range hosts {
		n.work.Go(func() { n.carry(i) })
	}
	return n, nil
}

func (n *Network) addHost(dir string, i int) error {
	tun := fmt.Sprintf("peer%d-%d", n.number, i)
	veth := fmt.Sprintf("client%d-%d", n.number, i)
	h := Host{
		ClientIP:  fmt.Sprintf("10.%d.%d.2", n.number, i),
		PeerIP:    fmt.Sprintf("10.%d.100.%d", n.number, i+1),
		namespace: filepath.Join(dir, tun+".net"),
	}

	// Unlike the files of `ip netns add`, this file is not in a directory that other runs share.
	if err := os.WriteFile(h.namespace, nil, 0o600); err != nil {
		return err
	}
	if _, err := output("unshare", "--net", "mount", "-c", "--bind", "/proc/self/ns/net", h.namespace); err != nil {
		return err
	}
	n.Hosts = append(n.Hosts, h)

	device, err := openTUN(tun)
	if err != nil {
		return fmt.Errorf("create a TUN device: %w", err)
	}
	n.devices = append(n.devices, device)

	for _, command := range [][]string{
		ip("link set lo up"),
		append(ip("link set %s netns", tun), h.namespace),
		append(ip("link add %s up type veth peer name client netns", veth), h.namespace),
		ip("address add %s/24 dev %s", n.ownIP(i), veth),
		h.command(ip("address add %s/24 dev client", h.ClientIP)...),
		h.command(ip("address add %s/24 dev %s", h.PeerIP, tun)...),
		h.command(ip("link set lo up")...),
		h.command(ip("link set client up")...),
		h.command(ip("link set %s up mtu %d txqueuelen %d", tun, n.mtu, maxInFlight)...),
	} {
		if _, err := output(command...); err != nil {
			return err
		}
	}
	return nil
}

// ip returns a command line of the program ip.
func ip(format string, args ...any) []string {
	return strings.Fields("ip " + fmt.Sprintf(format, args...))
}

// ownIP returns the address of this process on its link to member i.
func (n *Network) ownIP(i int) string { return fmt.Sprintf("10.%d.%d.1", n.number, i) }

// openTUN creates a TUN device, which exists until the file is closed.
func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)

	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// carry passes on the packets that a member sends, until its device is closed.
func (n *Network) carry(from int) {
	queues := make([]chan delivery, len(n.devices))
	for to := range queues {
		queues[to] = make(chan delivery, maxInFlight)
		defer close(queues[to])
		n.work.Go(func() { deliver(queues[to], n.devices[to], n.timers[from][to]) })
	}

	buffer := make([]byte, n.mtu)
	for {
		length, err := n.devices[from].Read(buffer)
		if err != nil {
			return
		}

		s, ok := parseSegment(from, buffer[:length])
		if !ok || s.to >= len(queues) {
			continue
		}
		if arrival, ok := n.route(s, time.Now()); ok {
			queues[s.to] <- delivery{packet: bytes.Clone(buffer[:length]), arrival: arrival}
		}
	}
}

// deliver writes the packets of one link in order, each at its time of arrival.
func deliver(queue <-chan delivery, device, timer *os.File) {
	for d := range queue {
		if wait := time.Until(d.arrival); wait > 0 {
			await(timer, wait)
		}
		_, _ = device.Write(d.packet) // a packet for a closed device is lost
	}
}

// await waits on a timerfd, if there is one. In an idle process, a timer of the runtime rounds the wait up to whole
// milliseconds.
func await(timer *os.File, wait time.Duration) {
	expiry := &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}
	if timer == nil || unix.TimerfdSettime(int(timer.Fd()), 0, expiry, nil) != nil {
		<-time.After(wait)
		return
	}

	var expirations [8]byte
	_, _ = timer.Read(expirations[:]) // fails only after Close
}

// CutClients drops all packets from member i to clients and probes, until restore is called.
func (n *Network) CutClients(i int) (restore func() error, err error) {
	route := func(verb string) error {
		_, err := output(n.Hosts[i].command(ip("route %s blackhole %s", verb, n.ownIP(i))...)...)
		return err
	}
	return func() error { return route("delete") }, route("add")
}

// Close removes the network. The kernel removes a namespace and its veth pair when its last process has exited.
func (n *Network) Close() (err error) {
	for _, device := range n.devices {
		err = errors.Join(err, device.Close())
	}
	n.work.Wait()

	for _, timers := range n.timers {
		for _, timer := range timers {
			if timer != nil {
				err = errors.Join(err, timer.Close())
			}
		}
	}

	for _, h := range n.Hosts {
		err = errors.Join(err, unix.Unmount(h.namespace, unix.MNT_DETACH), os.Remove(h.namespace))
	}
	return err
}
