package integration

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
)

// A snapshot normally contains every acknowledged write, which needs a quorum. For `etcdctl snapshot save`, a member
// that cannot confirm this sends its own state anyway, as etcd does, and logs a warning. Raftsman's backups and
// migrations ask for the guarantee, and fail without it.

// countSnapshotWarnings returns a configuration change that counts a member's warnings about possibly outdated
// snapshots.
func countSnapshotWarnings(count *atomic.Int32) func(*node.Config) {
	return func(cfg *node.Config) {
		cfg.Log = funcr.New(func(_, line string) {
			if strings.Contains(line, "sending a snapshot of this member's own state") {
				count.Add(1)
			}
		}, funcr.Options{})
	}
}

// requestSnapshot requests a snapshot as etcdctl does, and returns the error of its first message.
func requestSnapshot(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

// requestBackup requests a snapshot as backups and migrations do.
func requestBackup(t *testing.T, c *nodetest.Cluster, name string) error {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{c.Member(name).ClientAddress()},
		DialOptions: []grpc.DialOption{c.Dialer()},
	})
	nodetest.NoError(t, err)
	defer client.Close()

	_, err = etcdclient.OpenSnapshot(nodetest.Context(t), client)
	return err
}

func TestSnapshotSaveFromLearner(t *testing.T) {
	nodetest.InVirtualTime(t, func(t *testing.T) {
		var warnings atomic.Int32
		c := nodetest.StartCluster(t, nil, "a")
		cfg := c.NewConfig("b")
		countSnapshotWarnings(&warnings)(&cfg)

		add := &pb.MemberAddRequest{PeerURLs: []string{"http://" + c.Start(cfg).Config.AdvertisePeer}, IsLearner: true}
		nodetest.Expect(t, nil)(pb.NewClusterClient(c.Dial("a")).MemberAdd(nodetest.Context(t), add))
		nodetest.Eventually(t, "a read at the learner", func() error { return c.TryRead("b", nil) })
		nodetest.Put(t, c.KV("a"), "k", "v")

		file := saveSnapshot(t, pb.NewMaintenanceClient(c.Dial("b")))
		if file.Contents.Revision != 2 || warnings.Load() != 1 {
			t.Errorf("revision %d with %d warnings, want 2 with 1", file.Contents.Revision, warnings.Load())
		}
	})
}

func TestSnapshotSaveWithoutQuorum(t *testing.T) {
	for name, loseQuorum := range map[string]func(*testing.T, *nodetest.Cluster){
		"the others have just crashed": func(_ *testing.T, c *nodetest.Cluster) {
			c.Crash("b")
			c.Crash("c")
		},
		"the member has been cut off for long": cutOffForLong,
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.InVirtualTime(t, func(t *testing.T) {
				var warnings atomic.Int32
				c := nodetest.StartCluster(t, countSnapshotWarnings(&warnings), "a", "b", "c")

				// With a quorum, both kinds of request succeed without a warning.
				nodetest.Put(t, c.KV("a"), "k", "v")
				saveSnapshot(t, pb.NewMaintenanceClient(c.Dial("a")))
				nodetest.NoError(t, requestBackup(t, c, "a"))

				// Without a quorum, only the request of etcdctl succeeds. Revision 2 includes the put.
				loseQuorum(t, c)
				file := saveSnapshot(t, pb.NewMaintenanceClient(c.Dial("a")))
				if file.Contents.Revision != 2 || warnings.Load() != 1 {
					t.Errorf("revision %d with %d warnings, want 2 with 1", file.Contents.Revision, warnings.Load())
				}
				if requestBackup(t, c, "a") == nil {
					t.Error("a backup without a quorum succeeded, want an error")
				}
			})
		})
	}
}

// cutOffForLong partitions member a, and waits until it has redirected its clients and accepts connections again.
func cutOffForLong(t *testing.T, c *nodetest.Cluster) {
	setLinksOf(c, "a", memnet.Link{Cut: true})
	nodetest.Eventually(t, "a member that is cut off", func() error {
		if !c.Member("a").Readiness.Verdict().SendsClientsAway() {
			return errors.New("the member has not redirected its clients yet")
		}
		return c.TryRead("a", nil)
	})
}

func TestSnapshotSaveWithoutQuorumNeedsRoot(t *testing.T) {
	nodetest.InVirtualTime(t, func(t *testing.T) {
		c := nodetest.StartAuthCluster(t, nil, "a", "b")
		c.Crash("b")

		nodetest.NoError(t, requestSnapshot(c.Root, c.Dial("a")))
		for caller, ctx := range map[string]context.Context{"a user": c.User, "an anonymous caller": t.Context()} {
			if requestSnapshot(ctx, c.Dial("a")) == nil {
				t.Errorf("%s received a snapshot, want an error", caller)
			}
		}

		// After a crash, the store may lack the entry that has enabled authentication.
		c.Crash("a")
		c.Restart("a")
		if requestSnapshot(nodetest.Context(t), c.Dial("a")) == nil {
			t.Error("an anonymous caller received a snapshot after a restart, want an error")
		}
	})
}
