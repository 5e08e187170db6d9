package settings

import (
	"cmp"
	"context"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// This file has the helpers with which TestUsersOfEtcd starts a real cluster from an etcd configuration. The
// configurations refer to three machines, which the helpers map to loopback addresses.

// machines maps the host names in usersOfEtcd to their addresses. The settings in that table are for host a.
var machines = map[string]string{"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3"}

// loopbackOf returns the loopback address that stands in for a machine, given its name or address. For example, both b
// and 192.0.2.2 map to 127.0.0.12.
func loopbackOf(host string) string {
	address := cmp.Or(machines[host], host)
	return "127.0.0.1" + address[len(address)-1:]
}

// startAndPut starts all members of the initial cluster that settings describes, and writes a key through each one.
func startAndPut(t *testing.T, settings string) {
	// Parse the settings once for each machine in the initial cluster.
	hosts := []string{"a", "b", "c"}[:len(configure(settings).cfg.InitialCluster)]
	configs := map[string]node.Config{}
	for _, host := range hosts {
		got := configure(forHost(settings, host))
		nodetest.NoError(t, got.err)
		configs[host] = got.cfg
	}
	t.Parallel() // not earlier, because configure sets environment variables

	cluster := nodetest.NewCluster(t)
	ca := nodetest.NewAuthority(t, "etcd-ca")
	peerPort := nodetest.FreePort(t)

	// Start the members, with real directories, addresses and certificates in place of those in the settings.
	for host, cfg := range configs {
		ip := loopbackOf(host)
		cfg.DataDir = filepath.Join(cluster.Dir(), host)
		cfg.BootstrapDelay = 0
		cfg.Log = cluster.NewConfig(host).Log
		placeOnLoopback(&cfg, ip, peerPort)

		if cfg.JoinOnly && host == "a" { // bootstrap a, so that the others have a cluster to join
			cfg.JoinOnly = false
			cfg.InitialCluster = cfg.InitialCluster[:1]
		}

		if cfg.ClientTLS.Enabled() {
			names := []string{host, machines[host], ip}
			cert, key := ca.Sign(pki.Leaf{CommonName: host, Hosts: names, Server: true, Client: true})
			cfg.ClientTLS = cluster.WriteTLSFiles(host, cert, key, ca)
			cfg.PeerTLS = cfg.ClientTLS
			cluster.ClientTLS = ca.Client(ca)
		}
		cluster.Start(cfg)
	}

	// A member with --initial-cluster-state=existing (JoinOnly) must be added before it can serve.
	for name := range cluster.Members() {
		if cluster.Config(name).JoinOnly {
			cluster.Join(pb.NewClusterClient(cluster.Dial("a")), name)
		}
		cluster.AwaitReady(name)
		nodetest.Put(t, cluster.KV(name), "k", "v")
	}
}

// forHost adapts host a's settings to another host. It leaves the initial cluster list unchanged.
func forHost(settings, host string) string {
	words := strings.Fields(settings)
	for i, word := range words {
		// Only the initial cluster list contains ",b=". In all other words, replace a's name and address.
		if !strings.Contains(word, ",b=") {
			word = regexp.MustCompile(`\ba\b`).ReplaceAllString(word, host)
			words[i] = strings.ReplaceAll(word, machines["a"], machines[host])
		}
	}
	return strings.Join(words, " ")
}

// placeOnLoopback makes the member use ip for all its sockets. It also replaces the ports with free ones, because a
// real member on this machine may be using 2379.
func placeOnLoopback(cfg *node.Config, ip, peerPort string) {
	cfg.LookupHost = func(context.Context, string) ([]string, error) { return []string{ip}, nil }

	cfg.Bind = func(address string) (net.Listener, error) {
		if strings.HasSuffix(address, ":2380") {
			return net.Listen("tcp", ip+":"+peerPort)
		}
		return net.Listen("tcp", ip+":0")
	}

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, _ := strings.Cut(address, ":")
		return dialer.DialContext(ctx, network, loopbackOf(host)+":"+peerPort)
	}
}
