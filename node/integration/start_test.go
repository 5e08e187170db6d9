package integration

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/membership"
)

// A cluster is created with the client API alone. Every member accepts writes and linearizable reads, and all data
// survives a restart of all members.
func TestThreeMembersServeAndRestart(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)
	for i, name := range names {
		kv := cluster.KV(name)
		for j := range 20 {
			nodetest.Put(t, kv, fmt.Sprintf("%s/%d", name, j), fmt.Sprint(i, j))
			if got := nodetest.Get(t, kv, fmt.Sprintf("%s/%d", name, j)); got != fmt.Sprint(i, j) {
				t.Fatalf("read at %s after its own write = %q, want %q", name, got, fmt.Sprint(i, j))
			}
		}
	}

	leader := cluster.Leader()
	for _, name := range names {
		s := cluster.Status(name)
		if name == leader {
			checkEqual(t, "Role of "+name, s.Role, admin.RoleLeader)
		} else if s.Forwarded < 20 {
			t.Errorf("Forwarded of the follower %s = %d, want at least 20", name, s.Forwarded)
		}
	}

	cluster.AwaitEqual()
	cluster.Stop(names...)
	for _, name := range names {
		cluster.Restart(name)
	}

	cluster.AwaitKeyCount("b", 60)
	cluster.AwaitEqual()
}

// A start with invalid settings fails with an error that mentions the setting and how to fix it. The data directory is
// unchanged.
func TestStartRejectsInvalidSettings(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	usedPort, err := net.Listen("tcp", "127.0.0.1:0")
	nodetest.NoError(t, err)
	defer usedPort.Close()

	other := cluster.NewConfig("other")
	other.InitialCluster = config.Alone(other.Name)
	cluster.Start(other)
	cluster.Stop("other")

	for _, c := range []struct {
		name   string
		change func(*node.Config)
		want   []string
	}{
		{"no name", func(cfg *node.Config) { cfg.Name = "" }, []string{"--name"}},
		{"no directory", func(cfg *node.Config) { cfg.DataDir = "" }, []string{"--data-dir"}},
		{"initial cluster under an operator", func(cfg *node.Config) {
			cfg.InitialCluster = config.Alone(cfg.Name)
			cfg.Managed = true
		}, []string{"--initial-cluster", "--managed", "mutually exclusive"}},
		{
			"heartbeat too long",
			func(cfg *node.Config) { cfg.HeartbeatInterval = cfg.ElectionTimeout },
			[]string{"--election-timeout", "three heartbeat"},
		},
		{
			"address without port",
			func(cfg *node.Config) { cfg.ListenPeer = "127.0.0.1" },
			[]string{"--listen-peer-urls", "host:port"},
		},
		{
			"unspecified peer address",
			func(cfg *node.Config) { cfg.AdvertisePeer = "0.0.0.0:2380" },
			[]string{"--initial-advertise-peer-urls"},
		},
		{
			"client URL with an unsupported scheme",
			func(cfg *node.Config) { cfg.AdvertiseClient = []string{"ftp://x"} },
			[]string{"--advertise-client-urls", "http://host:port"},
		},
		{
			"client URL without port",
			func(cfg *node.Config) { cfg.AdvertiseClient = []string{"http://10.0.0.1"} },
			[]string{"--advertise-client-urls", "http://host:port"},
		},
		{
			"unspecified client URL",
			func(cfg *node.Config) { cfg.AdvertiseClient = []string{"http://0.0.0.0:2379"} },
			[]string{"--advertise-client-urls", "http://HOST:2379"},
		},
		{
			"listening on all addresses without a client URL",
			func(cfg *node.Config) { cfg.ListenClient = ":0" },
			[]string{"--listen-client-urls", "--advertise-client-urls=http://HOST:PORT"},
		},
		{"loopback client URL", func(cfg *node.Config) {
			cfg.AdvertisePeer = "10.0.0.1:2380"
			cfg.AdvertiseClient = []string{"http://localhost:2379"}
		}, []string{"--advertise-client-urls", "only this machine", "10.0.0.1"}},
		{
			"client URL with an unknown host",
			func(cfg *node.Config) { cfg.AdvertiseClient = []string{"http://nowhere.invalid:2379"} },
			[]string{"--advertise-client-urls", "nowhere.invalid", "resolve"},
		},
		{
			"port in use",
			func(cfg *node.Config) { cfg.ListenClient = usedPort.Addr().String() },
			[]string{"--listen-client-urls", usedPort.Addr().String(), "another address"},
		},
		{"volume of another program under the operator", func(cfg *node.Config) {
			cfg.Managed = true
			cfg.DataDir = t.TempDir()
			nodetest.WriteFile(t, filepath.Join(cfg.DataDir, "thesis.txt"), []byte("mine"))
		}, []string{"thesis.txt", "use an empty volume"}},
		{
			"subdirectory of a data directory",
			func(cfg *node.Config) { cfg.DataDir = filepath.Join(cluster.Config("other").DataDir, "member") },
			[]string{"specify its parent, " + cluster.Config("other").DataDir},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := cluster.NewConfig("x")
			cfg.LookupHost = func(_ context.Context, host string) ([]string, error) {
				return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
			}
			c.change(&cfg)

			before := nodetest.DescribeDir(t, cfg.DataDir)
			m, err := node.Start(cfg)
			if err == nil {
				t.Errorf("Start succeeded, want an error (Stop returned %v)", m.Stop(context.Background()))
			}

			checkErrorContains(t, "Start", err, c.want...)

			if after := nodetest.DescribeDir(t, cfg.DataDir); after != before {
				t.Errorf("data directory:\n%s\nwant it unchanged:\n%s", after, before)
			}
		})
	}
}

// If the log is damaged, a member without an operator does not start, and changes neither its log nor its identity.
// Under an operator, it serves only its admin and metrics ports, and reports the damage there.
func TestDamagedLogPreventsStartAndIsReported(t *testing.T) {
	inVirtualTime(t, testDamagedLogPreventsStartAndIsReported)
}

func testDamagedLogPreventsStartAndIsReported(t *testing.T) {
	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	cfg.InitialCluster = config.Alone(cfg.Name)
	cluster.Start(cfg)
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("a")

	cfg = cluster.Config("a")
	damageLog(t, cfg.DataDir)

	// Remove the store, because the member could do without the damaged entries that its store has applied.
	nodetest.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, "member", "store")))

	// The store opens before the log, so the start may create a new store.
	kept := func() string {
		return nodetest.DescribeDir(t, filepath.Join(cfg.DataDir, "member", "log")) +
			nodetest.DescribeDir(t, filepath.Join(cfg.DataDir, "member", "identity"))
	}
	before := kept()
	if _, err := node.Start(cfg); err == nil || !strings.Contains(err.Error(), "log") {
		t.Fatalf("Start with a damaged log: error = %v, want an error about the log", err)
	}
	if after := kept(); after != before {
		t.Errorf("log and identity:\n%s\nwant them unchanged:\n%s", after, before)
	}

	cfg.Managed = true
	cluster.Start(cfg)
	if s := cluster.Status("a"); s.State != admin.StateCorrupt || !strings.Contains(s.Problem, "log") {
		t.Errorf("State = %s, Problem = %q; want corrupt with a problem about the log", s.State, s.Problem)
	}

	ready := cluster.MetricsPage("a", "/readyz")
	if ready.Code != http.StatusServiceUnavailable || !strings.Contains(ready.Text, "log") {
		t.Errorf("/readyz = %d %s, want 503 with a reason about the log", ready.Code, ready.Text)
	}
}

// damageLog zeroes the first half of the data in the first log segment, except for the segment header.
func damageLog(t *testing.T, dir string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "member", "log", "*.log"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no segments: %v", err)
	}
	content, err := os.ReadFile(names[0])
	nodetest.NoError(t, err)

	// Zero so much that the rest of the log cannot repair it.
	const headerBytes = 48
	clear(content[headerBytes : len(bytes.TrimRight(content, "\x00"))/2])
	nodetest.WriteFile(t, names[0], content)
}

// A member that cannot read its identity still reports its name. The operator ignores a status without a name, and
// would never replace the member.
func TestDamagedIdentityIsReportedWithName(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Stop("a")

	nodetest.WriteFile(t, filepath.Join(cluster.Config("a").DataDir, "member", "identity"), []byte("damaged"))
	cluster.CheckReportsCorrupt("a", "identity")
}

// A member that has already joined starts even if the names of a peer and of its own client URL do not resolve, or if
// DNS does not respond.
func TestRestartWithoutDNS(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	notFound := func(context.Context, string) ([]string, error) { return nil, &net.DNSError{IsNotFound: true} }
	silent := func(ctx context.Context, _ string) ([]string, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	peers := membership.InitialCluster{{Name: "a", Address: "a.invalid:2380"}, {Name: "b", Address: "b.invalid:2380"}}

	// Each restart keeps the changes of the previous ones.
	checkRestart := func(what string, change func(*node.Config)) {
		t.Helper()
		t.Log("restarting with", what)
		cluster.RestartWith("a", change)
		nodetest.Put(t, cluster.KV("a"), "k", "v")
	}
	checkRestart("a client URL that does not resolve", func(cfg *node.Config) {
		cfg.AdvertiseClient = []string{"http://a.invalid:2379"}
		cfg.LookupHost = notFound
	})
	checkRestart("peer names that do not resolve", func(cfg *node.Config) { cfg.InitialCluster = peers })
	checkRestart("a DNS server that does not respond", func(cfg *node.Config) { cfg.LookupHost = silent })
}
