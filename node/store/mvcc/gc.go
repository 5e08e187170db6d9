package mvcc

import (
	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/engine"
)

// The package doc shows which rows GC removes. It follows the events, so it needs no lookup and no scan of the keys.
//
// Invariants:
//   - Every row k is the present version of a key, or a stored event will remove it.
//   - A block is dropped only after it is swept. Otherwise the versions that it has replaced would stay for ever.
//   - So a deletion is removed only after all versions before it. Otherwise the key would reappear.
//   - A row v exists exactly as long as its row k.

// MaxPurgeBytes is the size of the deleted rows' keys at which each part of a step of GC ends with the current block.
const MaxPurgeBytes = 512 << 10

// purgeStep is one commit of GC.
type purgeStep struct {
	db     engine.DB
	state  *State
	index  indexEdit
	rows   engine.Writer
	row    []byte // scratch
	events int    // that the current part has visited
	bytes  int    // of the keys of the rows that the current part has deleted

	merged []*rangeSlot // of the regions that the step has merged
}

// Purge is the result of a step of GC.
type Purge struct {
	// Snapshot is the state after the step. The caller must close it.
	Snapshot *Snapshot
	// Swept and Dropped are the numbers of events that the two parts of the step have visited.
	Swept, Dropped int
}

// IsPurged reports whether GC has nothing left to do up to a revision.
func (s *State) IsPurged(upTo Revision) bool {
	return upTo < 1 || (s.swept.revision > upTo+1 && s.dropped.revision > upTo)
}

// Purge commits one step of GC towards state.Purged: about that many events, in bounded memory. state and fill are used
// as in Begin and Batch.Commit.
func (s *Store) Purge(state *State, events int, fill func(*engine.Writer)) (Purge, error) {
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
	fill(&step.rows)
	if err := step.rows.Commit(); err != nil {
		return Purge{}, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, slot := range step.merged {
		s.ranges.drop(slot)
	}
	snapshot := s.snapshotLocked(*state, step.index.root)
	if state.IsPurged(state.Purged) {
		invariants.Check(snapshot.checkIfSmall)
	}
	return Purge{Snapshot: snapshot, Swept: swept, Dropped: step.events}, nil
}

// sweep removes the versions that the next events have replaced. It goes one revision beyond the purged one: the events
// of that revision stay, but no read needs what they replaced. Otherwise a deletion and a compaction at its revision
// would free nothing until the next write, which a full disk may refuse.
func (p *purgeStep) sweep(events int) error {
	from, upTo := p.state.swept, p.state.Purged+1
	p.state.swept = eventPosition{revision: upTo + 1}

	return p.eachBlock(from, events, &p.state.swept, func(last eventPosition, block []byte) error {
		err := EachEvent(block, func(e Event) bool {
			p.events++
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

// drop removes the next blocks that are swept and have no event after the purged revision, with the rows of their
// deletions.
func (p *purgeStep) drop(events int) error {
	from := p.state.dropped
	p.state.dropped = eventPosition{revision: p.state.Purged + 1}

	return p.eachBlock(from, events, &p.state.dropped, func(last eventPosition, block []byte) error {
		switch {
		case last.revision > p.state.Purged:
			return engine.ErrStop
		case !last.before(p.state.swept):
			p.state.dropped = last
			return engine.ErrStop
		}

		p.row = last.append(p.row[:0])
		p.rows.DeleteSized(p.row, len(block))
		p.state.UsedBytes -= blockRowBytes(block)

		return EachEvent(block, func(e Event) bool {
			p.events++
			if e.Deletion() {
				p.removeVersion(e.KV.Key, versionPlace{revision: e.KV.ModRevision})
				p.merged = append(p.merged, p.index.removeDeletion(&e.KV)...)
			}
			return true
		})
	})
}

// eachBlock begins a part of the step, and calls f for the blocks from a position on until f returns an error. If the
// part has visited that many events or is full, it ends earlier, and sets next to the position at which to continue.
func (p *purgeStep) eachBlock(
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

// removeVersion deletes the rows of a version, if there is one.
func (p *purgeStep) removeVersion(key []byte, v versionPlace) {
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
