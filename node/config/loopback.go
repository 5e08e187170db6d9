package config

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"raftsman.dev/node/server/certs"
)

// This file detects a port that listens only on loopback although other machines need it. Debian and Ubuntu cause that
// with a line in /etc/hosts, which gives the machine's own name another meaning there than anywhere else:
//
//	127.0.1.1 host-a    so --listen-peer-urls=https://host-a:2380 listens on 127.0.1.1
//
// etcd rejects all names in listen URLs. A member accepts them, because they work in containers and on other systems.

// Sockets maps each listen address to the local address of its socket.
type Sockets map[string]net.Addr

// CheckListenName returns an error if a port listens only on loopback because of a host name other than localhost.
func (c *Config) CheckListenName(port certs.Port, sockets Sockets) error {
	if !c.listensOnlyOnLoopback(port, sockets) {
		return nil
	}

	for _, address := range c.ListenAddresses(port) {
		if isBeyondLoopback(address) {
			return fmt.Errorf("%s has %s, which is the loopback address %v on this machine (see /etc/hosts): "+
				"listen on 0.0.0.0 or on the machine's IP address, and keep the name in the advertised URLs",
				port.ListenFlag(), address, sockets[address])
		}
	}
	return nil
}

// CheckPeerPort returns an error if the peer port listens only on loopback, and another initial member is known to be
// on another machine. It may wait for DNS.
func (c *Config) CheckPeerPort(ctx context.Context, sockets Sockets) error {
	if !c.listensOnlyOnLoopback(certs.Peer, sockets) {
		return nil
	}

	remote := c.remoteMember(ctx)
	if remote == "" {
		return nil
	}
	if err := c.CheckListenName(certs.Peer, sockets); err != nil {
		return fmt.Errorf("member %s cannot connect to this member: %w", remote, err)
	}
	return fmt.Errorf("member %s is on another machine, but --listen-peer-urls is the loopback address %s: "+
		"unless a proxy forwards the connections, listen on 0.0.0.0 or on the machine's IP address",
		remote, c.ListenPeer)
}

func (c *Config) listensOnlyOnLoopback(port certs.Port, sockets Sockets) bool {
	return !slices.ContainsFunc(c.ListenAddresses(port), func(address string) bool {
		socket, isTCP := sockets[address].(*net.TCPAddr)
		isLoopbackName := !isIP(hostOf(address)) && isTCP && socket.IP.IsLoopback()
		return isBeyondLoopback(address) && !isLoopbackName
	})
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// remoteMember returns the name of another initial member that has a non-loopback address, or "" if none is found.
func (c *Config) remoteMember(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	for _, member := range c.InitialCluster {
		isSelf := member.Name == c.Name || member.Address == c.AdvertisePeer
		if isSelf || !isBeyondLoopback(member.Address) {
			continue
		}

		ips := []string{hostOf(member.Address)}
		if !isIP(ips[0]) {
			ips, _ = c.LookupHost(ctx, ips[0]) // a name that does not resolve yet shows nothing
		}
		if len(ips) > 0 && !slices.ContainsFunc(ips, isLoopback) {
			return member.Name
		}
	}
	return ""
}
