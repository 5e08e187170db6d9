package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
)

// TestWriteSurvivesItsLeader is the example in the documentation of package nodetest.
func TestWriteSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	nodetest.Put(t, cluster.KV(leader), "k", "v")

	cluster.Crash(leader)
	cluster.Restart(leader)
	cluster.AwaitKeyCount(leader, 1)
}

// A follower applies an entry as soon as the leader has committed it. Clients that write, read or watch through the
// follower do not wait for the next heartbeat.
func TestFollowersNeedNoHeartbeat(t *testing.T) { inVirtualTime(t, testFollowersNeedNoHeartbeat) }

func testFollowersNeedNoHeartbeat(t *testing.T) {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.HeartbeatInterval = 500 * time.Millisecond
		cfg.ElectionTimeout = 1500 * time.Millisecond
	}, "a", "b", "c")
	follower := cluster.Follower()
	atLeader := cluster.KV(cluster.Leader())
	atFollower := cluster.KV(follower)
	ticks := func() uint64 { return cluster.Member(follower).Runner.Status().Ticks }

	// withoutHeartbeat repeats a step, each time with a new key. If the step waited for a heartbeat, that would take
	// as many heartbeats as there are steps.
	keys := 0
	withoutHeartbeat := func(what string, step func(key string)) {
		t.Helper()
		const steps = 40
		began := ticks()
		for range steps {
			keys++
			step(fmt.Sprint("k", keys))
		}
		if n := ticks() - began; n >= steps/2 {
			t.Errorf("%s: %d repetitions took %d heartbeats, want fewer than %d", what, steps, n, steps/2)
		}
	}

	withoutHeartbeat("a get through a follower after a put at the leader", func(key string) {
		nodetest.Put(t, atLeader, key, key)
		if got := nodetest.Get(t, atFollower, key); got != key {
			t.Fatalf("Get(%s) = %q, want %q", key, got, key)
		}
	})
	withoutHeartbeat("a put through a follower", func(key string) {
		nodetest.Put(t, atFollower, key, key)
	})
	withoutHeartbeat("a serializable read at a follower after a put at the leader", func(key string) {
		nodetest.Put(t, atLeader, key, "v")
		awaitApplied(t, atFollower, key)
	})

	// As in etcd, a new watcher starts after the last revision that its member has applied.
	nodetest.Put(t, atLeader, "k", "before")
	awaitApplied(t, atFollower, "k")
	w := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial(follower))
	if r := w.Create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}); !r.Created {
		t.Fatalf("watch response = %v, want Created", r)
	}

	withoutHeartbeat("a watcher at a follower receives a put at the leader", func(key string) {
		nodetest.Put(t, atLeader, key, "v")
		if r := w.Next(); len(r.Events) != 1 || string(r.Events[0].Kv.Key) != key {
			t.Fatalf("watch response = %v, want one event for %s", r, key)
		}
	})
}

// awaitApplied waits until a serializable read finds the key.
func awaitApplied(t *testing.T, client pb.KVClient, key string) {
	t.Helper()
	nodetest.Eventually(t, "a serializable read of "+key, func() error {
		r, err := client.Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte(key), Serializable: true})
		if err != nil || len(r.Kvs) == 0 {
			return fmt.Errorf("Range = %v, %v; want the key", r, err)
		}
		return nil
	})
}

// withoutElectionTimeout makes the election timeout, and thereby the retry timeout, longer than a test request may
// take.
func withoutElectionTimeout(cfg *node.Config) {
	cfg.ElectionTimeout = time.Minute
	cfg.DrainTimeout = 100 * time.Millisecond // otherwise the last leader would wait long at cleanup
}

// The leader is killed while clients write and read through both followers. No request fails, and the failover does not
// wait for an election timeout.
func TestFailoverNeedsNoTimeout(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, withoutElectionTimeout, "a", "b", "c")
	leader := cluster.Leader()
	cluster.AwaitConnected(leader)
	cluster.CheckWrites("before")
	term := uint64(cluster.Member(leader).Runner.Status().Term)

	ctx := nodetest.Context(t)
	var clients errgroup.Group
	for name := range cluster.Members() {
		if name == leader {
			continue
		}

		kv := cluster.KV(name)
		nodetest.Get(t, kv, "before/"+name) // connects

		// Each client runs until a response comes from the next term.
		clients.Go(func() error {
			for {
				put, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(name)})
				if err != nil || put.Header.RaftTerm > term {
					return err
				}
			}
		})
		clients.Go(func() error {
			for {
				get, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(name)})
				if err != nil || get.Header.RaftTerm > term {
					return err
				}
			}
		})
	}

	nodetest.PutMany(t, cluster.KV(leader), 20) // the clients run meanwhile
	cluster.Crash(leader)
	nodetest.NoError(t, clients.Wait())
	cluster.CheckWrites("after")
}

// Both followers lose their connections to a leader that is still running. That must not cause an election.
func TestLostConnectionsCauseNoElection(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, withoutElectionTimeout, "a", "b", "c")
	leader := cluster.Member(cluster.Leader())
	cluster.AwaitConnected(leader.Config.Name)
	cluster.CheckWrites("before")
	term := leader.Runner.Status().Term

	for _, m := range cluster.Members() {
		m.Transport.Disconnect(leader.Identity.Member)
	}

	cluster.CheckWrites("after")
	if now := leader.Runner.Status(); now.Term != term || !now.Leads() {
		t.Errorf("the former leader is %v in term %d, want it to still lead in term %d", now.Role, now.Term, term)
	}
}

// A leader that cannot reach the other members acknowledges no write, serves no linearizable read, steps down, and
// reports the reason.
func TestIsolatedLeaderStepsDown(t *testing.T) { inVirtualTime(t, testIsolatedLeaderStepsDown) }

func testIsolatedLeaderStepsDown(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	kv := cluster.KV(leader)
	nodetest.Put(t, kv, "k", "before")

	for name := range cluster.Members() {
		if name != leader {
			cluster.Stop(name)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()

	if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("after")}); err == nil {
		t.Fatal("a write was acknowledged without a quorum")
	}

	nodetest.Eventually(t, "the step-down", func() error {
		if s := cluster.Status(leader); s.Role == admin.RoleLeader || s.StepDowns == 0 || s.LastStepDown == "" {
			return fmt.Errorf("Role = %s, StepDowns = %d, LastStepDown = %q; want a step-down with a reason",
				s.Role, s.StepDowns, s.LastStepDown)
		}
		return nil
	})

	// The write may have used up ctx, and a read with an expired context would never reach the member.
	readCtx, cancelRead := context.WithTimeout(t.Context(), time.Second)
	defer cancelRead()

	if _, err := kv.Range(readCtx, &pb.RangeRequest{Key: []byte("k")}); err == nil {
		t.Error("a linearizable read was answered without a quorum")
	}
}

// All members restart at new addresses, so the addresses in the membership are outdated. The members can find each
// other only through the DNS name in Config.Discover, as with a headless Service.
func TestMembersWithStaleAddressesUseDiscovery(t *testing.T) {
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

// The leader's connection to a follower is replaced while a read index response is in flight on it. The read must not
// wait for its retry, which comes only after two election timeouts.
func TestReadSurvivesLostAnswer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const delay = 10 * time.Millisecond
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		leader := cluster.Member(cluster.Leader())
		follower := cluster.Member(cluster.Follower())

		// The response is on its way for 10 ms. Close the connection halfway through.
		cluster.Network.SetLink(leader.Config.Name, follower.Config.Name, memnet.Link{Delay: delay})
		time.AfterFunc(delay/2, func() { follower.Transport.Disconnect(leader.Identity.Member) })

		began := time.Now()
		nodetest.Get(t, cluster.KV(follower.Config.Name), "k")
		if took := time.Since(began); took <= delay || took > follower.Config.ElectionTimeout {
			t.Errorf("the read took %v, want more than %v and at most an election timeout", took, delay)
		}
	})
}
