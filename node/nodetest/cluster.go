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

// Cluster is a set of members, which its methods address by name. It is not safe for concurrent use.
type Cluster struct {
	// OperatorTLS is what Status connects with, and ClientTLS what Dial connects with. nil stands for plain text.
	OperatorTLS *tls.Config
	ClientTLS   *tls.Config
	// Network connects the members in virtual time, each as the host of its name. In real time it is nil.
	Network *memnet.Network

	t       testing.TB
	dir     string
	members map[string]*Member     // those that run
	configs map[string]node.Config // for the next start
	conns   []*grpc.ClientConn
}

// Member is one run of a member: a restart returns a new one. Prefer its ports to its components.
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

// Bootstrap starts the named members, and waits until all are voters and ready. The first one bootstraps the cluster,
// and the others join it. change, if not nil, adapts the settings of each.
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

	c.Leader() // it campaigns at its first tick, which may be many seconds away
	first := pb.NewClusterClient(c.Dial(names[0]))
	for _, name := range names[1:] {
		c.Join(first, name)
	}
	c.AwaitReady(names...)
}

// Join adds a running member that has no cluster yet through the client API, and promotes it.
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

// segmentBytes is the size of the log's segments, as on a volume of 256 MiB. A member reads its whole last segment at
// every start, and tests copy and hash data directories: with 64 MiB, that would be most of their work.
const segmentBytes = 4 << 20

// NewConfig returns the settings of a new member, with new ports, short timeouts and small segments.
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

// Config returns the settings for the next start of a member: the settings of its last start, without config.Alone.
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

// TryStart is Start for a start that may fail. It returns the errors of node.Start.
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

// startWhenPortsAreFree is node.Start, but waits for a port that is still in use. When a parallel test starts a child
// process, the child holds a copy of every socket between fork and exec. So a port can stay bound for a moment after
// its member has stopped.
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

// Restart stops a member if it runs, and starts it with its Config.
func (c *Cluster) Restart(name string) *Member {
	c.t.Helper()
	c.Stop(name)
	awaitStoreClosed(c.t, c.Config(name).DataDir)
	return c.Start(c.Config(name))
}

// RestartWith restarts a member, and waits until it is ready. change runs while the member is stopped, and may change
// its settings.
func (c *Cluster) RestartWith(name string, change func(*node.Config)) {
	c.t.Helper()
	c.Stop(name)
	cfg := c.Config(name)
	awaitStoreClosed(c.t, cfg.DataDir)
	change(&cfg)
	c.Start(cfg)
	c.AwaitReady(name)
}

// Stop gracefully stops the named members that run, one after the other.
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

// Member returns a member that runs.
func (c *Cluster) Member(name string) *Member {
	c.t.Helper()
	m := c.members[name]
	if m == nil {
		c.t.Fatalf("member %s does not run", name)
	}
	return m
}

// Members returns the members that run now, by name.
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

// Follower waits for a leader and returns the name of any other member that runs.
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

// Status returns what a member reports on its admin port, with the hash of its state.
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

// statusWithOwnHash is for an admin port in plain text, which refuses the hash once clients need credentials.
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

// DialTLS is Dial with other TLS settings than ClientTLS.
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

// Release returns a change of the configuration that makes a member claim the cluster versions up to the given one.
func Release(v version.Version) func(*node.Config) {
	return func(cfg *node.Config) { cfg.ClusterVersions = version.Range{Lowest: version.First, Highest: v} }
}
