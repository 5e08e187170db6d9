package replica

import (
	"fmt"
	"slices"
	"sync"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// Applier applies committed entries to the store: everything that was queued since its last turn in one store batch, up
// to a limit in bytes. The owner of the Replica queues entries, and the applier's own goroutine calls Run.
type Applier struct {
	store     *kv.Store
	proposals *proposalTracker
	mu        struct {
		sync.Mutex
		work  []applyWork
		bytes int
	}
	entries []kv.Entry // of the last turn, reused
}

// applyWork is a run of committed entries, or a switch to a received snapshot.
type applyWork struct {
	entries []raft.Entry
	install *kv.Import
}

// ApplyResult reports the applied index after a turn, and whether the turn switched to a snapshot.
type ApplyResult struct {
	Index       raft.Index
	Installed   bool
	StateHashes []raft.StateHash // state checksums computed in this turn
}

// maxApplyBytes bounds the payload of one store batch.
const maxApplyBytes = 4 << 20

func (a *Applier) queue(work applyWork) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.work = append(a.mu.work, work)
	a.mu.bytes += raft.PayloadBytes(work.entries)
}

// backlog returns the payload that waits to be applied, in bytes.
func (a *Applier) backlog() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.bytes
}

// Run takes one turn. It returns a zero Index if there was nothing to do. It returns the errors of the store, after
// which the member must stop.
func (a *Applier) Run() (ApplyResult, error) {
	install, entries, config, membership := a.take()
	if install != nil {
		if err := a.store.Switch(install); err != nil {
			return ApplyResult{}, fmt.Errorf("switch the store to a received snapshot: %w", err)
		}
		return ApplyResult{
			Index:       raft.Index(a.store.Applied().Index),
			Installed:   true,
			StateHashes: stateHashes(a.store),
		}, nil
	}

	if len(entries) == 0 {
		return ApplyResult{}, nil
	}

	a.proposals.answers(entries)
	for rest := entries; len(rest) > 0; {
		n, err := a.apply(rest, config, membership)
		if err != nil {
			return ApplyResult{}, err
		}
		rest = rest[n:]
	}

	return ApplyResult{Index: raft.Index(entries[len(entries)-1].Index), StateHashes: stateHashes(a.store)}, nil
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

	if _, err := a.store.GC(gcFactor * a.store.AddedEvents()); err != nil {
		return 0, fmt.Errorf("remove compacted history after entry %d: %w", entries[len(results)-1].Index, err)
	}
	return len(results), nil
}

// gcFactor is how many events of compacted history a turn removes for each one that it adds: more than one, so that
// history is removed faster than it grows. gcIdleEvents is how many a turn removes if there is nothing to apply.
const (
	gcFactor     = 2
	gcIdleEvents = 256
)

// GC removes some of the compacted history. The applier's goroutine calls it when there is nothing to apply. more is
// set if some is left. Errors as for Run.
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

// take removes the work of the next turn from the queue: one switch to a snapshot, or as many entries as fit.
func (a *Applier) take() (install *kv.Import, entries []kv.Entry, config uint64, membership []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()

	work := a.mu.work
	if len(work) > 0 && work[0].install != nil {
		install = work[0].install
		a.mu.work = slices.Delete(work, 0, 1)
		return install, nil, 0, nil
	}

	entries = a.entries[:0]
	used, bytes := 0, 0
	for used < len(work) && work[used].install == nil && bytes <= maxApplyBytes {
		for _, e := range work[used].entries {
			entry := kv.Entry{Index: uint64(e.Index), Term: uint64(e.Term)}
			switch e.Kind {
			case raft.EntryCommand:
				entry.Command = e.Payload
			case raft.EntryMembership:
				config, membership = uint64(e.Index), e.Payload
			}
			entries = append(entries, entry)
		}
		bytes += raft.PayloadBytes(work[used].entries)
		used++
	}

	a.mu.work = slices.Delete(work, 0, used)
	a.mu.bytes -= bytes
	a.entries = entries
	return nil, entries, config, membership
}
