package mvcc

import (
	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/engine"
)

// Garbage collection (GC) removes the rows that a compaction has made unreadable, up to the revision State.Purged. Each
// version of a key is a row, and so is each deletion. The store also keeps all events in revision order, packed into
// history blocks. Each event records which version it replaced, so GC reads these blocks, and needs neither lookups nor
// a scan of the keys.
//
// A GC step has two phases. For a key with the versions put@2, put@5 and delete@7:
//
//	sweep   removes replaced versions: put@2 for the event at 5, and put@5 for the event at 7
//	drop    removes old history blocks, together with the rows of their deletions: delete@7
//
// State.swept and State.dropped are the positions in the history at which the two phases continue. A position is a
// revision and the index of an event in it (sub). A block can hold several revisions, and a revision can span several
// blocks. For example, with Purged = 6:
//
//	block   revisions   sweep                      drop
//	A       2 to 4      all events                 removes the block
//	B       5 to 9      the events of 5, 6 and 7   keeps the block, because 7 to 9 are still needed
//
// After the next compaction, the sweep reads B again, and continues at revision 8.
//
// Invariants:
//   - Every version row is either the current version of a key, or will be removed by a stored event.
//   - A block is dropped only after it has been swept. Otherwise the versions that its events replaced would stay
//     forever.
//   - As a result, a deletion is removed only after all earlier versions of its key. Otherwise the key would reappear.
//   - A large value has a separate value row, which exists exactly as long as its version row.

// MaxPurgeBytes limits each phase of a GC step. Once the keys of the deleted rows reach this size, the phase ends after
// the current block.
const MaxPurgeBytes = 512 << 10

// purgeStep is one commit of GC. Its index is the tree of regions, the key ranges whose keys the store counts together.
// Removing deletions can merge small regions.
type purgeStep struct {
	db     engine.DB
	state  *State
	index  indexEdit
	rows   engine.Writer
	row    []byte // scratch
	events int    // events visited in the current phase
	bytes  int    // total key size of the rows deleted in the current phase

	merged []*rangeSlot // slots in the cache of range results, which the merged regions have made invalid

	overheadBytes int64 // of the dropped blocks; see data_size.go
}

// Purge is the result of one GC step.
type Purge struct {
	// Snapshot is the state after the step. The caller must close it.
	Snapshot *Snapshot
	// Swept and Dropped are the numbers of events that the sweep and drop phases visited.
	Swept, Dropped int
}

// IsPurged reports whether GC has finished all work up to the revision upTo. The sweep goes one revision further than
// the drop; see purgeStep.sweep.
func (s *State) IsPurged(upTo Revision) bool {
	return upTo < 1 || (s.swept.revision > upTo+1 && s.dropped.revision > upTo)
}

// DroppedBefore returns the revision that the drop phase has reached. It is never above the compacted revision.
func (s *State) DroppedBefore() Revision { return s.dropped.revision }

// Purge commits one GC step towards state.Purged. Each phase visits about the given number of events, and uses bounded
// memory. state must be a copy of the newest state, and is updated in place. fill adds the caller's own rows to the
// commit.
func (s *Store) Purge(state *State, events int, fill func(*engine.Writer) error) (Purge, error) {
	step := purgeStep{
		db:    s.db,
		state: state,
		index: s.editIndex(),
		rows:  engine.Writer{Batch: s.db.NewBatch(0)},
	}
	defer step.rows.Close()

	if err := step.sweep(events); err != nil {
		return Purge{}, err
	}
	swept := step.events
	if err := step.drop(events); err != nil {
		return Purge{}, err
	}

	step.index.fill(&step.rows)
	if err := fill(&step.rows); err != nil {
		return Purge{}, err
	}
	if err := step.rows.Commit(); err != nil {
		return Purge{}, err
	}

	s.ranges.retire(step.merged)
	s.overheadBytes -= step.overheadBytes
	snapshot := s.takeSnapshot(*state, step.index.root)
	if state.IsPurged(state.Purged) {
		invariants.Check(snapshot.checkIfSmall)
	}
	return Purge{Snapshot: snapshot, Swept: swept, Dropped: step.events}, nil
}

// sweep removes the versions that the next events replaced.
//
// It goes one revision beyond State.Purged, which is the last revision whose events may be removed. The events of the
// following revision stay, but no read needs the versions that they replaced. Without this, a user who deletes keys and
// compacts at that revision would free nothing until the next write. On a full disk, that write may be rejected.
func (p *purgeStep) sweep(events int) error {
	from, upTo := p.state.swept, p.state.Purged+1
	// Set the position that is right if the phase finishes. If it stops at a limit instead, runPhase overwrites it.
	p.state.swept = eventPosition{revision: upTo + 1}

	return p.runPhase(from, events, &p.state.swept, func(last eventPosition, block []byte) error {
		err := EachEvent(block, func(e Event) bool {
			p.events++
			// The block may begin with events that were swept before. Removing their versions again would subtract them
			// from UsedBytes twice.
			if revision := e.KV.ModRevision; from.revision <= revision && revision <= upTo {
				p.removeVersion(e.KV.Key, e.replaced)
			}
			return e.KV.ModRevision <= upTo
		})
		if err == nil && last.revision > upTo {
			return engine.ErrStop
		}
		return err
	})
}

// drop removes the next history blocks that have been swept and contain no event after State.Purged. It also removes
// the version rows of the deletions in those blocks.
func (p *purgeStep) drop(events int) error {
	from := p.state.dropped
	// As in sweep, assume that the phase will finish.
	p.state.dropped = eventPosition{revision: p.state.Purged + 1}

	return p.runPhase(from, events, &p.state.dropped, func(last eventPosition, block []byte) error {
		switch {
		case last.revision > p.state.Purged:
			return engine.ErrStop
		// This block is not fully swept yet, so the next step must continue with it.
		case !last.before(p.state.swept):
			p.state.dropped = last
			return engine.ErrStop
		}

		// A block's row key is the position of its last event.
		p.row = last.append(p.row[:0])
		p.rows.DeleteSized(p.row, len(block))
		p.state.UsedBytes -= blockRowBytes(block)
		p.overheadBytes += p.index.opts.overheadOf(block)

		return EachEvent(block, func(e Event) bool {
			p.events++
			if e.Deletion() {
				p.removeVersion(e.KV.Key, versionLocation{revision: e.KV.ModRevision})
				p.merged = append(p.merged, p.index.removeDeletion(&e.KV)...)
			}
			return true
		})
	})
}

// runPhase calls f with each block and the position of that block's last event, starting at from, until f returns an
// error. engine.ErrStop ends the phase without an error.
//
// runPhase stops early once the phase has visited the given number of events or reached MaxPurgeBytes. Only in that
// case does it set *next, to the position at which the next step continues.
func (p *purgeStep) runPhase(
	from eventPosition,
	events int,
	next *eventPosition,
	f func(last eventPosition, block []byte) error,
) error {
	p.events, p.bytes = 0, 0
	return engine.WithoutStop(eachBlock(p.db, from, func(last eventPosition, block []byte) error {
		if err := f(last, block); err != nil {
			return err
		}
		if p.events < events && p.bytes < MaxPurgeBytes {
			return nil
		}

		*next = eventPosition{revision: last.revision, sub: last.sub + 1}
		return engine.ErrStop
	}))
}

// removeVersion deletes the version row of v and its value row, if any. It does nothing if v is zero.
func (p *purgeStep) removeVersion(key []byte, v versionLocation) {
	if v.revision == 0 {
		return
	}

	p.row = VersionRow(p.row[:0], key, v.revision)
	p.rows.Delete(p.row)
	p.bytes += len(p.row)
	if v.separated {
		p.row = ValueRow(p.row[:0], v.revision, key)
		p.rows.DeleteSized(p.row, int(v.valueBytes))
		p.bytes += len(p.row)
	}
	p.state.UsedBytes -= v.rowBytes(key)
}
