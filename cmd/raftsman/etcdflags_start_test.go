package main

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

// machines are the addresses of the hosts in usersOfEtcd. The settings there are for the host a.
var machines = map[string]string{"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3"}

// loopbackOf returns the address at which the test runs one of the machines, given by name or address.
func loopbackOf(host string) string {
	address := cmp.Or(machines[host], host)
	return "127.0.0.1" + address[len(address)-1:]
}

// startAndPut starts all members of the initial cluster in some settings, and writes a key through each.
func startAndPut(t *testing.T, settings string) {
	hosts := []string{"a", "b", "c"}[:len(configure(settings).cfg.InitialCluster)]
	configs := map[string]node.Config{}
	for _, host := range hosts {
		got := configure(forHost(settings, host))
		nodetest.NoError(t, got.err)
		configs[host] = got.cfg
	}
	t.Parallel() // only now, because configure sets variables

	cluster := nodetest.NewCluster(t)
	ca := nodetest.NewAuthority(t, "etcd-ca")
	peerPort := nodetest.FreePort(t)

	for host, cfg := range configs {
		ip := loopbackOf(host)
		cfg.DataDir = filepath.Join(cluster.Dir(), host)
		cfg.BootstrapDelay = 0
		cfg.Log = cluster.NewConfig(host).Log
		placeOnLoopback(&cfg, ip, peerPort)

		if cfg.JoinOnly && host == "a" { // the others need a cluster to join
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

	for name := range cluster.Members() {
		if cluster.Config(name).JoinOnly {
			cluster.Join(pb.NewClusterClient(cluster.Dial("a")), name)
		}
		cluster.AwaitReady(name)
		nodetest.Put(t, cluster.KV(name), "k", "v")
	}
}

// forHost replaces the host a by another host, except in the list of all members.
func forHost(settings, host string) string {
	words := strings.Fields(settings)
	for i, word := range words {
		if !strings.Contains(word, ",b=") {
			word = regexp.MustCompile(`\ba\b`).ReplaceAllString(word, host)
			words[i] = strings.ReplaceAll(word, machines["a"], machines[host])
		}
	}
	return strings.Join(words, " ")
}

// placeOnLoopback gives a member one IP address for all its sockets, and free ports: a real member may have 2379.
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
