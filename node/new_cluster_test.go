package node

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// appendUncommitted appends a put of each key to the log of a stopped member. It returns the position of the first one.
func (b *testCluster) appendUncommitted(dataDir string, keys ...string) raft.Position {
	b.t.Helper()
	log, restored, err := wal.Open(vfs.OS(), filepath.Join(dataDir, "log"), wal.Options{})
	b.expect(nil)(nil, err)
	var entries []raft.Entry
	for i, key := range keys {
		c := kv.Command{ID: kv.CommandID{Origin: 1, Boot: 1, Seq: uint64(i + 1)}, Txn: kv.Txn{Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte(key)}}}}}
		e := raft.Entry{Index: restored.LogStart.Position.Index + raft.Index(len(restored.Entries)+i+1), Term: restored.Hard.Term, Kind: raft.EntryCommand, Payload: c.AppendTo(nil)}
		e.Seal()
		entries = append(entries, e)
	}
	b.expect(nil)(nil, errors.Join(log.Append([]raft.Batch{{Seq: 1, Entries: entries}}), log.Close()))
	return entries[0].Position()
}

// TestLostQuorum: a survivor keeps its whole log. Old members cannot join or vote, unless they abandon their data.
func TestLostQuorum(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	b.awaitEqual()
	old := b.members["a"].identity.Member
	oldCluster := b.members["a"].membership.Local.Cluster()
	b.stopTogether("a", "b", "c")
	cfg := b.configs["a"]
	b.appendUncommitted(cfg.DataDir, "tail")
	s := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Member: old, Cluster: 9, Bump: 1000}
	for want, wrong := range map[string]newcluster.Survivor{"the right volume": {Member: old + 1}, "the old cluster": {Member: old, Cluster: oldCluster}} {
		wrong.DataDir, wrong.PeerAddress = s.DataDir, s.PeerAddress
		if _, err := newcluster.FromSurvivor(wrong); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	b.expect(nil)(newcluster.FromSurvivor(s))
	b.expect(nil)(newcluster.FromSurvivor(s))
	cfg.AbandonedClusters = []raft.ClusterID{oldCluster}
	b.start(cfg)
	b.awaitCount("a", 2)
	b.wantCompactedAt("a", 1003)

	// With the survivor's vote the old member would have a quorum.
	term, stale := b.members["a"].runner.Status().Term, b.start(b.configs["b"])
	b.wait("a campaign of the old member", func() error {
		if role := b.status("b").Role; !strings.Contains(strings.ToLower(string(role)), "candidate") {
			return fmt.Errorf("its role is %s", role)
		}
		return nil
	})
	put(t, pb.NewKVClient(b.dial("a")), "new", "v")
	if now := b.members["a"].runner.Status(); now.Term != term || len(now.Membership.Members) != 1 || stale.runner.Status().Leader != 0 || stale.disk.Store.Revision() != 2 {
		t.Errorf("the survivor has %+v, and the old member %+v", now, stale.runner.Status())
	}
	b.stop("b")

	cfg = b.configs["b"]
	cfg.AbandonedClusters = []raft.ClusterID{oldCluster}
	if m := b.start(cfg); m.identity.Cluster != 0 || m.disk.Store.Revision() != 1 {
		t.Errorf("member %+v has kept its data", m.identity)
	}
	b.expect(nil)(os.Stat(filepath.Join(cfg.DataDir, "aside-"+stale.identity.Member.String(), "store")))
	b.join(pb.NewClusterClient(b.dial("a")), "b")
	b.awaitSnapshots("b", 1)
	b.checkWrites("joined")
	if got, want := describeStore(t, b.members["b"].disk.Store), b.leaderState(); got != want {
		t.Errorf("\n have %s\n want %s", got, want)
	}
}

// TestInterruptedNewCluster builds the data directory as it is after each step, from the parts that the step has changed.
func TestInterruptedNewCluster(t *testing.T) {
	old, _ := single(t, nil)
	member := old.members["a"].identity.Member
	old.stop("a")
	before := old.configs["a"].DataDir
	old.appendUncommitted(before, "tail")
	after := copyDir(t, before)
	old.expect(nil)(newcluster.FromSurvivor(newcluster.Survivor{DataDir: after, PeerAddress: "localhost:1", Cluster: 9, Bump: 1000}))
	parts := []string{"identity", "store", "log"}
	for step := range 2 * (len(parts) + 1) {
		b, changed := newTestCluster(t), parts[:step/2]
		cfg, ok := b.config("a"), b.expect(nil)
		cfg.DataDir = copyDir(t, before)
		b.write(filepath.Join(cfg.DataDir, "new-cluster-unfinished"), nil)
		newer := copyDir(t, after)
		for _, part := range changed {
			ok(nil, errors.Join(os.RemoveAll(filepath.Join(cfg.DataDir, part)), os.Rename(filepath.Join(newer, part), filepath.Join(cfg.DataDir, part))))
		}
		if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), "run it again") {
			t.Fatalf("start after %v: %v", changed, err)
		}
		ok(newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Member: member, Cluster: raft.ClusterID(step % 2 * 9), Bump: 1000}))
		store := b.start(cfg).disk.Store
		if b.awaitCount("a", 1); store.Revision() < 1002 || store.Compacted() != store.Revision() {
			t.Errorf("after %v: revision %d, compacted at %d", changed, store.Revision(), store.Compacted())
		}
		b.stop("a")
	}
}

// TestNewClusterAfterASnapshot: the member has stopped after its store switched to a snapshot, and before its log was restarted. The
// log is shorter than the snapshot, or has entries that another leader has replaced.
func TestNewClusterAfterASnapshot(t *testing.T) {
	for _, ahead := range []uint64{0, 10} {
		b, c := single(t, nil)
		put(t, c.kv, "k", "v")
		b.stop("a")
		cfg, ok := b.configs["a"], b.expect(nil)
		first := b.appendUncommitted(cfg.DataDir, "replaced", "also replaced")
		store, err := kv.Open(filepath.Join(cfg.DataDir, "store"), kv.Options{CacheSlots: 16})
		ok(nil, err)
		at := store.Applied()
		at.Index, at.Term = uint64(first.Index)+ahead, uint64(first.Term)+1
		ok(nil, errors.Join(store.Detach(at, 0), store.Close()))
		ok(newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}))
		if now := b.start(cfg).disk.Store.Applied(); now.Index <= at.Index || now.Term <= at.Term {
			t.Errorf("the store has moved from %+v to %+v", at, now)
		}
		b.awaitCount("a", 1)
	}
}

// TestImportUnderAnOperator: the member discards an interrupted import, and waits for a cluster.
func TestImportUnderAnOperator(t *testing.T) {
	b := newTestCluster(t)
	cfg, crashed := b.config("a"), ""
	b.expect(nil)(newcluster.Import(restoreTarget(cfg), func(in *newcluster.Importer) error {
		err := in.Load(kv.Contents{Revision: 5, Versions: func(func(kv.KeyValue, error) bool) {}})
		err = errors.Join(err, in.Finish(kv.Completion{Auth: in.Store.Auth()}))
		crashed = copyDir(t, cfg.DataDir)
		return err
	}))
	cfg.DataDir = crashed
	b.expect(datadir.ErrForeign)(Start(cfg))
	cfg.Managed = true
	if m := b.start(cfg); m.identity.Cluster != 0 || m.disk.Store.Revision() != 1 || m.runner.Status().Term != 0 {
		t.Errorf("member %+v has revision %d", m.identity, m.disk.Store.Revision())
	}
}

// TestUndoUnusedImport: a changed spec.restore replaces a finished restore, but only until its member has run.
func TestUndoUnusedImport(t *testing.T) {
	b := newTestCluster(t)
	cfg := b.config("a")
	target := newcluster.Target{DataDir: cfg.DataDir, Name: cfg.Name, PeerAddress: cfg.ListenPeer, Cluster: 7}
	restore := func(revision kv.Revision) (datadir.Identity, error) {
		b.expect(nil)(nil, newcluster.UndoUnused(target))
		return newcluster.Import(target, func(in *newcluster.Importer) error {
			err := in.Load(kv.Contents{Revision: revision, Versions: func(func(kv.KeyValue, error) bool) {}})
			return errors.Join(err, in.Finish(kv.Completion{Auth: in.Store.Auth()}))
		})
	}
	b.expect(nil)(restore(5))
	b.expect(nil)(restore(3))
	m := b.start(cfg)
	if b.awaitReady("a"); m.disk.Store.Revision() != 3 {
		t.Errorf("the member has revision %d, not that of the second restore", m.disk.Store.Revision())
	}
	b.stop("a")
	b.expect(datadir.ErrImported)(restore(9))
}

// TestImportIntoASmallVolume: the import stops before the volume is full, and frees its space.
func TestImportIntoASmallVolume(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("NOT TESTED: only root can mount the small volume for this test")
	}
	b := newTestCluster(t)
	v, cfg := volumes{b, t}, b.config("a")
	v.mount("a", 128)
	defer v.run("umount", "-l", v.dir("a"))
	cfg.DataDir = filepath.Join(v.dir("a"), "data")
	random := rand.NewChaCha8([32]byte{})
	err := importContents(cfg, kv.Contents{Revision: 1000, Versions: func(yield func(kv.KeyValue, error) bool) {
		for i := kv.Revision(2); i < 1000; i++ {
			value := make([]byte, 256<<10)
			_, _ = random.Read(value) // cannot fail
			if !yield(kv.KeyValue{Key: fmt.Append(nil, i), Value: value, CreateRevision: i, ModRevision: i, Version: 1}, nil) {
				return
			}
		}
	}})
	if free, _, _ := vfs.OS().Free(cfg.DataDir); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "use a larger volume") || free < 127<<20 {
		t.Errorf("%d bytes are free after %v", free, err)
	}
	b.expect(datadir.ErrForeign)(Start(cfg))
}
