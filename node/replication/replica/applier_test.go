package replica

import (
	"fmt"
	"reflect"
	"testing"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
)

// The Applier has a queue of work items, each with consecutive committed entries or a snapshot. In every iteration,
// take moves items from the queue to a.taken, and Run applies them to the store. The backlog is the queued payload.

// payloads returns a work item with one command for each payload size. The first command has the index after+1.
func payloads(after raft.Index, sizes ...int) applyWork {
	var w applyWork
	for i, n := range sizes {
		w.entries = append(w.entries, raft.Entry{
			Index:   after + 1 + raft.Index(i),
			Term:    3,
			Kind:    raft.EntryCommand,
			Payload: make([]byte, n),
		})
	}
	return w
}

// The store may end its batch at any entry, so it must get each membership change with that change's own entries.
func TestMembershipChangesAreAppliedOneAtATime(t *testing.T) {
	var a Applier
	work := payloads(0, 1, 1, 1, 1, 1)
	work.entries[1].Kind = raft.EntryMembership
	work.entries[3].Kind = raft.EntryMembership
	a.queue(work)
	a.take()

	for _, want := range []struct {
		entries, applied int
		config           uint64
	}{
		{entries: 3, config: 2, applied: 1},
		{entries: 2, config: 2, applied: 2},
		{entries: 2, config: 4, applied: 1},
		{entries: 1, config: 0, applied: 1},
	} {
		entries, config, _ := a.taken.next()
		if len(entries) != want.entries || config != want.config {
			t.Fatalf("next = %d entries with the change at %d, want %+v", len(entries), config, want)
		}
		a.taken.drop(want.applied)
	}
}

// An iteration takes whole work items until their payload exceeds maxApplyBytes. Taken entries no longer count as
// backlog.
func TestApplyBatchIsBounded(t *testing.T) {
	var a Applier
	half := maxApplyBytes/2 + 1
	for i, w := range []applyWork{
		payloads(0, half, 1),         // entries 1 and 2
		payloads(2, half),            // entry 3 exceeds the limit, and ends the first iteration
		payloads(3, 5),               // entry 4
		payloads(4, 2*maxApplyBytes), // entry 5 ends the second iteration
		payloads(5, 1),               // entry 6
	} {
		a.queue(w)
		if a.backlog() == 0 {
			t.Fatalf("backlog after queuing item %d = 0, want more", i)
		}
	}

	for i, want := range []struct {
		first, last uint64
		backlog     int
	}{
		{first: 1, last: 3, backlog: 5 + 2*maxApplyBytes + 1},
		{first: 4, last: 5, backlog: 1},
		{first: 6, last: 6, backlog: 0},
	} {
		install := a.take()
		entries := a.taken.entries
		if install != nil {
			t.Fatalf("iteration %d: take returned a snapshot, want nil", i)
		}
		if _, config, membership := a.taken.next(); config != 0 || membership != nil {
			t.Fatalf("iteration %d: membership = %v at index %d, want none", i, membership, config)
		}
		if n := len(entries); n == 0 || entries[0].Index != want.first || entries[n-1].Index != want.last {
			t.Fatalf("iteration %d took %d entries, want entries %d to %d", i, n, want.first, want.last)
		}
		if got := a.backlog(); got != want.backlog {
			t.Fatalf("backlog after iteration %d = %d bytes, want %d", i, got, want.backlog)
		}
	}

	// The queue is now empty.
	a.take()
	if n := len(a.taken.entries); n != 0 {
		t.Fatalf("take on an empty queue took %d entries, want 0", n)
	}
	if n := len(a.mu.work); n != 0 {
		t.Fatalf("%d work items remain queued, want 0", n)
	}
	if result, err := a.Run(); err != nil || !reflect.DeepEqual(result, ApplyResult{}) {
		t.Fatalf("Run without work = %+v, %v; want the zero result and nil", result, err)
	}
}

// Entries that were queued before a snapshot are applied before the switch, and later entries after it.
func TestSnapshotIsAppliedInOrder(t *testing.T) {
	var a Applier
	image := &kv.Import{}
	a.queue(payloads(0, 1, 1))
	a.queue(applyWork{install: image})
	a.queue(payloads(9, 1))
	var got []any

	for range 4 {
		if install := a.take(); install != nil {
			got = append(got, install)
		} else {
			got = append(got, len(a.taken.entries))
		}
	}

	if got[0] != 2 || got[1] != image || got[2] != 1 || got[3] != 0 {
		t.Fatalf("iterations took %v, want 2 entries, the snapshot, 1 entry, and nothing", got)
	}
}

// The store receives the index and term of every entry, the payload of every command, and the newest membership among
// the entries.
func TestEntriesForTheStore(t *testing.T) {
	var a Applier
	a.queue(applyWork{entries: []raft.Entry{
		{Index: 4, Term: 2, Kind: raft.EntryNoop},
		{Index: 5, Term: 2, Kind: raft.EntryMembership, Payload: []byte("old")},
		{Index: 6, Term: 2, Kind: raft.EntryCommand, Payload: []byte("c")},
		{Index: 7, Term: 3, Kind: raft.EntryMembership, Payload: []byte("new")},
	}})

	a.take()
	want := takenEntries{
		entries: []kv.Entry{
			{Index: 4, Term: 2},
			{Index: 5, Term: 2},
			{Index: 6, Term: 2, Command: []byte("c")},
			{Index: 7, Term: 3},
		},
		configs: []raft.Entry{
			{Index: 5, Term: 2, Kind: raft.EntryMembership, Payload: []byte("old")},
			{Index: 7, Term: 3, Kind: raft.EntryMembership, Payload: []byte("new")},
		},
	}
	if !reflect.DeepEqual(a.taken, want) {
		t.Errorf("taken = %+v, want %+v", a.taken, want)
	}
}

// If the queued entries fill several store batches, each iteration applies and reports only one batch.
func TestIterationEndsWithTheBatch(t *testing.T) {
	store, err := kv.Open("store", kv.Options{Engine: memory.New()})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	// A transaction with 8000 puts is large enough to fill a store batch by itself. Queue three of them as one item.
	var puts command.Txn
	for key := range 8000 {
		puts.Success = append(puts.Success, command.Op{Put: &command.PutRequest{Key: fmt.Append(nil, key)}})
	}

	run := payloads(0, 0, 0, 0)
	for i := range run.entries {
		c := command.Command{ID: command.ID{Origin: 1, Incarnation: 1, Seq: uint64(i + 1)}, Txn: puts}
		run.entries[i].Payload = c.AppendTo(nil)
	}

	a := Applier{store: store, proposals: newProposalTracker(1, 1, 1, 1)}
	a.queue(run)

	// The index 0 means that nothing is left.
	for _, want := range []raft.Index{1, 2, 3, 0} {
		if result, err := a.Run(); err != nil || result.Index != want {
			t.Fatalf("an iteration ends at index %d with error %v, want index %d", result.Index, err, want)
		}
	}
}

// Compacted history is removed as fast as it grows, even if every iteration applies several large transactions and the
// applier is never idle.
func TestGCKeepsUpWithWrites(t *testing.T) {
	store, err := kv.Open("store", kv.Options{Engine: memory.New()})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	a := Applier{store: store, proposals: newProposalTracker(1, 1, 1, 1)}
	index := raft.Index(0)

	entry := func(c command.Command) raft.Entry {
		index++
		c.ID, c.Floor = command.ID{Origin: 1, Incarnation: 1, Seq: uint64(index)}, uint64(index)-1
		return raft.Entry{Index: index, Term: 1, Kind: raft.EntryCommand, Payload: c.AppendTo(nil)}
	}

	// Each iteration applies 8 transactions of 64 puts, which is 8 revisions and 512 history events. It then compacts
	// the history up to the revision before the iteration.
	iterate := func() {
		var run applyWork
		for n := range 8 {
			var puts command.Txn
			for key := range 64 {
				puts.Success = append(puts.Success, command.Op{
					Put: &command.PutRequest{Key: []byte{byte(n), byte(key)}, Value: make([]byte, 256)},
				})
			}
			run.entries = append(run.entries, entry(command.Command{Txn: puts}))
		}

		run.entries = append(run.entries, entry(command.Command{
			Compact: &command.Compaction{Revision: store.Revision()},
		}))
		a.queue(run)
		if _, err := a.Run(); err != nil {
			t.Fatal(err)
		}
	}

	const iterations, events = 50, 50 * 8 * 64
	for range iterations {
		iterate()
	}

	// Make sure that the compactions have taken effect.
	if at := store.Compacted(); at < 8*(iterations-2) {
		t.Fatalf("compacted revision = %d of %d, want at least %d", at, store.Revision(), 8*(iterations-2))
	}

	// Count how much compacted history the iterations have left behind. Each GC call removes up to gcIdleEvents events.
	// If the iterations did not keep up, nearly all events would be left, so an eighth is a generous limit.
	steps := 1
	for more := true; more; steps++ {
		if more, err = a.GC(); err != nil {
			t.Fatal(err)
		}
	}

	if left := steps * gcIdleEvents; left > events/8 {
		t.Errorf("about %d of %d events were left for idle GC, want at most %d", left, events, events/8)
	}
}
