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

// A cluster may have grown beyond the list. If the listed members then lose their disks, only the calls of the others
// show that it exists, so a member waits for these calls before it takes part in a bootstrap.
const (
	// dialDelay exceeds the longest pause between two attempts of a member to dial a closed port.
	dialDelay = 1500 * time.Millisecond
	// remoteDialDelay is for a list of one, where one lost disk is enough. Its machine may have been off, and then the
	// others still wait on a dead connection: up to 8 s for TCP's next retransmission or for their own timeout.
	remoteDialDelay = 12 * time.Second
)

// Alone returns the InitialCluster of a cluster of one, at the address that the member advertises.
func Alone(name string) membership.InitialCluster {
	return membership.InitialCluster{{Name: name}}
}

// BootstrapMembers returns the members with which this member may form a new cluster, or nil if it can only join one.
func (c *Config) BootstrapMembers() membership.InitialCluster {
	if c.JoinOnly {
		return nil
	}
	return c.InitialCluster
}

// SetInitialCluster sets InitialCluster from NAME=URL,NAME=URL, and with it BootstrapDelay and the default of
// AdvertisePeer. An empty text stands for a cluster of one, unless Managed or Discover is set. All other settings must
// be complete. The error says how to correct the flag.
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

// bootstrapDelay returns the value of BootstrapDelay. Under etcd's name, a member that no other machine can dial does
// not wait: test frameworks start such a cluster for each test, and expect it to be as quick as etcd.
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

// defaultInitialCluster makes a member a cluster of one only if no other machine can be its peer. Otherwise three
// members whose flag was forgotten would be three clusters. Under etcd's name, etcd's default applies everywhere.
func (c *Config) defaultInitialCluster() error {
	address := cmp.Or(c.AdvertisePeer, c.ListenPeer)
	switch {
	case c.Managed || c.Discover != "":
	case address == "" || !isBeyondLoopback(address):
		c.InitialCluster = Alone(c.Name)
	case c.hasCluster():
	case c.AsEtcd:
		c.InitialCluster = Alone(c.Name)
	default:
		return fmt.Errorf("--initial-cluster is missing, and the peer address %s is not a loopback address: "+
			"list all members as NAME=URL,NAME=URL, or only %s for a single-member cluster", address, c.Name)
	}
	return nil
}

// hasCluster reports whether the member will start with the data of a cluster, which may be one of etcd.
func (c *Config) hasCluster() bool {
	if errors.Is(datadir.CheckNoEtcd(vfs.OS(), c.DataDir), datadir.ErrForeign) {
		return true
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

	// As in etcd, the list of a member with data may be outdated: the member may have been renamed since.
	if !names[c.Name] && !c.hasCluster() {
		return fmt.Errorf("--initial-cluster does not list this member, %s, and %s holds no data: "+
			"add it, or correct --name or --data-dir", c.Name, c.DataDir)
	}
	return nil
}
