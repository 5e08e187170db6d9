// Package layout determines the paths, control groups, addresses and port of a development cluster. It computes them
// from the cluster's name and slot, without access to the machine.
//
// Every cluster has its own slot, and all address ranges are derived from the slot, so that clusters never share an
// address. The ranges exist only inside the cluster's own network namespaces. The machine itself sees only one address,
// the port of the API server on its loopback.
package layout

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"strconv"
)

const (
	// Root holds the state of all development clusters of the machine, one directory for each.
	Root = "/var/lib/raftsman-devcluster"
	// Domain is the DNS domain of the clusters. It is deliberately not cluster.local: a program with that domain
	// hard-coded fails here instead of on a user's cluster.
	Domain = "dev.raftsman"
	// Slots is the maximum number of clusters on a machine.
	Slots = 32
	// MaxNodes is the maximum number of nodes of one cluster.
	MaxNodes = 9

	cgroupParent = "raftsman-devcluster"
	firstPort    = 16443
	portTries    = 8
)

// Cluster is the name and the slot of a cluster. Base is Root except in tests.
type Cluster struct {
	Base string
	Name string
	Slot int
}

// CheckName returns an error if the name cannot be part of file names, host names and control groups.
func CheckName(name string) error {
	if !regexp.MustCompile(`^[a-z]([-a-z0-9]{0,18}[a-z0-9])?$`).MatchString(name) {
		return fmt.Errorf("cluster name %q: use 1 to 20 lower-case letters, digits and inner dashes, a letter first",
			name)
	}
	return nil
}

// CheckNodes returns an error if n is less than 1 or exceeds MaxNodes.
func CheckNodes(n int) error {
	if n < 1 || n > MaxNodes {
		return fmt.Errorf("%d nodes: choose 1 to %d", n, MaxNodes)
	}
	return nil
}

// Dir returns the directory with all files of the cluster.
func (c Cluster) Dir() string { return filepath.Join(c.Base, c.Name) }

// Path returns the path of a file of the cluster.
func (c Cluster) Path(elem ...string) string {
	return filepath.Join(append([]string{c.Dir()}, elem...)...)
}

// NodeDir returns the directory of a node's files.
func (c Cluster) NodeDir(node int) string { return c.Path(NodeName(node)) }

// Kubeconfig returns the path of the administrator's kubeconfig, which works anywhere on the machine.
func (c Cluster) Kubeconfig() string { return c.Path("kubeconfig") }

// NodeName returns the name of a node in Kubernetes.
func NodeName(node int) string { return "node-" + strconv.Itoa(node) }

// NodeNumber is the inverse of NodeName.
func NodeNumber(name string) (int, error) {
	var n int
	if _, err := fmt.Sscanf(name, "node-%d", &n); err != nil || NodeName(n) != name {
		return 0, fmt.Errorf("node %q: nodes are named node-0, node-1 and so on", name)
	}
	return n, nil
}

// Cgroup returns the control group of the cluster, as a path below the root of a hierarchy. All its other groups are
// below it.
func (c Cluster) Cgroup() string { return "/" + cgroupParent + "/" + c.Name }

// SystemCgroup returns the control group of the processes that devcluster itself starts for a node, without containers.
func (c Cluster) SystemCgroup(node int) string {
	return c.Cgroup() + "/" + NodeName(node) + "-system"
}

// PodsCgroup returns the control group that the node's kubelet uses as its root.
func (c Cluster) PodsCgroup(node int) string { return c.Cgroup() + "/" + NodeName(node) }

// CgroupParent returns the parent of the control groups of all clusters.
func CgroupParent() string { return "/" + cgroupParent }

func ipv4(a, b, c, d int) netip.Addr {
	return netip.AddrFrom4([4]byte{byte(a), byte(b), byte(c), byte(d)})
}

// NodeRange returns the network between the nodes.
func (c Cluster) NodeRange() netip.Prefix { return netip.PrefixFrom(ipv4(172, 29, c.Slot, 0), 24) }

// NodeIP returns the address of a node in NodeRange.
func (c Cluster) NodeIP(node int) netip.Addr { return ipv4(172, 29, c.Slot, 10+node) }

// PodRange returns the range that contains the Pod ranges of all nodes.
func (c Cluster) PodRange() netip.Prefix { return netip.PrefixFrom(ipv4(10, 64+c.Slot, 0, 0), 16) }

// NodePodRange returns the range of the Pods of one node.
func (c Cluster) NodePodRange(node int) netip.Prefix {
	return netip.PrefixFrom(ipv4(10, 64+c.Slot, node, 0), 24)
}

// Gateway returns the address of a node as its Pods see it, which is also the source of the kubelet's probes.
func (c Cluster) Gateway(node int) netip.Addr { return ipv4(10, 64+c.Slot, node, 1) }

// ServiceRange returns the range of Service addresses.
func (c Cluster) ServiceRange() netip.Prefix {
	return netip.PrefixFrom(ipv4(10, 128+c.Slot, 0, 0), 16)
}

// APIService returns the address of the Service kubernetes.
func (c Cluster) APIService() netip.Addr { return ipv4(10, 128+c.Slot, 0, 1) }

// DNS returns the address of the cluster's DNS Service.
func (c Cluster) DNS() netip.Addr { return ipv4(10, 128+c.Slot, 0, 10) }

// Ports returns the loopback ports to try for the API server, in this order. No two slots share a port.
func (c Cluster) Ports() []int {
	ports := make([]int, 0, portTries)
	for i := range portTries {
		ports = append(ports, firstPort+c.Slot+i*Slots)
	}
	return ports
}

// FreeSlot returns the lowest free slot.
func FreeSlot(taken map[int]bool) (int, error) {
	for s := range Slots {
		if !taken[s] {
			return s, nil
		}
	}
	return 0, fmt.Errorf("all %d slots are in use: run `down` for a cluster that is no longer needed (see %s)",
		Slots, Root)
}
