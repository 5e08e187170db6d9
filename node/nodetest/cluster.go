package nodetest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/go-logr/logr/testr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest/memnet"
	"raftsman.dev/node/version"
)

// Cluster is a set of in-process members, which its methods identify by name. It is not safe for concurrent use.
type Cluster struct {
	// OperatorTLS is the TLS configuration that Status uses, and ClientTLS is the one that Dial uses. nil means no TLS.
	OperatorTLS *tls.Config
	ClientTLS   *tls.Config
	// Network connects the members when the test runs in virtual time (see InVirtualTime). Each member's host has the
	// member's name. In real time, Network is nil.
	Network *memnet.Network

	t       testing.TB
	dir     string
	members map[string]*Member     // the running members
	configs map[string]node.Config // each member's configuration for its next start
	conns   []*grpc.ClientConn
}

// Member is one run of a member, so a restart returns a new Member. Tests should prefer the member's network APIs to
// its internal Components.
type Member struct {
	*node.Member
	node.Components
}

// NewCluster returns a cluster without members.
func NewCluster(t testing.TB) *Cluster {
	// TempDir comes first: cleanups run in reverse order, and the members must stop before the directory is deleted.
	c := &Cluster{
		t:       t,
		dir:     t.TempDir(),
		members: map[string]*Member{},
		configs: map[string]node.Config{},
	}
	if inBubble() {
		c.Network = memnet.New()
	}

	t.Cleanup(func() {
		for _, conn := range c.conns {
			conn.Close()
		}
		for name := range c.members {
			c.Stop(name)
		}
	})
	return c
}

// StartCluster is NewCluster followed by Bootstrap.
func StartCluster(t testing.TB, change func(*node.Config), names ...string) *Cluster {
	t.Helper()
	c := NewCluster(t)
	c.Bootstrap(change, names...)
	return c
}

// Bootstrap starts the named members, and waits until all of them are ready voters. The first member bootstraps the
// cluster, and the others join it. If change is not nil, it modifies each member's configuration.
func (c *Cluster) Bootstrap(change func(*node.Config), names ...string) {
	c.t.Helper()
	for i, name := range names {
		cfg := c.NewConfig(name)
		if i == 0 {
			cfg.InitialCluster = config.Alone(name)
		}
		if change != nil {
			change(&cfg)
		}
		c.Start(cfg)
	}

	c.Leader() // the member campaigns at its first tick, which may be many seconds away
	first := pb.NewClusterClient(c.Dial(names[0]))
	for _, name := range names[1:] {
		c.Join(first, name)
	}
	c.AwaitReady(names...)
}

// Join adds a running member that has no cluster yet as a learner, and then promotes it. through is a client of an
// existing member, and is used for both requests.
func (c *Cluster) Join(through pb.ClusterClient, name string) {
	c.t.Helper()
	ctx := Context(c.t)

	url := "http://" + c.Member(name).Config.AdvertisePeer
	added, err := through.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
	if err != nil {
		c.t.Fatalf("add %s: %v", name, err)
	}

	Eventually(c.t, "promotion of "+name, func() error {
		_, err := through.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: added.Member.ID})
		return err
	})
}

// Dir returns the temporary directory that holds the data directories.
func (c *Cluster) Dir() string { return c.dir }

// segmentBytes is the size of the log's segment files, as on a 256 MiB volume. A member reads its whole last segment at
// every start, and tests copy and hash data directories, so 64 MiB segments would dominate their running time.
const segmentBytes = 4 << 20

// NewConfig returns the configuration for a new member, with unused ports, short timeouts and small log segments.
func (c *Cluster) NewConfig(name string) node.Config {
	cfg := node.Config{
		Name:              name,
		DataDir:           filepath.Join(c.dir, name),
		ListenClient:      c.NewAddress(),
		ListenPeer:        c.NewAddress(),
		ListenMetrics:     c.NewAddress(),
		ListenAdmin:       c.NewAddress(),
		ElectionTimeout:   400 * time.Millisecond,
		HeartbeatInterval: 40 * time.Millisecond,
		SegmentBytes:      segmentBytes,
		Program:           "/raftsman",
		Log:               testr.NewWithInterface(c.t, testr.Options{}),
	}
	if c.Network != nil {
		cfg.Bind = c.Network.Host(name).Listen
		cfg.Dial = c.Network.Host(name).Dial
	}
	return cfg
}

// Config returns the configuration for the member's next start. This is the configuration of its last start, except
// that it no longer bootstraps a new cluster (config.Alone).
func (c *Cluster) Config(name string) node.Config {
	c.t.Helper()
	cfg, ok := c.configs[name]
	if !ok {
		c.t.Fatalf("member %s has never run", name)
	}
	return cfg
}

// Start starts a member. It does not wait until the member is ready.
func (c *Cluster) Start(cfg node.Config) *Member {
	c.t.Helper()
	m, err := c.TryStart(cfg)
	if err != nil {
		c.t.Fatalf("start %s: %v", cfg.Name, err)
	}
	return m
}

// TryStart is like Start, but returns the error from node.Start instead of failing the test.
func (c *Cluster) TryStart(cfg node.Config) (*Member, error) {
	c.t.Helper()
	if c.members[cfg.Name] != nil {
		c.t.Fatalf("member %s runs already", cfg.Name)
	}

	started, err := startWhenPortsAreFree(c.t, cfg)
	if err != nil {
		return nil, err
	}
	m := &Member{Member: started, Components: started.Components()}
	c.members[cfg.Name] = m

	// Save the configuration for the next start, which must reuse the addresses and must not bootstrap again.
	if slices.Equal(cfg.InitialCluster, config.Alone(cfg.Name)) {
		cfg.InitialCluster = nil
	}
	cfg.ListenClient = m.ClientAddress()
	cfg.ListenPeer = m.PeerAddress()
	cfg.ListenMetrics = m.MetricsAddress()
	cfg.ListenAdmin = m.AdminAddress()
	c.configs[cfg.Name] = cfg
	return m, nil
}

// startWhenPortsAreFree calls node.Start, and retries while a port is still in use. A port can stay bound for a moment
// after its member has stopped, because a child process that a parallel test starts holds a copy of every socket
// between fork and exec.
func startWhenPortsAreFree(t testing.TB, cfg node.Config) (m *node.Member, err error) {
	t.Helper()
	Eventually(t, "free ports for "+cfg.Name, func() error {
		m, err = node.Start(cfg)
		if errors.Is(err, syscall.EADDRINUSE) {
			return err
		}
		return nil
	})
	return m, err
}

// Restart stops the member if it is running, and starts it with its Config.
func (c *Cluster) Restart(name string) *Member {
	c.t.Helper()
	c.Stop(name)
	awaitStoreClosed(c.t, c.Config(name).DataDir)
	return c.Start(c.Config(name))
}

// RestartWith restarts the member and waits until it is ready. change is called while the member is stopped, and may
// modify its configuration.
func (c *Cluster) RestartWith(name string, change func(*node.Config)) {
	c.t.Helper()
	c.Stop(name)
	cfg := c.Config(name)
	awaitStoreClosed(c.t, cfg.DataDir)
	change(&cfg)
	c.Start(cfg)
	c.AwaitReady(name)
}

// Stop gracefully stops the named members one after the other. It skips members that are not running.
func (c *Cluster) Stop(names ...string) {
	c.t.Helper()
	for _, name := range names {
		m := c.members[name]
		if m == nil {
			continue
		}

		delete(c.members, name)
		if err := m.Stop(context.Background()); err != nil {
			c.t.Errorf("stop %s: %v", name, err)
		}
	}
}

// StopLeaderLast stops all members without an election in between, so that their logs end at the same entry.
func (c *Cluster) StopLeaderLast() {
	c.t.Helper()
	leader := c.Leader()
	for name := range c.members {
		if name != leader {
			c.Stop(name)
		}
	}
	c.Stop(leader)
}

// Crash stops a member with the effects of SIGKILL: it neither transfers leadership nor flushes its store.
func (c *Cluster) Crash(name string) {
	c.t.Helper()
	m := c.Member(name)
	delete(c.members, name)
	if err := m.Abort(); err != nil {
		c.t.Errorf("crash %s: %v", name, err)
	}
}

// Member returns the named member, which must be running.
func (c *Cluster) Member(name string) *Member {
	c.t.Helper()
	m := c.members[name]
	if m == nil {
		c.t.Fatalf("member %s does not run", name)
	}
	return m
}

// Members returns the running members by name.
func (c *Cluster) Members() map[string]*Member { return maps.Clone(c.members) }

// Leader waits for a leader and returns its name.
func (c *Cluster) Leader() string {
	c.t.Helper()
	var leader string

	Eventually(c.t, "a leader", func() error {
		for name, m := range c.members {
			if m.Runner.Status().Leads() {
				leader = name
				return nil
			}
		}
		return fmt.Errorf("none of %d leads", len(c.members))
	})

	return leader
}

// Follower waits for a leader and returns the name of any other running member.
func (c *Cluster) Follower() string {
	c.t.Helper()
	leader := c.Leader()
	for name := range c.members {
		if name != leader {
			return name
		}
	}

	c.t.Fatalf("only the leader %s runs", leader)
	return ""
}

// Status returns the status from the member's admin port, including the hash of its store.
func (c *Cluster) Status(name string) admin.Status {
	c.t.Helper()
	client := admin.Client{HTTP: c.HTTPClient(c.OperatorTLS)}
	url := BaseURL(c.OperatorTLS, c.Member(name).AdminAddress())

	status, err := client.Status(context.Background(), url, admin.StatusOptions{Hash: true})
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Reason == admin.ReasonInvalid {
		status, err = c.statusWithOwnHash(name, client, url)
	}
	if err != nil {
		c.t.Fatalf("status of %s: %v", name, err)
	}
	return status
}

// statusWithOwnHash computes the hash directly from the store. An admin port without TLS rejects hash requests once
// clients need credentials.
func (c *Cluster) statusWithOwnHash(name string, client admin.Client, url string) (admin.Status, error) {
	status, statusErr := client.Status(context.Background(), url, admin.StatusOptions{})
	hash, index, hashErr := c.Member(name).Disk.Store.Hash(context.Background())

	status.StateHash = fmt.Sprintf("%016x", hash)
	status.HashIndex = index
	return status, errors.Join(statusErr, hashErr)
}

// Dial returns a new connection to the client port of a member.
func (c *Cluster) Dial(name string) *grpc.ClientConn {
	c.t.Helper()
	return c.DialTLS(name, c.ClientTLS)
}

// DialTLS is like Dial, but uses the given TLS configuration instead of ClientTLS.
func (c *Cluster) DialTLS(name string, config *tls.Config) *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient(c.Member(name).ClientAddress(), withTLS(config), c.Dialer())
	NoError(c.t, err)

	c.conns = append(c.conns, conn)
	return conn
}

// KV returns a client of a member's key-value service, on a new connection.
func (c *Cluster) KV(name string) pb.KVClient {
	c.t.Helper()
	return pb.NewKVClient(c.Dial(name))
}

// Release returns a configuration change that makes a member advertise support for cluster versions up to v, as if it
// ran that release.
func Release(v version.Version) func(*node.Config) {
	return func(cfg *node.Config) { cfg.ClusterVersions = version.Range{Lowest: version.First, Highest: v} }
}
