package storage_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// corruptStore makes the store of a stopped member differ from the others: it applies a command that is in no log, at
// the index of the next entry.
func corruptStore(t *testing.T, cluster *nodetest.Cluster, name string) {
	t.Helper()
	dir := filepath.Join(cluster.Dir(), name, "store")
	s, err := kv.Open(dir, kv.Options{})
	nodetest.NoError(t, err)
	at := s.Applied()

	c := command.Command{
		ID:    command.ID{Origin: 1, Boot: 1, Seq: 1},
		Floor: 1,
		Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{
			Key:   []byte("key7"),
			Value: []byte("wrong"),
		}}}},
	}

	_, err = s.Apply([]kv.Entry{{Index: at.Index + 1, Term: at.Term, Command: c.AppendTo(nil)}}, 0, nil)
	nodetest.NoError(t, err)
	nodetest.NoError(t, s.Flush())
	nodetest.NoError(t, s.Close())
}

// TestDivergedStoreIsRebuilt: the store of one of three members differs from the others. Without any further write
// the state hashes show it. The leader reports the member, which stops serving clients. The others continue. After a
// restart the member has their state.
func TestDivergedStoreIsRebuilt(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	victim := cluster.Follower()
	client := cluster.KV(leader)
	nodetest.PutMany(t, client, 100)
	cluster.AwaitEqual()

	cluster.Stop(victim)
	nodetest.PutMany(t, client, 3) // the entries that the corrupted store replaces
	corruptStore(t, cluster, victim)
	cluster.Restart(victim)

	nodetest.Eventually(t, "detection of the different state", func() error {
		s := cluster.Status(victim)
		l := cluster.Status(cluster.Leader())
		if s.Diverged == nil || s.Ready || s.Diverged.Sum == s.Diverged.Majority {
			return fmt.Errorf("%s: diverged %+v, ready %v", victim, s.Diverged, s.Ready)
		}
		for _, p := range l.Progress {
			if p.ID == s.MemberID && p.Diverged != nil && l.Attested >= s.Diverged.Index {
				return nil
			}
		}
		return fmt.Errorf("%s does not report %s: %+v", l.Name, victim, l.Progress)
	})

	at := cluster.KV(victim)
	ctx := nodetest.Context(t)
	_, read := at.Range(ctx, &pb.RangeRequest{Key: []byte("key1"), Serializable: true})
	_, write := at.Put(ctx, &pb.PutRequest{Key: []byte("key1")})
	if status.Code(read) != codes.Unavailable || status.Code(write) != codes.Unavailable {
		t.Errorf("a read at %s: %v; a write: %v", victim, read, write)
	}

	nodetest.Eventually(t, "confirmation by a quorum", func() error {
		_, err := os.Stat(filepath.Join(cluster.Config(victim).DataDir, "store-damaged"))
		return err
	})
	nodetest.Put(t, client, "after", "all")

	for _, name := range []string{"a", "b", "c"} {
		if name != victim {
			if s := cluster.Status(name); s.Diverged != nil || !s.Ready {
				t.Errorf("%s: diverged %+v, ready %v", name, s.Diverged, s.Ready)
			}
		}
	}

	cluster.Restart(victim)
	nodetest.Eventually(t, "the rebuilt store", func() error {
		if s := cluster.Status(victim); s.Diverged != nil || !s.Ready {
			return fmt.Errorf("%s: diverged %+v, ready %v", victim, s.Diverged, s.Ready)
		}
		return nil
	})

	cluster.AwaitEqual()
}
