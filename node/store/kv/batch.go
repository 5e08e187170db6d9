package kv

import (
	"fmt"
	"maps"
	"slices"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// batch collects the changes of consecutive log entries, which are committed atomically. The store has a single batch,
// which it reuses.
type batch struct {
	s           *Store
	meta        meta
	keys        *mvcc.Batch
	windows     map[uint64]window // by proposing member: which of its commands were applied, to detect duplicates
	leases      leaseChanges
	leaseCounts leaseCounts // deltas to Store.leaseCounts
	auth        *auth.State
	authRow     auth.Encoder
	timeSpans   []timeSpan        // the spans that the batch has ended
	origin      *Origin           // set if the batch begins a new cluster
	staged      map[uint64][]byte // the steps that the batch has staged, by number
	resets      bool              // the last entry is a command.Reset
	answerBytes int               // total size of the entries' responses and staged steps
	commands    command.Decoder   // holds the decompressed values of the entries
	planner     planner           // of the current transaction
	row, buf    []byte            // scratch
}

// begin resets the batch to the store's current state.
func (b *batch) begin() {
	b.meta = b.s.meta
	b.auth = b.s.Auth()
	b.keys = b.s.keys.Begin(&b.meta.State)
	b.leaseCounts = leaseCounts{}
	b.end()
}

// end drops all references to the entries' data, so that it can be garbage collected.
func (b *batch) end() {
	b.keys.End()
	b.commands.Reset()
	b.leases.clear()
	clear(b.windows)
	clear(b.staged)
	b.resets = false
	b.answerBytes = 0
	b.origin = nil
	b.timeSpans = b.timeSpans[:0]
}

// maxBatchBytes is the approximate size of writes and responses at which a batch ends after the current entry. A
// command can write and return far more than the size of its entry: its values may be compressed, and it may reuse an
// existing value, delete a range, or read.
const maxBatchBytes = 4 << 20

// full reports whether the batch must end. Besides its size, a huge range deletion ends it. Such a deletion does not
// fit in memory, so it is written to the database in parts (partial batches), which readers do not see until the batch
// commits.
func (b *batch) full() bool {
	return b.keys.Bytes()+b.answerBytes >= maxBatchBytes || b.s.keys.HasPartialBatches()
}

// fill adds the rows for everything except the keys, which package mvcc writes. The rows for users, the cluster version
// and the origin are written only if they have changed. The first batch of a store always writes the version.
func (b *batch) fill(rows *engine.Writer) {
	if b.auth != b.s.Auth() {
		rows.Set(rowAuth(), b.authRow.Encode(b.auth))
	}
	if b.s.meta.Index == 0 || b.meta.version != b.s.meta.version {
		rows.Set(rowVersion(), b.meta.versionRow())
	}
	if b.origin != nil {
		rows.Set(rowOrigin(), b.origin.append(nil))
	}

	for _, span := range b.timeSpans {
		rows.Set(span.row())
	}

	b.fillLeases(rows)
	b.fillStaged(rows)
	// To avoid allocations, each of the remaining rows is built in b.buf, as the key followed by the value.
	for _, origin := range sortedKeys(make([]uint64, 0, 8), b.windows) {
		key, w := rowWindow(origin), b.windows[origin]
		b.buf = w.appendTo(append(b.buf[:0], key...))
		rows.Set(b.buf[:len(key)], b.buf[len(key):])
	}

	key := rowApplied()
	b.buf = b.meta.append(append(b.buf[:0], key...))
	rows.Set(b.buf[:len(key)], b.buf[len(key):])
}

// sortedKeys returns the keys of m in order. It uses the capacity of buf, which must be empty.
func sortedKeys[K int64 | uint64, V any](buf []K, m map[K]V) []K {
	for key := range m {
		buf = append(buf, key)
	}
	slices.Sort(buf)
	return buf
}

// commitBatch writes the batch's rows, and publishes the new state to readers and watchers.
//
// It does not sync. The entries are durable in the Raft log, which keeps them until the store has flushed.
func (s *Store) commitBatch(b *batch) error {
	if b.resets {
		return s.commitReset(b)
	}

	// After a partial batch, the events are no longer all in memory. Watchers then get no blocks of encoded events, and
	// read the events from the store instead. The same holds if a standby has begun the revision in an earlier batch.
	hasAllEvents := !s.keys.HasPartialBatches() && s.meta.standby.IsComplete()
	snapshot, err := b.keys.Commit(b.fill)
	if err != nil {
		return fmt.Errorf("commit to the store: %w", err)
	}

	// Permissions are published before the keys. If a batch revokes a role and then puts a secret, a reader that sees
	// the secret must also see the revocation.
	authChanged := s.auth.Swap(b.auth) != b.auth
	s.publish(b.meta, snapshot)

	maps.Copy(s.windows, b.windows)
	s.applyLeases(b)
	s.leaseCounts.apply(&b.leaseCounts)

	if b.origin != nil { // the revision may have jumped, and the leases may have become non-renewable
		s.announceSwitch()
		return nil
	}

	var blocks [][]byte
	if hasAllEvents {
		blocks = b.keys.Blocks()
	}

	// Watchers come last. A client that receives the event of revision 8 may read at 8 at once, and would get
	// ErrFutureRevision if the state were not published yet.
	s.opts.OnChange(Changes{
		Index:       s.meta.Index,
		Term:        s.meta.Term,
		Revision:    s.meta.Revision,
		Compacted:   s.meta.Compacted,
		Blocks:      blocks,
		Leases:      b.leases.changes,
		AuthChanged: authChanged,

		RejectedExpiries: b.leases.rejectedExpiries,
	})
	return nil
}
