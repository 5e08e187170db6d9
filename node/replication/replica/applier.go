package replica

import (
	"fmt"
	"slices"
	"sync"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// Applier applies committed entries to the store. Each iteration applies as many queued entries as fit into one store
// batch. The Replica's owner queues the entries, and a separate goroutine calls Run.
type Applier struct {
	store     *kv.Store
	proposals *proposalTracker
	mu        struct {
		sync.Mutex
		work  []applyWork
		bytes int
	}
	taken  takenEntries
	buffer []kv.Entry // the backing array of taken.entries, kept for reuse
}

// takenEntries are entries that were removed from the queue but are not applied yet. configs holds the membership
// changes among them.
type takenEntries struct {
	entries []kv.Entry
	configs []raft.Entry
}

// next returns the arguments for the next call of kv.Store.Apply, which takes one membership change at a time.
func (t *takenEntries) next() (entries []kv.Entry, config uint64, membership []byte) {
	if len(t.configs) == 0 {
		return t.entries, 0, nil
	}

	entries = t.entries
	if len(t.configs) > 1 {
		entries = entries[:uint64(t.configs[1].Index)-entries[0].Index]
	}
	return entries, uint64(t.configs[0].Index), t.configs[0].Payload
}

// drop removes the first n entries, and returns the index of the last of them.
func (t *takenEntries) drop(n int) raft.Index {
	last := raft.Index(t.entries[n-1].Index)
	t.entries = t.entries[n:]
	if len(t.configs) > 0 && t.configs[0].Index <= last {
		t.configs = t.configs[1:]
	}
	return last
}

// applyWork is one item in the Applier's queue: either consecutive committed entries, or a received snapshot to
// install.
type applyWork struct {
	entries []raft.Entry
	install *kv.Import
}

// ApplyResult reports the applied index after an iteration, and whether the iteration switched to a snapshot.
type ApplyResult struct {
	Index       raft.Index
	Installed   bool
	StateHashes []raft.StateHash // state checksums computed in this iteration
}

// maxApplyBytes limits the size of a store batch. Once its payload exceeds this size, take adds no more work items.
const maxApplyBytes = 4 << 20

func (a *Applier) queue(work applyWork) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.work = append(a.mu.work, work)
	a.mu.bytes += raft.PayloadBytes(work.entries)
}

// backlog returns the number of payload bytes that are waiting to be applied.
func (a *Applier) backlog() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.bytes
}

// Run performs one iteration. The result's Index is 0 if there was nothing to do. Errors come from the store, and the
// member must stop after any error.
func (a *Applier) Run() (ApplyResult, error) {
	if len(a.taken.entries) == 0 {
		if install := a.take(); install != nil {
			return a.install(install)
		}
		if len(a.taken.entries) == 0 {
			return ApplyResult{}, nil
		}
		a.proposals.markUnneededAnswers(a.taken.entries)
	}

	// Return after one store batch, so that reads do not wait for entries beyond their read index.
	n, err := a.apply(a.taken.next())
	if err != nil {
		return ApplyResult{}, err
	}

	return ApplyResult{Index: a.taken.drop(n), StateHashes: stateHashes(a.store)}, nil
}

// install switches the store to a received snapshot.
func (a *Applier) install(snapshot *kv.Import) (ApplyResult, error) {
	if err := a.store.Switch(snapshot); err != nil {
		return ApplyResult{}, fmt.Errorf("switch the store to a received snapshot: %w", err)
	}

	return ApplyResult{
		Index:       raft.Index(a.store.Applied().Index),
		Installed:   true,
		StateHashes: stateHashes(a.store),
	}, nil
}

// apply applies as many entries as the store accepts at once, and delivers their results to the waiting proposals.
func (a *Applier) apply(entries []kv.Entry, config uint64, membership []byte) (n int, err error) {
	results, err := a.store.Apply(entries, config, membership)
	if err != nil {
		return 0, fmt.Errorf("apply entries %d to %d to the store: %w",
			entries[0].Index, entries[len(entries)-1].Index, err)
	}

	for i := range results {
		if entries[i].Command != nil {
			a.proposals.applied(results[i].ID, results[i])
		}
	}

	// Run GC after delivering the results, so that these clients do not wait for it. GC must run in every iteration,
	// because the applier is never idle under steady load, and compacted history would pile up.
	if _, err := a.store.GC(gcFactor * a.store.AddedEvents()); err != nil {
		return 0, fmt.Errorf("remove compacted history after entry %d: %w", entries[len(results)-1].Index, err)
	}
	return len(results), nil
}

// gcFactor is the number of compacted history events that an iteration removes for each event that it adds. It is
// greater than one, so that history is removed faster than it grows. gcIdleEvents is the number of events that one GC
// call removes while there is nothing to apply.
const (
	gcFactor     = 2
	gcIdleEvents = 256
)

// GC removes some of the compacted history. The applier's goroutine calls it when there is nothing to apply. more
// reports whether compacted history remains. As with Run, the member must stop after an error.
func (a *Applier) GC() (more bool, err error) {
	more, err = a.store.GC(gcIdleEvents)
	if err != nil {
		return more, fmt.Errorf("remove compacted history: %w", err)
	}
	return more, nil
}

// stateHashes returns the state checksums that the store has computed since the last call.
func stateHashes(store *kv.Store) []raft.StateHash {
	var all []raft.StateHash
	for _, p := range store.TakeStateHashes() {
		all = append(all, raft.StateHash{Index: raft.Index(p.Index), Sum: p.Sum})
	}
	return all
}

// take removes the next work from the queue. If that is a snapshot, take returns it. Otherwise it moves as many entries
// as fit into a.taken, and returns nil.
func (a *Applier) take() (install *kv.Import) {
	a.mu.Lock()
	defer a.mu.Unlock()

	work := a.mu.work
	if len(work) > 0 && work[0].install != nil {
		install = work[0].install
		a.mu.work = slices.Delete(work, 0, 1)
		return install
	}

	a.taken = takenEntries{entries: a.buffer[:0]}
	used, bytes := 0, 0
	// Stop at a snapshot: the entries before it belong to the old state, and the entries after it to the new state.
	for used < len(work) && work[used].install == nil && bytes <= maxApplyBytes {
		for _, e := range work[used].entries {
			entry := kv.Entry{Index: uint64(e.Index), Term: uint64(e.Term)}
			switch e.Kind {
			case raft.EntryCommand:
				entry.Command = e.Payload
			case raft.EntryMembership:
				a.taken.configs = append(a.taken.configs, e)
			}
			a.taken.entries = append(a.taken.entries, entry)
		}
		bytes += raft.PayloadBytes(work[used].entries)
		used++
	}

	a.mu.work = slices.Delete(work, 0, used)
	a.mu.bytes -= bytes
	a.buffer = a.taken.entries
	return nil
}
