package runner

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-logr/logr/testr"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/storage/ondisk"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// alone is the Env of a member without peers.
type alone struct{ t *testing.T }

func (alone) Send([]raft.Message) {}
func (alone) KeepsHistory() bool  { return false }

func (alone) MembershipChanged(raft.Membership) {}
func (alone) Removed()                          {}
func (alone) Events([]raft.Event)               {}
func (alone) DiscardStore()                     {}
func (a alone) StorageFailed(err error)         { a.t.Errorf("storage failed: %v", err) }

func (alone) OthersHold(context.Context, raft.Index) bool { return false }

func (alone) SendSnapshot(context.Context, raft.MemberID, func(io.ReadWriter) error) error {
	return errors.New("there is no peer")
}

// newRunner starts a runner on a real disk, and closes the disk at the end of the test.
func newRunner(t *testing.T) *Runner {
	t.Helper()
	return newRunnerWith(t, nil)
}

// newRunnerWith is like newRunner, but makes the applier call onChange after each batch.
func newRunnerWith(t *testing.T, onChange func(kv.Changes)) *Runner {
	t.Helper()
	return newRunnerIn(t, alone{t}, kv.Options{OnChange: onChange})
}

// newRunnerIn is like newRunner, but with the given Env and store options.
func newRunnerIn(t *testing.T, env Env, options kv.Options) *Runner {
	t.Helper()
	options.MemTableBytes = 4 << 20
	path := filepath.Join(t.TempDir(), "data")
	dir, err := datadir.Open(vfs.OS(), path, "a", 1, datadir.Random64)
	if err != nil {
		t.Fatal(err)
	}

	log := testr.New(t)
	store := ondisk.Pebble{
		Options: options,
		Running: t.Context(),
		Failed:  alone{t}.StorageFailed,
		Logger:  log,
	}

	disk, restored, err := storage.Open(storage.Config{
		Dir:       dir,
		FS:        vfs.OS(),
		Path:      path,
		Home:      datadir.Home{Address: "a:1"},
		OpenStore: store.Open,
		Logger:    log,
	})
	if err != nil {
		t.Fatal(err)
	}

	r, err := New(Config{
		Core: raft.Config{
			ID:             dir.Identity().Member,
			Incarnation:    dir.Identity().Incarnation,
			ElectionTicks:  5,
			HeartbeatTicks: 1,
			Rand:           rand.New(rand.NewPCG(1, 2)),
		},
		Tuning:       replica.Tuning{KeepEntries: 100},
		TickInterval: 10 * time.Millisecond,
		UnixTime:     func() (int64, bool) { return 1, true },
		Cluster:      func() raft.ClusterID { return 1 },
		Logger:       log,
	}, disk, restored, env)
	if err != nil {
		t.Fatal(err)
	}

	r.Start()
	t.Cleanup(func() {
		r.Stop()
		if !r.WaitForStore(time.Minute) {
			t.Error("the store is still in use")
		}
		if err := errors.Join(disk.Close(), dir.Close()); err != nil {
			t.Error(err)
		}
	})

	return r
}

func put(key string) command.Command {
	return command.Command{Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{
		Key:   []byte(key),
		Value: []byte("v"),
	}}}}}
}

// A bootstrapped member becomes the leader, applies commands and confirms reads. After Stop, a proposal fails.
func TestRunnerServesRequestsUntilStopped(t *testing.T) {
	r := newRunner(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	self := raft.Member{ID: r.Status().Self, Name: "a", PeerAddress: "a:1"}
	for range 2 { // the second call does nothing
		if err := r.Bootstrap(ctx, self); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := r.AwaitStatus(ctx, (*Status).Leads); err != nil {
		t.Fatal(err)
	}

	// An empty store is at revision 1, so the first put creates revision 2.
	res, err := r.Propose(ctx, put("k"))
	if err != nil || res.Revision != 2 {
		t.Fatalf("Propose = revision %d, %v; want revision 2 and nil", res.Revision, err)
	}
	if err := r.Barrier(ctx); err != nil {
		t.Fatal(err)
	}

	// The published status catches up with the store, and describes this member as the leader.
	applied := raft.Index(r.disk.Store.Applied().Index)
	s, err := r.AwaitStatus(ctx, func(s *Status) bool { return s.Applied >= applied })
	if err != nil {
		t.Fatalf("waiting for a status with applied index %d: %v; status: %+v", applied, err, s)
	}
	if got := s.Name(s.Self); got != "a" {
		t.Errorf("Name = %q, want \"a\"", got)
	}
	if s.LeaderTerm() == 0 {
		t.Error("LeaderTerm = 0 on the leader, want its term")
	}
	if got := s.OtherLeader(); got != 0 {
		t.Errorf("OtherLeader = %v on the leader, want 0", got)
	}
	if s.Commit < applied {
		t.Errorf("Commit = %d, want at least the applied index %d", s.Commit, applied)
	}

	r.Stop()
	r.Wait()
	_, err = r.Propose(ctx, put("late"))
	if !errors.Is(err, outcome.ErrStopped) {
		t.Errorf("Propose after Stop: error = %v, want ErrStopped", err)
	}
}

// WaitForStore gives up after its timeout if a goroutine is blocked in the store.
func TestWaitIsBounded(t *testing.T) {
	r := newRunner(t)
	release := make(chan struct{})
	r.storeWork.Go(func() { <-release })
	r.Stop()
	if r.WaitForStore(time.Millisecond) {
		t.Error("WaitForStore = true while a goroutine is using the store, want false")
	}
	close(release)
}

// If the client gives up, ProposeThen returns, but calls its callback only once the command has been applied.
func TestProposeThenOutlastsTheClient(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	client, leave := context.WithCancel(ctx)
	hang, release := context.WithCancel(ctx)
	defer release()

	// While the applier is applying the put (revision 2), the client gives up and the applier hangs.
	r := newRunnerWith(t, func(c kv.Changes) {
		if c.Revision == 2 {
			leave()
			<-hang.Done()
		}
	})

	if err := r.Bootstrap(ctx, raft.Member{ID: r.Status().Self, Name: "a", PeerAddress: "a:1"}); err != nil {
		t.Fatal(err)
	}

	ended := make(chan struct{}, 2)
	_, err := r.ProposeThen(client, put("k"), func() { ended <- struct{}{} })
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("ProposeThen error = %v, want context.Canceled", err)
	}
	if len(ended) > 0 {
		t.Fatal("the callback ran when the client left, want it to wait until the command is applied")
	}

	release()
	select {
	case <-ended:
	case <-ctx.Done():
		t.Fatal("the callback did not run after the command was applied")
	}
}
