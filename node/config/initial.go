package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/server/certs"
)

// A member waits before it takes part in a bootstrap, because the cluster may already exist. Suppose that a cluster has
// grown beyond --initial-cluster, and the listed members then lose their disks. They only find out that the cluster
// exists when the other members dial them, so they must allow time for that.
const (
	// dialDelay is longer than the longest pause between a member's attempts to dial a closed port.
	dialDelay = 1500 * time.Millisecond
	// remoteDialDelay applies if the list has a single member, so that one lost disk is enough to cause the problem.
	// That member's machine may have been off, in which case the other members are still waiting on a dead connection.
	// They need up to 8 s for the next TCP retransmission or their own timeout.
	remoteDialDelay = 12 * time.Second
)

// Alone returns the InitialCluster for a single-member cluster. Config.Advertise later fills in the address.
func Alone(name string) membership.InitialCluster {
	return membership.InitialCluster{{Name: name}}
}

// BootstrapMembers returns the members with which this member may form a new cluster, or nil if it may only join an
// existing cluster.
func (c *Config) BootstrapMembers() membership.InitialCluster {
	if c.JoinOnly {
		return nil
	}
	return c.InitialCluster
}

// SetInitialCluster parses text, which has the form NAME=URL,NAME=URL, into InitialCluster. It also sets BootstrapDelay
// and the default for AdvertisePeer. An empty text means a single-member cluster, unless Managed or Discover is set.
// Call it after all other fields have been set. The error explains how to correct the flag.
func (c *Config) SetInitialCluster(text string) error {
	entries := SplitList(text)
	if len(entries) == 0 {
		c.BootstrapDelay = c.bootstrapDelay()
		return c.defaultInitialCluster()
	}

	for _, entry := range entries {
		name, rawURL, ok := strings.Cut(entry, "=")
		if !ok || name == "" {
			return fmt.Errorf("--initial-cluster has %q: write every member as NAME=URL", entry)
		}

		u, err := ParseURL(rawURL)
		if err != nil {
			return fmt.Errorf("--initial-cluster, member %s: %w", name, err)
		}
		if err := c.CheckScheme("--initial-cluster", certs.Peer, u); err != nil {
			return err
		}
		c.InitialCluster = append(c.InitialCluster, membership.InitialMember{Name: name, Address: u.Address})
	}

	c.AdvertisePeer = cmp.Or(c.AdvertisePeer, c.InitialCluster.Address(c.Name))
	c.BootstrapDelay = c.bootstrapDelay()
	return nil
}

// bootstrapDelay computes BootstrapDelay. When invoked as etcd, a member that no other machine can dial does not wait,
// because test frameworks start such a cluster for each test and expect it to start as fast as etcd.
func (c *Config) bootstrapDelay() time.Duration {
	address := cmp.Or(c.AdvertisePeer, c.ListenPeer)
	isRemote := isBeyondLoopback(address) && !isUnspecified(hostOf(address))

	switch {
	case c.AsEtcd && !isRemote:
		return 0
	case isRemote && len(c.InitialCluster) <= 1:
		return remoteDialDelay
	}
	return dialDelay
}

// defaultInitialCluster defaults to a single-member cluster only if the peer address is a loopback address. Otherwise,
// forgetting --initial-cluster on three members would create three separate clusters. When invoked as etcd, the member
// follows etcd, and defaults to a single-member cluster at any address.
func (c *Config) defaultInitialCluster() error {
	address := cmp.Or(c.AdvertisePeer, c.ListenPeer)
	switch {
	// The operator or discovery provides the cluster, so the list stays empty.
	case c.Managed || c.Discover != "":
	case address == "" || !isBeyondLoopback(address):
		c.InitialCluster = Alone(c.Name)
	// The member already belongs to a cluster, so it needs no list.
	case c.hasCluster():
	case c.AsEtcd:
		c.InitialCluster = Alone(c.Name)
	default:
		return fmt.Errorf("--initial-cluster is missing, and the peer address %s is not a loopback address: "+
			"list all members as NAME=URL,NAME=URL, or only %s for a single-member cluster", address, c.Name)
	}
	return nil
}

// hasCluster reports whether the data directory already belongs to a cluster, either of Raftsman or of etcd.
func (c *Config) hasCluster() bool {
	if errors.Is(datadir.CheckNoEtcd(vfs.OS(), c.DataDir), datadir.ErrForeign) {
		return true
	}
	if _, err := datadir.Locate(vfs.OS(), c.DataDir); errors.Is(err, datadir.ErrVersion) {
		return true // the start reports the version, which is more useful than a missing flag
	}

	id := datadir.PeekIdentity(vfs.OS(), c.DataDir)
	return id.Cluster != 0 && (!id.Removed || c.ForceNewCluster)
}

func (c *Config) validateInitialCluster() error {
	if len(c.InitialCluster) == 0 {
		return nil
	}
	if c.Managed {
		return errors.New("--initial-cluster and --managed are mutually exclusive: with --managed, " +
			"only the operator bootstraps the cluster")
	}

	names := map[string]bool{}
	addresses := map[string]bool{}
	for _, x := range c.InitialCluster {
		host, port, err := net.SplitHostPort(x.Address)
		// A single member needs no reachable address if Advertise is going to fill it in, or if it is invoked as etcd.
		isAlone := len(c.InitialCluster) == 1 && (x.Address == "" || c.AsEtcd)
		isReachable := err == nil && !isUnspecified(host) && port != "0"

		switch {
		case !isAlone && !isReachable:
			return fmt.Errorf("--initial-cluster has %q for member %s: use a host and a port that other members reach",
				x.Address, x.Name)
		case names[x.Name]:
			return fmt.Errorf("--initial-cluster has the name %s twice: list every member once, with one URL", x.Name)
		case addresses[x.Address]:
			return fmt.Errorf("--initial-cluster has the address %s twice: give every member its own address",
				x.Address)
		}
		names[x.Name] = true
		addresses[x.Address] = true
	}

	// As in etcd, the list may be outdated if the member already has data, for example because it has been renamed.
	if !names[c.Name] && !c.hasCluster() {
		return fmt.Errorf("--initial-cluster does not list this member, %s, and %s holds no data: "+
			"add it, or correct --name or --data-dir", c.Name, c.DataDir)
	}
	return nil
}
