package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-logr/logr/testr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
)

// testTimeout bounds every wait of these tests. Tests that pass do not use it up.
const testTimeout = 30 * time.Second

// testCluster runs members in this process, with real disks and with sockets on the loopback device.
type testCluster struct {
	t       *testing.T
	dir     string
	members map[string]*Member
	configs map[string]Config
	conns   []*grpc.ClientConn
	// The TLS settings of status and of dial; nil for plain text.
	operatorTLS, clientTLS *tls.Config
}

func newTestCluster(t *testing.T) *testCluster {
	// TempDir comes first: cleanups run in reverse order, and the members must stop before the directory is deleted.
	b := &testCluster{t: t, dir: t.TempDir(), members: map[string]*Member{}, configs: map[string]Config{}}
	t.Cleanup(func() {
		for _, c := range b.conns {
			c.Close()
		}
		for name := range b.members {
			b.stop(name)
		}
	})
	return b
}

// config returns the settings of a member. Each call chooses new ports.
func (b *testCluster) config(name string) Config {
	return Config{
		Name: name, DataDir: filepath.Join(b.dir, name),
		ListenClient: freeAddress(b.t), ListenPeer: freeAddress(b.t), ListenMetrics: freeAddress(b.t), ListenAdmin: freeAddress(b.t),
		ElectionTimeout: 400 * time.Millisecond, HeartbeatInterval: 40 * time.Millisecond,
		Program: "/raftsman", Log: testr.New(b.t),
	}
}

func (b *testCluster) start(cfg Config) *Member {
	b.t.Helper()
	m, err := Start(cfg)
	if err != nil {
		b.t.Fatalf("start %s: %v", cfg.Name, err)
	}
	// The next start uses the same ports and bootstraps no cluster.
	cfg.Bootstrap = false
	cfg.ListenClient, cfg.ListenPeer = m.ClientAddress(), m.ports.Peer.Addr().String()
	cfg.ListenMetrics, cfg.ListenAdmin = m.ports.Metrics.Addr().String(), m.AdminAddress()
	b.members[cfg.Name], b.configs[cfg.Name] = m, cfg
	return m
}

func (b *testCluster) stop(name string) {
	b.t.Helper()
	m := b.members[name]
	if m == nil {
		return
	}
	delete(b.members, name)
	if err := m.Stop(context.Background()); err != nil {
		b.t.Errorf("stop %s: %v", name, err)
	}
}

// wait polls until holds returns nil. Its error says why the condition does not hold yet. what describes the condition.
func (b *testCluster) wait(what string, holds func() error) {
	b.t.Helper()
	deadline := time.After(testTimeout)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := holds()
		if err == nil {
			return
		}
		select {
		case <-deadline:
			b.t.Fatalf("%s: not within %v: %v", what, testTimeout, err)
		case <-tick.C:
		}
	}
}

func (b *testCluster) status(name string) admin.Status {
	b.t.Helper()
	s, err := admin.Client{HTTP: httpClient(b.operatorTLS)}.Status(context.Background(), baseURL(b.operatorTLS, b.members[name].AdminAddress()), admin.StatusOptions{Hash: true})
	if err != nil {
		b.t.Fatalf("status of %s: %v", name, err)
	}
	return s
}

func (b *testCluster) dial(name string) *grpc.ClientConn {
	b.t.Helper()
	c, err := grpc.NewClient(b.members[name].ClientAddress(), grpc.WithTransportCredentials(grpcCredentials(b.clientTLS)))
	if err != nil {
		b.t.Fatal(err)
	}
	b.conns = append(b.conns, c)
	return c
}

// leader waits for a leader and returns its name.
func (b *testCluster) leader() (found string) {
	b.t.Helper()
	b.wait("a leader", func() error {
		for name, m := range b.members {
			if m.runner.Status().Leads() {
				found = name
				return nil
			}
		}
		return fmt.Errorf("none of %d leads", len(b.members))
	})
	return found
}

// bootstrap starts a cluster of the named members: the first one bootstraps it. The others are added as learners through the
// client API and promoted one by one.
func (b *testCluster) bootstrap(change func(*Config), names ...string) {
	b.t.Helper()
	for i, name := range names {
		cfg := b.config(name)
		cfg.Bootstrap = i == 0
		if change != nil {
			change(&cfg)
		}
		b.start(cfg)
	}
	cluster := pb.NewClusterClient(b.dial(names[0]))
	for _, name := range names[1:] {
		b.join(cluster, name)
	}
	b.wait("every member ready", func() error {
		for _, name := range names {
			if reason := b.members[name].readiness.UnreadyReason(); reason != "" {
				return fmt.Errorf("%s: %s", name, reason)
			}
		}
		return nil
	})
}

// join adds a running member that has no cluster yet, and promotes it.
func (b *testCluster) join(cluster pb.ClusterClient, name string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	url := "http://" + b.members[name].cfg.AdvertisePeer
	added, err := cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
	if err != nil {
		b.t.Fatalf("add %s: %v", name, err)
	}
	b.wait("promotion of "+name, func() error {
		_, err := cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: added.Member.ID})
		return err
	})
}

// awaitEqual waits until the stores of all members have the same state at the same index.
func (b *testCluster) awaitEqual() {
	b.t.Helper()
	b.wait("equal states", func() error {
		var first *admin.Status
		for name := range b.members {
			s := b.status(name)
			if first == nil {
				first = &s
			} else if s.StateHash != first.StateHash || s.HashIndex != first.HashIndex {
				return fmt.Errorf("%s has %s at %d, %s has %s at %d", first.Name, first.StateHash, first.HashIndex, s.Name, s.StateHash, s.HashIndex)
			}
		}
		return nil
	})
}
