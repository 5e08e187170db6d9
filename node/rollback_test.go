package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// replaceDir replaces a directory by a copy of another one. It returns the new path of the replaced directory.
func replaceDir(t *testing.T, dir, other string) (now string) {
	t.Helper()
	now = filepath.Join(t.TempDir(), "volume")
	if err := errors.Join(os.Rename(dir, now), os.CopyFS(dir, os.DirFS(other))); err != nil {
		t.Fatal(err)
	}
	return now
}

// copyDir copies the data directory of a stopped member.
func copyDir(t *testing.T, dir string) (copied string) {
	t.Helper()
	copied = filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return copied
}

// addBoots increases the boot counter of a data directory by n.
func addBoots(t *testing.T, name, dir string, n int) {
	t.Helper()
	for range n {
		d, err := datadir.Open(vfs.OS(), dir, name, raft.Boot(time.Now().UnixMilli()), datadir.Random64)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.PersistBoot(), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// follower returns the name of a member that does not lead.
func (b *testCluster) follower() string {
	leader := b.leader()
	for name := range b.members {
		if name != leader {
			return name
		}
	}
	return ""
}

// awaitReady waits until a member is ready.
func (b *testCluster) awaitReady(name string) {
	b.t.Helper()
	b.wait(name+" ready", func() error {
		if reason := b.members[name].readiness.UnreadyReason(); reason != "" {
			return errors.New(reason)
		}
		return nil
	})
}

// awaitConnected waits until a member and all others are connected in both directions. Then the others have recorded its boot.
func (b *testCluster) awaitConnected(name string) {
	b.t.Helper()
	id := b.members[name].identity.Member
	b.wait(name+" connected", func() error {
		for _, p := range b.members[name].transport.Peers() {
			if !p.Connected {
				return fmt.Errorf("no connection to %v", p.ID)
			}
		}
		for other, m := range b.members {
			for _, p := range m.transport.Peers() {
				if p.ID == id && !p.Connected {
					return fmt.Errorf("no connection from %s", other)
				}
			}
		}
		return nil
	})
}

// awaitRollbackDetected waits until a member stops because its volume was rolled back. The error must contain the text.
func (b *testCluster) awaitRollbackDetected(m *Member, want string) {
	b.t.Helper()
	select {
	case err := <-m.Failed():
		if !errors.Is(err, transport.ErrRolledBack) || !errors.Is(err, datadir.ErrCorrupt) || !strings.Contains(err.Error(), want) {
			b.t.Errorf("the error does not contain %q: %v", want, err)
		}
	case <-time.After(testTimeout):
		b.t.Errorf("the member does not stop; want an error with %q", want)
	}
}

// awaitIsolated waits until a member reports that it must be replaced. The problem must contain the text.
func (b *testCluster) awaitIsolated(name, want string) {
	b.t.Helper()
	b.wait(name+" isolated", func() error {
		if s := b.status(name); s.State != admin.StateCorrupt || !strings.Contains(s.Problem, want) || b.members[name].readiness.Serving() == nil {
			return fmt.Errorf("state %s, problem %q", s.State, s.Problem)
		}
		return nil
	})
}

// TestRolledBackOnOnePeersWord: if only one peer reports a rollback, the member isolates itself, but neither stops nor marks its
// volume.
func TestRolledBackOnOnePeersWord(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	b.stop("c")
	old := copyDir(t, b.configs["c"].DataDir)
	b.start(b.configs["c"])
	b.awaitConnected("c")
	b.stop("c")
	b.stop("b")
	replaceDir(t, b.configs["c"].DataDir, old)
	for range 2 { // the second start would fail after a mark, and must detect the rollback again
		m := b.start(b.configs["c"])
		b.awaitIsolated("c", unknownBoot)
		result := m.transport.Poll(t.Context(), raft.Question{Claim: raft.ClaimRolledBack}, m.membership.Members())
		if result.Confirmed {
			t.Error("one peer of three confirms the rollback")
		}
		if b.stop("c"); len(m.Failed()) > 0 {
			t.Fatalf("the member has stopped: %v", <-m.Failed())
		}
	}
}

// TestRolledBackToASingleMember: the restored volume is from before the cluster grew, so the member knows no peer that it could
// ask. It must not continue as a second cluster.
func TestRolledBackToASingleMember(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	b.stop("a")
	old := copyDir(t, b.configs["a"].DataDir)
	b.start(b.configs["a"])
	b.awaitReady("a")
	b.start(b.config("b"))
	b.join(pb.NewClusterClient(b.dial("a")), "b")
	b.stop("a")
	replaceDir(t, b.configs["a"].DataDir, old)
	b.start(b.configs["a"])
	b.awaitIsolated("a", unknownBoot)
}

// TestIsolatedLearnerServesNoReads: a learner serves serializable reads, but not after a peer has reported a rollback.
func TestIsolatedLearnerServesNoReads(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	m := b.start(b.config("b"))
	if _, _, err := b.members["a"].membership.Add(t.Context(), []string{"http://" + m.cfg.AdvertisePeer}); err != nil {
		t.Fatal(err)
	}
	conn := b.dial("b")
	client := pb.NewKVClient(conn)
	read := func() error {
		_, err := client.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		return err
	}
	b.wait("a read at the learner", read)
	m.reports().RolledBack(transport.ErrRolledBack)
	if read() == nil {
		t.Error("the isolated learner serves a read")
	}
	b.awaitClientPortClosed("b", conn)
}

// unknownBoot is a part of the error if a peer has recorded a later boot of the member than its disk.
const unknownBoot = "has been seen, and its disk knows of boot"

// TestRolledBackVolume: an older copy replaces the volume of a member. The peers detect it, even if the copy was
// started elsewhere in the meantime. The cluster continues, and the member does not start again on the copy. It can
// start on its current volume.
//
// If the copy was started elsewhere, maybe only the leader can detect that entries are missing, and the copy is only isolated.
// Another peer may
// accept the copy before the leader rejects it. Then the copy may have sent votes or acknowledgements, and the peers
// reject the current volume too, because it does not hold that boot.
func TestRolledBackVolume(t *testing.T) {
	for name, c := range map[string]struct {
		boots         int // boots of the copy elsewhere
		want          string
		maybeAccepted bool // a peer may have accepted the copy
	}{
		"a copy that never ran":     {0, unknownBoot, false},
		"a copy that ran elsewhere": {1, "acknowledged committed entry", true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTestCluster(t)
			b.bootstrap(nil, "a", "b", "c")
			victim := b.follower()
			b.stop(victim)
			dir := b.configs[victim].DataDir
			old := copyDir(t, dir)
			for range 2 { // two boots that the copy does not hold
				b.start(b.configs[victim])
				b.awaitReady(victim)
				b.awaitConnected(victim)
				put(t, pb.NewKVClient(b.dial(victim)), "later", "v")
				b.stop(victim)
			}
			addBoots(t, victim, old, c.boots)
			current := replaceDir(t, dir, old)
			m := b.start(b.configs[victim])
			b.awaitIsolated(victim, c.want)
			if !c.maybeAccepted { // both peers know of the later boots
				b.awaitRollbackDetected(m, c.want)
			}
			b.stop(victim)
			put(t, pb.NewKVClient(b.dial(b.follower())), "on", "v")
			if !c.maybeAccepted {
				if _, err := Start(b.configs[victim]); !errors.Is(err, datadir.ErrCorrupt) || !strings.Contains(err.Error(), c.want) {
					t.Fatalf("second start on the copy: %v", err)
				}
				b.checkReportedCorrupt(victim, c.want)
			}
			replaceDir(t, dir, current)
			b.restartOnOwnVolume(victim, c.maybeAccepted)
			b.awaitEqual()
		})
	}
}

// restartOnOwnVolume starts a member on its current volume. It waits until the member is ready, or until a peer
// rejects it because the peer has accepted a copy.
func (b *testCluster) restartOnOwnVolume(name string, maybeAccepted bool) {
	b.t.Helper()
	m := b.start(b.configs[name])
	refused := false
	b.wait(name+" ready or rejected", func() error {
		reason := m.readiness.UnreadyReason()
		if refused = m.membership.Claims.Isolation.Load() != nil; reason == "" || refused {
			return nil
		}
		return errors.New(reason)
	})
	switch {
	case refused && maybeAccepted:
		b.awaitIsolated(name, unknownBoot)
		b.stop(name)
	case refused:
		b.t.Errorf("rejected on its current volume: %s", b.status(name).Problem)
	}
}

// checkReportedCorrupt starts a member as under an operator, checks the problem in its status, and stops it.
func (b *testCluster) checkReportedCorrupt(name, want string) {
	b.t.Helper()
	cfg, plain := b.configs[name], b.configs[name]
	cfg.Managed = true
	b.start(cfg)
	if s := b.status(name); s.Name != name || s.State != admin.StateCorrupt || !strings.Contains(s.Problem, want) {
		b.t.Errorf("name %q, state %s, problem %q", s.Name, s.State, s.Problem)
	}
	b.stop(name)
	b.configs[name] = plain
}

// TestRolledBackVolumeUnderAnOperator: under an operator a member on a rolled back volume, or on that of another
// member, keeps running and reports the problem on its admin port.
func TestRolledBackVolumeUnderAnOperator(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	victim := b.follower()
	b.stop(victim)
	cfg := b.configs[victim]
	old := copyDir(t, cfg.DataDir)
	b.start(cfg)
	b.awaitReady(victim)
	b.stop(victim)
	replaceDir(t, cfg.DataDir, old)
	cfg.Managed = true
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- Run(ctx, cfg) }()
	b.wait("the problem in the status", func() error {
		s, err := admin.Client{}.Status(ctx, "http://"+cfg.ListenAdmin, admin.StatusOptions{})
		if err == nil && (s.State != admin.StateCorrupt || !strings.Contains(s.Problem, unknownBoot)) {
			err = fmt.Errorf("state %s, problem %q", s.State, s.Problem)
		}
		return err
	})
	cancel()
	if err := <-done; err != nil {
		t.Errorf("run: %v", err)
	}
	other := b.follower()
	b.stop(other)
	replaceDir(t, cfg.DataDir, b.configs[other].DataDir)
	b.checkReportedCorrupt(victim, fmt.Sprintf("belongs to member %q", other))
}

// TestRestartsAreNoRollback: members restart in random order under load. None of them is mistaken for a rolled back copy.
func TestRestartsAreNoRollback(t *testing.T) {
	b := newTestCluster(t)
	names := []string{"a", "b", "c"}
	b.bootstrap(nil, names...)
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for _, name := range names {
		kv := pb.NewKVClient(b.dial(name))
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				within, done := context.WithTimeout(ctx, time.Second)
				_, err := kv.Put(within, &pb.PutRequest{Key: []byte(name), Value: []byte(fmt.Sprint(i))})
				if err != nil {
					<-within.Done() // the member is stopped: avoid a busy loop
				}
				done()
			}
		})
	}
	rng := rand.New(rand.NewPCG(5, 6))
	checkRunning := func() {
		t.Helper()
		for name, m := range b.members {
			if isolation := m.membership.Claims.Isolation.Load(); isolation != nil {
				t.Fatalf("%s is rejected on its own volume: %v", name, isolation.Problem)
			}
		}
	}
	for restarts := 0; restarts < 20; {
		var down []string
		for _, name := range names {
			if rng.IntN(3) == 0 || len(down) == 0 && name == "c" {
				down = append(down, name)
				b.stop(name)
			}
		}
		for _, name := range down {
			b.start(b.configs[name])
			restarts++
		}
		if rng.IntN(2) == 0 {
			b.leader()
		}
		checkRunning()
	}
	for _, name := range names {
		b.awaitReady(name)
	}
	checkRunning()
	cancel()
	clients.Wait()
	b.awaitEqual()
}
