package replica

import (
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// Installing a snapshot changes both the store and the log, and these tests check the order. The store switches first.
// Log batches, which have consecutive sequence numbers, go through the Writer's queue: r.queued is the newest batch in
// the queue, and r.written the newest durable one. The members are simulated (world_test.go).

// While the store is switching to a snapshot, no batches reach the Writer, and neither do the replies that depend on
// them. Afterwards all of them are queued in order.
func TestBatchesWaitForInstall(t *testing.T) {
	w, h := singleMember(t, 22, Tuning{})
	r := h.replica
	w.until("the log has nothing to do", func() bool { return r.queued == r.written })
	done := make(chan error, 1)

	// Pretend that the store is switching to a snapshot.
	r.received = &receivedSnapshot{
		start:     raft.LogStart{Position: raft.Position{Index: 100, Term: 5}},
		done:      done,
		switching: true,
	}

	// Submit three batches, each with a vote that may be sent only once its batch is durable.
	for i, to := range []raft.MemberID{2, 3, 4} {
		seq := r.queued + uint64(i) + 1
		r.write(raft.Batch{Seq: seq, Hard: &raft.HardState{Term: raft.Term(seq)}}, []raft.Message{
			{To: to, Body: raft.VoteReply{Granted: true}},
		})
	}

	if n := len(r.writer.mu.batches) + len(r.writer.mu.delayed); n != 0 {
		t.Errorf("%d batches and messages reached the Writer during the switch, want 0", n)
	}

	// End the switch.
	first := r.queued + 1
	r.installed()
	var seqs []uint64
	for _, b := range r.writer.mu.batches {
		seqs = append(seqs, b.Seq)
	}

	if want := []uint64{first, first + 1, first + 2}; !slices.Equal(seqs, want) {
		t.Errorf("queued batches = %v, want %v", seqs, want)
	}

	var to []raft.MemberID
	for _, m := range r.writer.mu.delayed {
		to = append(to, m.To)
	}

	if want := []raft.MemberID{2, 3, 4}; !slices.Equal(to, want) {
		t.Errorf("receivers of the queued messages = %v, want %v", to, want)
	}
	if err := <-done; err != nil {
		t.Errorf("snapshot result = %v, want nil", err)
	}
	if r.switching() {
		t.Error("switching = true after the snapshot was installed, want false")
	}
}

// When the log is reset to the store's position, a vote in that position's term is kept. Otherwise the member could
// vote twice in that term.
func TestRestartedLogKeepsVote(t *testing.T) {
	w, h := singleMember(t, 23, Tuning{})
	w.until("an entry is applied", func() bool { return h.store.Applied().Index > 0 })
	at := h.store.Applied()
	voted := raft.HardState{Term: raft.Term(at.Term), Vote: 7}

	// Reconcile the store with an empty log, borrowed from a new member, as after a crash during an installation.
	restored, err := reconcile(w.add(9).wal, raft.Restored{Hard: voted}, at)
	h.must(err)
	if restored.Hard != voted {
		t.Errorf("hard state = %+v, want %+v", restored.Hard, voted)
	}
	if got := uint64(restored.LogStart.Position.Index); got != at.Index {
		t.Errorf("log start = %d, want the store's index %d", got, at.Index)
	}
}

// After a snapshot, the log is compacted only once the batches that were queued earlier are written.
func TestCompactionWaitsForQueuedBatches(t *testing.T) {
	_, h := singleMember(t, 24, Tuning{})
	r := h.replica

	// The compaction must wait for the next batch.
	r.pendingCompaction = &pendingCompaction{after: r.written + 1}
	r.startPendingCompaction()
	if len(h.compactions) != 0 {
		t.Fatalf("%d compactions started while a batch is queued, want 0", len(h.compactions))
	}

	r.written++
	r.startPendingCompaction()
	if len(h.compactions) != 1 {
		t.Fatalf("%d compactions started after the batch was written, want 1", len(h.compactions))
	}
}

// A member that has lost its store receives entries, and then a snapshot that covers them, before its main loop calls
// Pump to write those entries. The snapshot must not compact entries that have not reached the log yet. If it did, the
// compaction would fail, and the simulation would fail the test.
func TestSnapshotFollowsAppendInOneIteration(t *testing.T) {
	w := newCluster(t, 12, 3, Tuning{KeepEntries: 8})
	w.load(60)
	leader, h := w.leader(), w.followers()[0]
	h.crash()
	h.loseStore()

	// The follower misses one entry while it is down.
	p, err := leader.put("missed", "v")
	leader.must(err)
	w.outcome(p)

	h.start()

	// Pass it that entry by hand, without calling Pump.
	missed, err := leader.replica.log.Read(h.replica.BasicStatus().Last+1, 1<<20)
	leader.must(err)
	s := leader.replica.Status()
	h.replica.Receive([]raft.Message{{
		From:            leader.id,
		To:              h.id,
		FromIncarnation: s.Incarnation,
		Term:            s.Term,
		Body:            raft.Append{Prev: missed.Prev, Commit: s.Commit, Entries: missed.Entries},
	}})

	for attempt := 0; h.installed == 0; attempt++ { // a transfer may fail at random
		if attempt == 20 {
			t.Fatal("the snapshot was not installed in 20 attempts")
		}
		leader.transferSnapshot(h)
	}
	w.settleAndCheckEqual()
}
