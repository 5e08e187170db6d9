//go:build linux

package netns

import (
	"fmt"
	"net"
	"net/netip"
	"runtime"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// link is the name of each node's interface to the other nodes. On the first node it is the bridge that connects them.
const link = "nodes"

// Port is one node on the network between the nodes.
type Port struct {
	Holder  int          // PID of the holder
	Address netip.Prefix // address, with the prefix length of the node network
	Pods    netip.Prefix // Pod range that the node routes
}

// Wire connects the nodes. The first node has a bridge, and a veth pair connects each other node to it. Each node has a
// route to the Pods of every other node. The route for services is needed only because kube-proxy rewrites a Service
// address after the kernel has found a route to it.
func Wire(ports []Port, services netip.Prefix) error {
	handles := make([]*netlink.Handle, 0, len(ports))
	for _, p := range ports {
		h, err := handleAt(p.Holder)
		if err != nil {
			return err
		}
		defer h.Close()
		handles = append(handles, h)
	}

	first := handles[0]
	if err := first.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: link}}); err != nil {
		return fmt.Errorf("create the bridge between the nodes (kernel module bridge): %w", err)
	}

	for i, p := range ports {
		if i > 0 {
			if err := plug(first, i, p.Holder); err != nil {
				return err
			}
		}
		if err := address(handles[i], p.Address); err != nil {
			return err
		}
	}

	for i, h := range handles {
		if err := routes(h, i, ports, services); err != nil {
			return err
		}
	}

	return nil
}

func handleAt(pid int) (*netlink.Handle, error) {
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return nil, fmt.Errorf("network namespace of process %d: %w", pid, err)
	}
	defer ns.Close()
	h, err := netlink.NewHandleAt(ns)
	if err != nil {
		return nil, fmt.Errorf("network namespace of process %d: %w", pid, err)
	}
	return h, nil
}

func portName(node int) string { return fmt.Sprintf("node-%d", node) }

// plug connects a node to the bridge.
func plug(first *netlink.Handle, node, holder int) error {
	master, err := first.LinkByName(link)
	if err != nil {
		return err
	}

	pair := &netlink.Veth{
		LinkAttrs:     netlink.LinkAttrs{Name: portName(node), MasterIndex: master.Attrs().Index},
		PeerName:      link,
		PeerNamespace: netlink.NsPid(holder),
	}

	if err := first.LinkAdd(pair); err != nil {
		return fmt.Errorf("create the link of node %d (kernel module veth): %w", node, err)
	}
	return setLink(first, portName(node), true)
}

func setLink(h *netlink.Handle, name string, up bool) error {
	l, err := h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("link %s: %w", name, err)
	}
	if up {
		return h.LinkSetUp(l)
	}
	return h.LinkSetDown(l)
}

func address(h *netlink.Handle, a netip.Prefix) error {
	for _, name := range []string{"lo", link} {
		if err := setLink(h, name, true); err != nil {
			return err
		}
	}

	l, err := h.LinkByName(link)
	if err != nil {
		return err
	}
	if err := h.AddrAdd(l, &netlink.Addr{IPNet: ipNet(a)}); err != nil {
		return fmt.Errorf("address %s: %w", a, err)
	}

	return nil
}

func routes(h *netlink.Handle, node int, ports []Port, services netip.Prefix) error {
	l, err := h.LinkByName(link)
	if err != nil {
		return err
	}

	err = h.RouteAdd(&netlink.Route{LinkIndex: l.Attrs().Index, Dst: ipNet(services), Scope: netlink.SCOPE_LINK})
	if err != nil {
		return fmt.Errorf("route to %s: %w", services, err)
	}

	for j, other := range ports {
		if j == node {
			continue
		}
		r := &netlink.Route{
			LinkIndex: l.Attrs().Index,
			Dst:       ipNet(other.Pods),
			Gw:        net.IP(other.Address.Addr().AsSlice()),
		}
		if err := h.RouteAdd(r); err != nil {
			return fmt.Errorf("route from node %d to %s: %w", node, other.Pods, err)
		}
	}

	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: net.IP(p.Addr().AsSlice()), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// SetPort sets the link between a node and the bridge up or down. firstHolder is the PID of the first node's holder.
func SetPort(firstHolder, node int, up bool) error {
	h, err := handleAt(firstHolder)
	if err != nil {
		return err
	}
	defer h.Close()
	return setLink(h, portName(node), up)
}

// Probe checks whether the kernel supports the network of a development cluster. It uses a temporary network namespace.
func Probe() error {
	failed := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends here, and with it the namespace
		failed <- probe()
	}()
	return <-failed
}

func probe() error {
	ns, err := netns.New()
	if err != nil {
		return fmt.Errorf("create a network namespace: %w", err)
	}
	defer ns.Close()

	h, err := netlink.NewHandle()
	if err != nil {
		return err
	}
	defer h.Close()

	if err := h.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: link}}); err != nil {
		return fmt.Errorf("create a bridge (kernel module bridge): %w", err)
	}

	pair := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "probe-a"}, PeerName: "probe-b"}
	if err := h.LinkAdd(pair); err != nil {
		return fmt.Errorf("create a veth pair (kernel module veth): %w", err)
	}
	return nil
}
