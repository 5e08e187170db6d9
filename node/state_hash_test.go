package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/store/kv"
)

// load puts n values to 50 keys, concurrently. Members compare the hashes of their states every kv.StateHashInterval entries.
func load(t *testing.T, client pb.KVClient, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	errs := make(chan error, n)
	for i := range n {
		go func() {
			_, err := client.Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "key%d", i%50), Value: fmt.Append(nil, i)})
			errs <- err
		}()
	}
	for range n {
		if err := <-errs; err != nil {
			t.Fatalf("put: %v", err)
		}
	}
}

// corruptStore makes the store of a stopped member differ from the others: it applies a command that is in no log, at
// the index of the next entry.
func (b *testCluster) corruptStore(name string) {
	b.t.Helper()
	dir := filepath.Join(b.dir, name, "store")
	s, err := kv.Open(dir, kv.Options{})
	if err != nil {
		b.t.Fatal(err)
	}
	at := s.Applied()
	c := kv.Command{ID: kv.CommandID{Origin: 1, Boot: 1, Seq: 1}, Floor: 1, Txn: kv.Txn{Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("key7"), Value: []byte("wrong")}}}}}
	if _, err := s.Apply([]kv.Entry{{Index: at.Index + 1, Term: at.Term, Command: c.AppendTo(nil)}}, 0, nil); err != nil {
		b.t.Fatal(err)
	}
	if err := s.Flush(); err != nil {
		b.t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		b.t.Fatal(err)
	}
}

// TestDivergedStoreIsRebuilt: the store of one of three members differs from the others. The next comparison of state
// hashes detects it. The leader reports the member, which stops serving clients. The others continue. After a restart
// the member has their state.
func TestDivergedStoreIsRebuilt(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	leader := b.leader()
	victim := map[bool]string{true: "b", false: "c"}[leader != "b"]
	client := pb.NewKVClient(b.dial(leader))
	load(t, client, 100)
	b.awaitEqual()
	b.stop(victim)
	load(t, client, 3) // the entries that the corrupted store replaces
	b.corruptStore(victim)
	b.start(b.configs[victim])
	load(t, client, kv.StateHashInterval+10)
	checkReported := func(victim string) func() error {
		return func() error {
			s, l := b.status(victim), b.status(b.leader())
			if s.Diverged == nil || s.Ready || s.Diverged.Sum == s.Diverged.Majority {
				return fmt.Errorf("%s: diverged %+v, ready %v", victim, s.Diverged, s.Ready)
			}
			for _, p := range l.Progress {
				if p.ID == s.MemberID && p.Diverged != nil && l.Attested >= s.Diverged.Index {
					return nil
				}
			}
			return fmt.Errorf("%s does not report %s: %+v", l.Name, victim, l.Progress)
		}
	}
	b.wait("detection of the different state", checkReported(victim))
	checkRejects := func() {
		t.Helper()
		at := pb.NewKVClient(b.dial(victim))
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		_, read := at.Range(ctx, &pb.RangeRequest{Key: []byte("key1"), Serializable: true})
		_, write := at.Put(ctx, &pb.PutRequest{Key: []byte("key1")})
		if status.Code(read) != codes.Unavailable || status.Code(write) != codes.Unavailable {
			t.Errorf("a read at %s: %v; a write: %v", victim, read, write)
		}
	}
	checkRejects()
	b.wait("confirmation by a quorum", func() error {
		_, err := os.Stat(filepath.Join(b.configs[victim].DataDir, "store-damaged"))
		return err
	})
	put(t, client, "after", "all")
	for _, name := range []string{"a", "b", "c"} {
		if name != victim {
			if s := b.status(name); s.Diverged != nil || !s.Ready {
				t.Errorf("%s: diverged %+v, ready %v", name, s.Diverged, s.Ready)
			}
		}
	}
	b.stop(victim)
	b.start(b.configs[victim])
	b.wait("the rebuilt store", func() error {
		if s := b.status(victim); s.Diverged != nil || !s.Ready {
			return fmt.Errorf("%s: diverged %+v, ready %v", victim, s.Diverged, s.Ready)
		}
		return nil
	})
	b.awaitEqual()
}
