package runner_test

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// withoutElectionTimeout makes the election timeout, and that for a retry, longer than a request of a test may take.
func withoutElectionTimeout(cfg *node.Config) {
	cfg.ElectionTimeout = time.Minute
	cfg.DrainTimeout = 100 * time.Millisecond // at the end a leader without a quorum would wait for all of it
}

// TestFailoverNeedsNoTimeout: the leader is killed while clients of both followers write and read. No request fails.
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

// TestLostConnectionsCauseNoElection: both followers lose their connections from a leader that runs.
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
		t.Errorf("the leader of term %d is %v in term %d", term, now.Role, now.Term)
	}
}
