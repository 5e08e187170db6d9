package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
	"raftsman.dev/node/wait"
)

// These tests cover how long a member without data waits: before it founds a cluster, and before it logs a warning.

// useDefaultTimeouts gives the members the timeouts that users have.
func (g *staticCluster) useDefaultTimeouts() {
	for name, cfg := range g.configs {
		cfg.ElectionTimeout = 0
		cfg.HeartbeatInterval = 0
		g.configs[name] = cfg
	}
}

// setLinksOf sets all links from and to a member.
func (g *staticCluster) setLinksOf(name string, link memnet.Link) {
	for other := range g.configs {
		if other != name {
			g.Network.SetLink(name, other, link)
			g.Network.SetLink(other, name, link)
		}
	}
}

// The founder's machine loses power, so the other members see no connection close. An empty member then starts at its
// address. However long the outage was, they must dial that member within the default delay.
func TestDefaultDelayCoversAnOutageOfTheFounder(t *testing.T) {
	defaults := config.Config{Name: "a"}
	nodetest.NoError(t, defaults.SetInitialCluster("a=http://a:2380"))

	// For the first seconds, the other members wait on their old connections. After 20 s, their backoff has reached its
	// maximum, and their attempts repeat every 3 s.
	var outages []time.Duration
	for offset := time.Duration(0); offset < 3*time.Second; offset += 400 * time.Millisecond {
		outages = append(outages, 2*offset, 20*time.Second+offset)
	}

	for _, outage := range outages {
		runInVirtualTime(t, outage.String(), func(t *testing.T) {
			g := newStaticCluster(t)
			g.useDefaultTimeouts()
			g.setList("a", config.Alone("a"))
			g.start("abc")
			g.AwaitReady("a")
			g.Join(pb.NewClusterClient(g.Dial("a")), "b")
			g.Join(pb.NewClusterClient(g.Dial("a")), "c")
			g.awaitComplete()

			g.setLinksOf("a", memnet.Link{Cut: true})
			g.Crash("a")
			g.wipe("a")

			// Without a listener, the simulated network would refuse dials instead of dropping their packets.
			silent, err := g.Network.Host("a").Listen(g.configs["a"].ListenPeer)
			nodetest.NoError(t, err)
			nodetest.NoError(t, wait.Sleep(t.Context(), outage))
			nodetest.NoError(t, silent.Close())
			g.setLinksOf("a", memnet.Link{})

			cfg := g.configs["a"]
			cfg.BootstrapDelay = defaults.BootstrapDelay
			g.configs["a"] = cfg
			g.start("a")
			g.awaitWaitingLog("a", "the cluster has a member with the same name")
		})
	}
}

// startWithUnreachedLearner starts a new cluster whose leader adds b, but then cannot connect to b for the given time.
func startWithUnreachedLearner(t *testing.T, blocked time.Duration) *staticCluster {
	g := newStaticCluster(t)
	g.useDefaultTimeouts()

	var hasFounded, hasSurveyed atomic.Bool
	g.onLine = func(line string) {
		if strings.Contains(line, "bootstrapped a cluster") {
			hasFounded.Store(true)
		}
	}

	cfg := g.configs["a"]
	dial := cfg.Dial
	learner := g.configs["b"].ListenPeer
	until := time.Now().Add(blocked)
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		// The leader's first connection is the survey, after which it adds b.
		if address == learner && hasFounded.Load() && hasSurveyed.Swap(true) {
			if err := wait.Sleep(ctx, time.Until(until)); err != nil {
				return nil, err
			}
		}
		return dial(ctx, network, address)
	}
	g.configs["a"] = cfg

	g.start("bca")
	return g
}

// firewallWarning returns a log line of the member that mentions a firewall, or "".
func (g *staticCluster) firewallWarning(name string) string {
	for line := range g.logs[name].Range {
		if text := fmt.Sprint(line); strings.Contains(text, "firewall") {
			return text
		}
	}
	return ""
}

// On a busy machine, the leader needs seconds to connect to a member that it has added.
func TestSlowFirstStartDoesNotBlameTheFirewall(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g := startWithUnreachedLearner(t, 5*time.Second)
		g.awaitComplete()

		if line := g.firewallWarning("b"); line != "" {
			t.Errorf("b logs %s, want no warning about firewalls", line)
		}
	})
}

func TestBlockedFirstStartBlamesTheFirewall(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g := startWithUnreachedLearner(t, time.Hour)
		nodetest.Eventually(t, "a warning about firewalls", func() error {
			if !strings.Contains(g.firewallWarning("b"), "waits for its leader to connect") {
				return errors.New("b has not logged it")
			}
			return nil
		})
	})
}
