package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
)

func put(t *testing.T, kv pb.KVClient, key, value string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

func get(t *testing.T, kv pb.KVClient, key string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil {
		t.Fatalf("get %s: %v", key, err)
	}
	if len(r.Kvs) == 0 {
		return ""
	}
	return string(r.Kvs[0].Value)
}

// TestGroup: a cluster is created with the client API alone. Every member accepts writes and linearizable reads. All
// data is there after a restart of all members.
func TestGroup(t *testing.T) {
	b := newTestCluster(t)
	names := []string{"a", "b", "c"}
	b.bootstrap(nil, names...)
	for i, name := range names {
		kv := pb.NewKVClient(b.dial(name))
		for j := range 20 {
			put(t, kv, fmt.Sprintf("%s/%d", name, j), fmt.Sprint(i, j))
			if got := get(t, kv, fmt.Sprintf("%s/%d", name, j)); got != fmt.Sprint(i, j) {
				t.Fatalf("%s reads %q after its own write", name, got)
			}
		}
	}
	leader := b.leader()
	for _, name := range names {
		s := b.status(name)
		if name == leader && s.Role != admin.RoleLeader || name != leader && s.Forwarded < 20 {
			t.Errorf("%s: role %s, forwarded %d; the leader is %s", name, s.Role, s.Forwarded, leader)
		}
	}
	b.awaitEqual()
	for _, name := range names {
		b.stop(name)
	}
	for _, name := range names {
		b.start(b.configs[name])
	}
	b.awaitCount("b", 60)
	b.awaitEqual()
}

// awaitCount waits until a linearizable read at a member succeeds. It fails the test if the member has another number of keys.
func (b *testCluster) awaitCount(at string, want int64) {
	b.t.Helper()
	kv := pb.NewKVClient(b.dial(at))
	b.wait("a linearizable read", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
		if err == nil && r.Count != want {
			b.t.Fatalf("%d keys, want %d", r.Count, want)
		}
		return err
	})
}

// TestStaleAddresses: all members restart at other addresses, so that those in the membership are outdated. The
// members find each other only through the name in Config.Discover, as with a headless Service.
func TestStaleAddresses(t *testing.T) {
	b := newTestCluster(t)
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
	port := freePort(t)
	at := map[string]string{"a": "127.0.0.11", "b": "127.0.0.12", "c": "127.0.0.13"}
	b.bootstrap(func(c *Config) {
		c.ListenPeer, c.Discover, c.LookupHost = net.JoinHostPort(at[c.Name], port), net.JoinHostPort("peers.test", port), lookup
	}, "a", "b", "c")
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	for _, name := range []string{"a", "b", "c"} {
		b.stop(name)
	}
	now.Lock()
	now.ips = []string{"127.0.0.21", "127.0.0.22", "127.0.0.23"}
	now.Unlock()
	for i, name := range []string{"a", "b", "c"} {
		cfg := b.configs[name]
		cfg.ListenPeer = net.JoinHostPort(now.ips[i], port)
		b.start(cfg)
	}
	b.awaitCount("c", 1)
	for _, s := range b.status(b.leader()).Membership.Members {
		if !strings.HasPrefix(s.PeerAddress, "127.0.0.1") {
			t.Fatalf("%s has the address %s in the membership, but the test needs an outdated one", s.Name, s.PeerAddress)
		}
	}
	b.awaitEqual()
}

// TestCatchUp: a member that missed a few entries while it was stopped catches up from the leader's log. If the
// leader has compacted these entries, it catches up by a snapshot. In both cases the states are equal afterwards.
func TestCatchUp(t *testing.T) {
	for _, c := range []struct {
		name      string
		keep      uint64
		writes    int
		snapshots uint64
	}{{"from the log", 10_000, 300, 0}, {"by a snapshot", 20, 700, 1}} {
		t.Run(c.name, func(t *testing.T) {
			b := newTestCluster(t)
			b.bootstrap(func(cfg *Config) { cfg.KeepEntries = c.keep }, "a", "b", "c")
			stopped := "c"
			if b.leader() == stopped {
				stopped = "b"
			}
			last := b.status(stopped).Last
			b.stop(stopped)
			kv := pb.NewKVClient(b.dial(b.leader()))
			n := 0
			for ; n < c.writes; n++ {
				put(t, kv, fmt.Sprint("k", n%50), fmt.Sprint("v", n))
			}
			b.wait("a log start that fits the test case", func() error {
				first := b.status(b.leader()).First
				if (first > last+1) == (c.snapshots > 0) {
					return nil
				}
				n++
				put(t, kv, fmt.Sprint("k", n%50), fmt.Sprint("v", n))
				return fmt.Errorf("the leader's log begins at %d, %s ends at %d", first, stopped, last)
			})
			b.start(b.configs[stopped])
			b.awaitEqual()
			b.awaitSnapshots(stopped, c.snapshots)
			// The member accepts writes again.
			put(t, pb.NewKVClient(b.dial(stopped)), "after", "wards")
			b.awaitEqual()
		})
	}
}

// awaitSnapshots checks how many snapshots a member has installed. It waits, because the counter is updated after the state.
func (b *testCluster) awaitSnapshots(at string, want uint64) {
	b.t.Helper()
	b.wait("the count of snapshots", func() error {
		if got := b.status(at).Snapshots; got < want {
			return fmt.Errorf("%s has installed %d, expected %d", at, got, want)
		} else if got > want {
			b.t.Fatalf("%s has installed %d snapshots, expected %d", at, got, want)
		}
		return nil
	})
}

// TestStopTransfersLeadership: a leader that stops transfers its leadership first, and the cluster accepts writes afterwards.
func TestStopTransfersLeadership(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	old := b.leader()
	term := b.status(old).Term
	b.stop(old)
	next := b.leader()
	if got := b.status(next).Term; got != term+1 {
		t.Errorf("term %d follows %d: there was more than one election, so leadership was not transferred", got, term)
	}
	put(t, pb.NewKVClient(b.dial(next)), "k", "v")
}

// TestIsolatedLeaderStepsDown: a leader that cannot reach the other members acknowledges no write, serves no linearizable read,
// steps down, and reports the reason.
func TestIsolatedLeaderStepsDown(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	leader := b.leader()
	kv := pb.NewKVClient(b.dial(leader))
	put(t, kv, "k", "before")
	for name := range maps.Clone(b.members) {
		if name != leader {
			b.stop(name)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("after")}); err == nil {
		t.Fatal("a write was acknowledged without a quorum")
	}
	b.wait("the step-down", func() error {
		if s := b.status(leader); s.Role == admin.RoleLeader || s.StepDowns == 0 || s.LastStepDown == "" {
			return fmt.Errorf("role %s, %d step-downs, last %q", s.Role, s.StepDowns, s.LastStepDown)
		}
		return nil
	})
	if _, err := pb.NewKVClient(b.dial(leader)).Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err == nil {
		t.Error("a linearizable read was answered without a quorum")
	}
}

// TestInvalidStart: a start with invalid settings fails with an error that names the setting and the remedy. The disk
// is unchanged.
func TestInvalidStart(t *testing.T) {
	b := newTestCluster(t)
	usedPort, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer usedPort.Close()
	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "thesis.txt"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	other := b.config("other")
	other.Bootstrap = true
	b.start(other)
	b.stop("other")
	for _, c := range []struct {
		name   string
		change func(*Config)
		want   []string
	}{
		{"no name", func(c *Config) { c.Name = "" }, []string{"--name"}},
		{"no directory", func(c *Config) { c.DataDir = "" }, []string{"--data-dir"}},
		{"form under an operator", func(c *Config) { c.Bootstrap, c.Managed = true, true }, []string{"--form", "--managed", "contradict"}},
		{"heartbeat too long", func(c *Config) { c.HeartbeatInterval = c.ElectionTimeout }, []string{"--election-timeout", "three heartbeat"}},
		{"address without port", func(c *Config) { c.ListenPeer = "127.0.0.1" }, []string{"--listen-peer", "host:port"}},
		{"unspecified peer address", func(c *Config) { c.AdvertisePeer = "0.0.0.0:2380" }, []string{"--advertise-peer"}},
		{"client URL", func(c *Config) { c.AdvertiseClient = []string{"ftp://x"} }, []string{"--advertise-client", "http://host:port"}},
		{"client URL without port", func(c *Config) { c.AdvertiseClient = []string{"http://10.0.0.1"} }, []string{"--advertise-client", "http://host:port"}},
		{"unspecified client URL", func(c *Config) { c.AdvertiseClient = []string{"http://0.0.0.0:2379"} }, []string{"--advertise-client", "http://HOST:2379"}},
		{"listening on all addresses without a client URL", func(c *Config) { c.ListenClient = ":0" }, []string{"--listen-client", "--advertise-client=http://HOST:PORT"}},
		{"loopback client URL", func(c *Config) {
			c.AdvertisePeer, c.AdvertiseClient = "10.0.0.1:2380", []string{"http://localhost:2379"}
		}, []string{"--advertise-client", "only this machine", "10.0.0.1"}},
		{"client URL with an unknown host", func(c *Config) { c.AdvertiseClient = []string{"http://nowhere.invalid:2379"} }, []string{"--advertise-client", "nowhere.invalid", "resolve"}},
		{"port in use", func(c *Config) { c.ListenClient = usedPort.Addr().String() }, []string{"--listen-client", usedPort.Addr().String(), "another address"}},
		{"unresolvable peer", func(c *Config) { c.Peers = []string{"nowhere.invalid:2380"} }, []string{"nowhere.invalid:2380", "--peers"}},
		{"directory with other files", func(c *Config) { c.DataDir = foreign }, []string{foreign, "thesis.txt"}},
		{"another member's directory", func(c *Config) { c.DataDir = b.configs["other"].DataDir }, []string{`"other"`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := b.config("x")
			cfg.LookupHost = func(_ context.Context, host string) ([]string, error) {
				return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
			}
			c.change(&cfg)
			before := tree(t, cfg.DataDir)
			m, err := Start(cfg)
			if err == nil {
				t.Error("started", m.Stop(context.Background()))
			}
			for _, word := range c.want {
				if !strings.Contains(fmt.Sprint(err), word) {
					t.Errorf("the error does not say %q: %v", word, err)
				}
			}
			if after := tree(t, cfg.DataDir); after != before {
				t.Errorf("the disk has changed from\n%s\nto\n%s", before, after)
			}
		})
	}
}

// tree lists the files of a directory with the hashes of their contents.
func tree(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		fmt.Fprintf(&all, "%s %d %x\n", path, len(content), sha256.Sum256(content))
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return all.String()
}

// TestDamagedLog: if the log is damaged, a member without an operator does not start and changes neither log nor
// identity. Under an operator it serves only its admin and metrics ports, and reports there what is damaged.
func TestDamagedLog(t *testing.T) {
	b := newTestCluster(t)
	cfg := b.config("a")
	cfg.Bootstrap = true
	b.start(cfg)
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	b.stop("a")
	cfg = b.configs["a"]
	damageLog(t, cfg.DataDir)
	if err := os.RemoveAll(filepath.Join(cfg.DataDir, "store")); err != nil { // the log may lack entries that the store holds
		t.Fatal(err)
	}
	// The store opens before the log, so the start may create a new store.
	kept := func() string {
		return tree(t, filepath.Join(cfg.DataDir, "log")) + tree(t, filepath.Join(cfg.DataDir, "identity"))
	}
	before := kept()
	if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), "log") {
		t.Fatalf("a damaged log was accepted: %v", err)
	}
	if after := kept(); after != before {
		t.Errorf("the disk has changed from\n%s\nto\n%s", before, after)
	}
	cfg.Managed = true
	b.start(cfg)
	if s := b.status("a"); s.State != admin.StateCorrupt || !strings.Contains(s.Problem, "log") {
		t.Errorf("state %s, problem %q", s.State, s.Problem)
	}
	if code, text := b.readyz("a"); code != http.StatusServiceUnavailable || !strings.Contains(text, "log") {
		t.Errorf("/readyz: %d %s", code, text)
	}
}

// damageLog overwrites the first half of what the log's first segment holds with zeros, except the first 40 bytes.
func damageLog(t *testing.T, dir string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no segments: %v", err)
	}
	content, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	clear(content[40 : len(bytes.TrimRight(content, "\x00"))/2]) // too much to be repaired from the rest
	if err := os.WriteFile(names[0], content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestStoreFailureStopsMember: if the store's disk fails, the member stops and reports the reason. The stop does not hang.
func TestStoreFailureStopsMember(t *testing.T) {
	b := newTestCluster(t)
	cfg := b.config("a")
	cfg.Bootstrap = true
	m := b.start(cfg)
	if err := os.RemoveAll(filepath.Join(cfg.DataDir, "store")); err != nil {
		t.Fatal(err)
	}
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	go func() { _ = m.disk.Store.Flush() }() // it may never return: Pebble retries forever
	select {
	case err := <-m.Failed():
		if !strings.Contains(err.Error(), "store") {
			t.Errorf("the reason does not name the store: %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the member does not stop although it cannot write to its store")
	}
}

// TestFormRefusesASecondCluster: a member that was started with --form and has lost its disk does not bootstrap a
// second cluster.
func TestFormRefusesASecondCluster(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	hints := []string{b.configs["b"].ListenPeer, b.configs["c"].ListenPeer}
	b.stop("a")
	cfg := b.configs["a"]
	cfg.DataDir, cfg.Bootstrap, cfg.Peers = filepath.Join(b.dir, "new"), true, hints
	m, err := Start(cfg)
	if err == nil {
		t.Fatal("a second cluster was bootstrapped", m.Stop(context.Background()))
	}
	if !strings.Contains(err.Error(), "belongs to cluster") || !strings.Contains(err.Error(), "--form") {
		t.Errorf("the error does not say what to do: %v", err)
	}
}

// TestDamagedIdentity: a member that cannot read its identity still reports its name. The operator ignores a report without it,
// and would never replace the member.
func TestDamagedIdentity(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	b.stop("a")
	if err := os.WriteFile(filepath.Join(b.configs["a"].DataDir, "identity"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.checkReportedCorrupt("a", "identity")
}
