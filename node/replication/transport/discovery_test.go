package transport_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// TestStaleAddresses: all members restart at other addresses, so that those in the membership are outdated. The
// members find each other only through the name in Config.Discover, as with a headless Service.
func TestStaleAddresses(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	now := struct {
		sync.Mutex
		ips []string
	}{ips: []string{"127.0.0.11", "127.0.0.12", "127.0.0.13"}}

	lookup := func(_ context.Context, host string) ([]string, error) {
		now.Lock()
		defer now.Unlock()
		if host != "peers.test" {
			return nil, fmt.Errorf("unknown host %s", host)
		}
		return slices.Clone(now.ips), nil
	}

	port := nodetest.FreePort(t)
	at := map[string]string{"a": "127.0.0.11", "b": "127.0.0.12", "c": "127.0.0.13"}

	cluster.Bootstrap(func(cfg *node.Config) {
		cfg.ListenPeer = net.JoinHostPort(at[cfg.Name], port)
		cfg.Discover = net.JoinHostPort("peers.test", port)
		cfg.LookupHost = lookup
	}, "a", "b", "c")

	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("a", "b", "c")
	now.Lock()
	now.ips = []string{"127.0.0.21", "127.0.0.22", "127.0.0.23"}
	now.Unlock()

	for i, name := range []string{"a", "b", "c"} {
		cfg := cluster.Config(name)
		cfg.ListenPeer = net.JoinHostPort(now.ips[i], port)
		cluster.Start(cfg)
	}

	cluster.AwaitKeyCount("c", 1)
	for _, s := range cluster.Status(cluster.Leader()).Membership.Members {
		if !strings.HasPrefix(s.PeerAddress, "127.0.0.1") {
			t.Fatalf("%s has the address %s in the membership, but the test needs an outdated one",
				s.Name, s.PeerAddress)
		}
	}

	cluster.AwaitEqual()
}
