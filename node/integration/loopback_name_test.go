package integration

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// onDebian makes the member's own name, host-a, resolve to loopback. The member can dial no other member. The returned
// function waits for a text in the member's log.
func onDebian(t *testing.T, cfg *node.Config) (awaitLog func(text string)) {
	hosts := map[string][]string{"host-a": {"127.0.1.1"}, "same-machine": {"127.0.0.12"}, "host-b": {"192.0.2.2"}}
	cfg.Insecure = true
	cfg.LookupHost = func(_ context.Context, host string) ([]string, error) { return hosts[host], nil }
	cfg.Bind = func(address string) (net.Listener, error) {
		return net.Listen("tcp", strings.Replace(address, "host-a", "127.0.0.1", 1))
	}
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no route") }

	var lines sync.Map
	cfg.Log = funcr.New(func(_, line string) { lines.Store(line, nil) }, funcr.Options{})
	return func(text string) {
		t.Helper()
		nodetest.Eventually(t, "the log contains "+text, func() error {
			for line := range lines.Range {
				if strings.Contains(line.(string), text) {
					return nil
				}
			}
			return errors.New("not logged")
		})
	}
}

// A new member does not start if its own name keeps the other members out. If they may be able to connect, it starts
// with a warning.
func TestOwnNameIsLoopback(t *testing.T) {
	t.Parallel()
	const byName = "--listen-peer-urls has host-a:0, which is the loopback address"

	for name, c := range map[string]struct {
		listen, other string
		starts        bool
		want          string
	}{
		"remote name":      {listen: "host-a:0", other: "host-b", want: byName},
		"remote address":   {listen: "host-a:0", other: "192.0.2.2", want: byName},
		"one machine":      {listen: "host-a:0", other: "same-machine", starts: true, want: byName},
		"unresolved name":  {listen: "host-a:0", other: "not-started", starts: true, want: byName},
		"possibly a proxy": {listen: "127.0.0.1:0", other: "host-b", starts: true, want: "b is on another machine"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := nodetest.NewCluster(t)
			cfg := cluster.NewConfig("a")
			awaitLog := onDebian(t, &cfg)
			cfg.ListenPeer = c.listen
			nodetest.NoError(t, cfg.SetInitialCluster("a=http://host-a:2380,b=http://"+c.other+":2380"))

			_, err := cluster.TryStart(cfg)
			if !c.starts {
				checkErrorContains(t, "Start", err, c.want)
				return
			}
			nodetest.NoError(t, err)
			awaitLog(c.want)
		})
	}
}

// A member with data keeps starting, because it may still serve the clients on its machine.
func TestOwnNameIsLoopbackAtRestart(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")

	var awaitLog func(string)
	cluster.RestartWith("a", func(cfg *node.Config) {
		awaitLog = onDebian(t, cfg)
		cfg.AdvertisePeer = cfg.ListenPeer
		cfg.ListenPeer = strings.Replace(cfg.ListenPeer, "127.0.0.1", "host-a", 1)
		cfg.ListenClient = strings.Replace(cfg.ListenClient, "127.0.0.1", "host-a", 1)
		nodetest.NoError(t, cfg.SetInitialCluster("a=http://"+cfg.AdvertisePeer+",b=http://host-b:2380"))
	})

	awaitLog("member b cannot connect to this member")
	awaitLog("--listen-client-urls has host-a:")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
}
