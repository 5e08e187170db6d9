package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// These tests run replicas in a simulated cluster (world_test.go). newCluster takes a seed and the number of members,
// and w.until runs the simulation until a condition holds. Pump makes a replica act on the input that it was given.

// A write can be proposed on any member, and is visible on another member after a read barrier there.
func TestWriteAndReadEverywhere(t *testing.T) {
	w := newCluster(t, 1, 3, Tuning{})
	for i, id := range w.ids {
		h := w.hosts[id]
		p, err := h.put("k", fmt.Sprint(id))
		h.must(err)

		// An empty store is at revision 1, so the first put creates revision 2.
		if o := w.outcome(p); o.Err != nil || o.Result.Revision != kv.Revision(i+2) {
			t.Fatalf("put on member %d: outcome = %+v, want success at revision %d", id, o, i+2)
		}

		reader := w.hosts[w.ids[(i+1)%len(w.ids)]]
		b := NewBarrier()
		reader.replica.Barrier([]*Barrier{b})
		reader.replica.Pump()
		var answer error

		w.until("a barrier", func() bool {
			select {
			case answer = <-b.Done():
				return true
			default:
				return false
			}
		})

		reader.must(answer)
		if got, _ := reader.value("k"); got != fmt.Sprint(id) {
			t.Fatalf("member %d: value after a barrier = %q, want %q", reader.id, got, fmt.Sprint(id))
		}
	}
	w.settleAndCheckEqual()
}

// Without a quorum nothing is acknowledged, but every request gets an answer. A proposal that is in the log fails with
// ErrUnknown. A proposal that no leader has accepted, and a barrier, fail with ErrNoLeader.
func TestWithoutQuorum(t *testing.T) {
	w := newCluster(t, 2, 3, Tuning{})
	l := w.leader()
	for _, id := range w.ids {
		if id != l.id {
			w.partitioned[id] = true
		}
	}

	// The leader has not noticed the partition yet, and appends this write.
	early, err := l.put("k", "early")
	l.must(err)
	b := NewBarrier()
	l.replica.Barrier([]*Barrier{b})
	l.replica.Pump()
	if o := w.outcome(early); !errors.Is(o.Err, outcome.ErrUnknown) {
		t.Errorf("outcome of a write in the log of a leader without a quorum = %+v, want ErrUnknown", o)
	}

	var answer error
	w.until("the barrier", func() bool {
		select {
		case answer = <-b.Done():
			return true
		default:
			return false
		}
	})
	if !errors.Is(answer, outcome.ErrNoLeader) {
		t.Errorf("barrier without a quorum: error = %v, want ErrNoLeader", answer)
	}

	// By now the leader has stepped down.
	delayed, err := l.put("k", "late")
	l.must(err)
	if o := w.outcome(delayed); !errors.Is(o.Err, outcome.ErrNoLeader) {
		t.Errorf("outcome of a write while there is no leader = %+v, want ErrNoLeader", o)
	}
	if got, _ := l.value("k"); got != "" {
		t.Errorf("value = %q, want none: nothing may be applied without a quorum", got)
	}
}

// A proposal that times out between Register and Propose fails with ErrNoLeader, which promises that it has no effect.
// It must not be proposed afterwards.
func TestTimedOutProposalIsNotProposed(t *testing.T) {
	w := newCluster(t, 4, 3, Tuning{})
	l := w.leader()
	// put() returns a command that writes the key "k".
	p, err := l.replica.Register(put(), l.replica.Now())
	l.must(err)
	if o := w.outcome(p); !errors.Is(o.Err, outcome.ErrNoLeader) {
		t.Fatalf("outcome after the timeout = %+v, want ErrNoLeader", o)
	}

	// Propose it late. Once a later write is applied, the first one would have been applied too.
	l.replica.Propose([]*Proposal{p})
	l.replica.Pump()
	later, err := l.put("after", "v")
	l.must(err)
	if o := w.outcome(later); o.Err != nil {
		t.Fatal(o.Err)
	}

	w.settleAndCheckEqual()
	if got, _ := l.value("k"); got != "" {
		t.Errorf("value = %q, want none, because the client got ErrNoLeader", got)
	}
}

// Proposals beyond MaxProposals are rejected, and all accepted proposals succeed.
func TestProposalsBeyondTheLimitAreRejected(t *testing.T) {
	w := newCluster(t, 3, 3, Tuning{MaxProposals: 4})
	l := w.leader()
	var accepted []*Proposal
	refused := 0

	for i := range 10 {
		p, err := l.put("k", fmt.Sprint(i))
		switch {
		case err == nil:
			accepted = append(accepted, p)
		case errors.Is(err, outcome.ErrBusy):
			refused++
		default:
			t.Fatal(err)
		}
	}

	if len(accepted) != 4 || refused != 6 {
		t.Fatalf("%d proposals were accepted and %d rejected, want 4 and 6", len(accepted), refused)
	}

	for _, p := range accepted {
		if o := w.outcome(p); o.Err != nil {
			t.Error(o.Err)
		}
	}
}

// A member that stops answers all waiting requests.
func TestStopAnswersWaitingRequests(t *testing.T) {
	w := newCluster(t, 4, 3, Tuning{})
	l := w.leader()
	p, err := l.put("k", "v")
	l.must(err)
	b, done := NewBarrier(), make(chan ChangeOutcome, 1)
	l.replica.Barrier([]*Barrier{b})
	l.replica.Stop()
	if o := <-p.Done(); !errors.Is(o.Err, outcome.ErrStopped) {
		t.Errorf("outcome of a waiting proposal = %+v, want ErrStopped", o)
	}

	if err := <-b.Done(); !errors.Is(err, outcome.ErrStopped) {
		t.Errorf("waiting barrier: error = %v, want ErrStopped", err)
	}
	if _, err := l.put("k", "v"); !errors.Is(err, outcome.ErrStopped) {
		t.Errorf("put after Stop: error = %v, want ErrStopped", err)
	}

	// A membership change after Stop also gets an answer, instead of blocking its caller.
	l.replica.Change(raft.Change{}, done)
	l.replica.Pump()
	if o := <-done; o.Err == nil {
		t.Errorf("outcome of an empty change = %+v, want an error", o)
	}
}

// The test simulates a crash after the store has switched to a snapshot, but before the log was reset and the
// snapshot's term was durable. On restart, the log must be reset to the store's position.
func TestStoreAheadOfLog(t *testing.T) {
	w := newCluster(t, 5, 3, Tuning{})
	l := w.leader()
	for i := range 30 {
		p, err := l.put(fmt.Sprint("k", i), "v")
		l.must(err)
		w.outcome(p)
	}

	w.settleAndCheckEqual()

	// Install a snapshot in a new member's store only, and restart that member.
	empty := w.add(9)
	view := l.store.View()
	image, err := empty.store.BeginImport()
	empty.must(err)
	empty.must(view.Export(image.Add))
	_, err = image.Finish()
	empty.must(err)
	empty.must(view.Close())
	empty.must(empty.store.Switch(image))
	at := empty.store.Applied()
	empty.crash()
	empty.start()

	s := empty.replica.Status()
	if start := raft.Index(at.Index); s.First != start+1 || s.Last != start {
		t.Fatalf("log covers %d to %d, want an empty log after index %d", s.First, s.Last, start)
	}
	if uint64(s.Term) < at.Term {
		t.Fatalf("Term = %d, want at least the snapshot's term %d", s.Term, at.Term)
	}
	if s.Vote != 0 {
		t.Fatalf("Vote = %v, want none", s.Vote)
	}

	// The member can join the cluster and catch up from there.
	w.change(raft.Change{AddLearners: []raft.Member{{ID: 9, Name: "m9"}}})
	p, err := l.put("more", "v")
	l.must(err)
	w.outcome(p)
	w.settleAndCheckEqual()
}

// If a log begins after the end of a store that is not empty, the store is damaged, and New fails.
func TestStoreBehindLog(t *testing.T) {
	// Create a log that begins after index 10.
	disk := vfstest.NewMem()
	log, _, err := wal.Open(disk, "log", wal.Options{Create: true, Salt: logSalt, SegmentBytes: 16 << 10})
	if err != nil {
		t.Fatal(err)
	}

	start := raft.LogStart{
		Position:   raft.Position{Index: 10, Term: 2},
		Config:     1,
		Membership: raft.Membership{Members: []raft.Member{{ID: 1, Suffrage: raft.SuffrageVoter}}},
	}

	if err := log.Append([]raft.Batch{{Seq: 1, LogStart: &start, Hard: &raft.HardState{Term: 2}}}); err != nil {
		t.Fatal(err)
	}

	// Take the store from a new member, which has applied only its first entries.
	w := newWorld(t, 6, Tuning{})
	h := w.add(1)
	h.must(h.replica.Bootstrap(raft.Member{ID: 1, Name: "m1"}))
	w.until("a first member that has applied something", func() bool { return h.store.Applied().Index > 0 })

	_, err = New(Config{
		Core:     raft.Config{ID: 1, Incarnation: 2, Rand: rand.New(rand.NewPCG(1, 1))},
		Log:      log,
		Store:    h.store,
		Env:      h,
		Restored: raft.Restored{LogStart: start, Hard: raft.HardState{Term: 2}},
	})
	if !errors.Is(err, kv.ErrCorrupt) {
		t.Fatalf("New error = %v, want ErrCorrupt", err)
	}
}

// TestTuningDefaults pins the default values, and checks that Default keeps explicit values.
func TestTuningDefaults(t *testing.T) {
	var got Tuning
	got.Default()

	want := Tuning{
		RequestTicks:         70,
		RetryTicks:           20,
		MaxProposals:         8192,
		MaxProposalBytes:     64 << 20,
		MaxApplyBacklogBytes: 64 << 20,
		KeepEntries:          10_000,
		KeepSegments:         32,
		SnapshotTicks:        3000,
	}
	if got != want {
		t.Errorf("defaults = %+v, want %+v", got, want)
	}

	given := Tuning{
		RequestTicks:         1,
		RetryTicks:           2,
		MaxProposals:         3,
		MaxProposalBytes:     4,
		MaxApplyBacklogBytes: 5,
		KeepEntries:          6,
		KeepSegments:         7,
		SnapshotTicks:        8,
	}

	kept := given
	kept.Default()
	if kept != given {
		t.Errorf("explicit values after Default = %+v, want %+v", kept, given)
	}
}
