package kv

import (
	"fmt"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// compact makes all revisions before the given one unreadable. That only changes one number: GC removes the data later.
func (b *batch) compact(c *command.Compaction) error {
	switch {
	case c.Revision <= b.meta.compacted:
		return fmt.Errorf("compact at revision %d, already compacted at %d: %w",
			c.Revision, b.meta.compacted, ErrCompacted)
	case c.Revision > b.meta.revision:
		return fmt.Errorf("compact at revision %d, the newest is %d: %w",
			c.Revision, b.meta.revision, ErrFutureRevision)
	}
	b.meta.compacted = c.Revision
	b.meta.hashRow(&b.buf, []byte{prefixHistory}, rowHistory(eventPosition{revision: c.Revision}))
	return nil
}

// AddedEvents returns the number of events that the last Apply added to the history. Only the applying goroutine may
// call it.
func (s *Store) AddedEvents() int { return s.batch.history.events }

// RetainAfter lets GC purge compacted history only up to a revision. Later events stay available to
// View.RetainedEvents, although clients cannot read them.
func (s *Store) RetainAfter(revision Revision) { s.retainedAfter.Store(int64(revision)) }

// purgeable returns the newest revision whose events GC may purge. Events at the compacted revision stay, because a
// watcher may start there.
func (s *Store) purgeable(m meta) Revision {
	return max(min(m.compacted-1, Revision(s.retainedAfter.Load())), m.purged)
}

// Purged reports whether all history that compactions made unreadable has been purged, unless it is retained or
// damaged.
func (s *Store) Purged() bool {
	p := s.published.Load()
	if p.gen != nil && p.gen.purgeBlocked.Load() {
		return true
	}

	m := p.meta
	upTo := s.purgeable(m)
	return upTo < 1 || (m.swept.revision > upTo+1 && m.dropped.revision > upTo)
}

// GC purges history that a compaction made unreadable: about the given number of events, and at least one block of
// them. more is false once everything is purged. Only the applying goroutine may call it, and should do so when it is
// idle. No read can see a difference, and members may differ in their progress. It returns ErrClosed or an error of the
// disk. At a damaged block of the history it stops for good, because the versions that this block has replaced are
// unknown. That costs only space, so the store continues.
func (s *Store) GC(events int) (more bool, err error) {
	if err := s.checkWritable(); err != nil {
		return false, err
	}

	for left := max(events, 1); left > 0 && !s.Purged(); {
		purged, err := s.purgeSome(left)
		if s.gen.noteDamage(err) {
			s.gen.purgeBlocked.Store(true)
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("remove compacted history from the store: %w", err)
		}
		left -= purged
	}
	return !s.Purged(), nil
}

// maxPurgeBytes is the size of the deleted rows' keys at which each part of a step of GC ends with the current block.
const maxPurgeBytes = 512 << 10

// purgeStep is one commit of GC.
type purgeStep struct {
	db     engine.DB
	meta   meta
	rows   rowWriter
	row    []byte // scratch
	events int    // that the current part has visited
	bytes  int    // of the keys of the rows that the current part has deleted
}

// purgeSome is GC for one step, whose memory is bounded. It returns about how many events it has purged.
func (s *Store) purgeSome(events int) (int, error) {
	s.metrics.purging()
	step := purgeStep{db: s.gen.db, meta: s.meta, rows: rowWriter{Batch: s.gen.db.NewBatch(0)}}
	defer step.rows.Close()
	step.meta.purged = s.purgeable(s.meta)

	if err := step.sweep(events); err != nil {
		return 0, err
	}
	swept := step.events
	if err := step.drop(events); err != nil {
		return 0, err
	}

	step.rows.set(rowApplied(), step.meta.append(nil))
	if err := s.commit(&step.rows, step.meta, nil); err != nil {
		return 0, err
	}

	s.metrics.purged(step.events, !s.Purged())
	s.purgeSteps.Add(1)
	return max(swept, step.events), nil
}

// sweep removes the versions that the next events have replaced. It goes one revision beyond the purged one: the events
// of that revision stay, but no read needs what they replaced. Otherwise a deletion and a compaction at its revision
// would free nothing until the next write, which a full disk may refuse.
func (p *purgeStep) sweep(events int) error {
	from, upTo := p.meta.swept, p.meta.purged+1
	p.meta.swept = eventPosition{revision: upTo + 1}

	return p.eachBlock(from, events, &p.meta.swept, func(last eventPosition, block []byte) error {
		err := EachEvent(block, func(e Event) bool {
			p.events++
			if revision := e.KV.ModRevision; from.revision <= revision && revision <= upTo {
				p.removeVersion(e.KV.Key, e.replaced)
			}
			return e.KV.ModRevision <= upTo
		})
		if err == nil && last.revision > upTo {
			return errStop
		}
		return err
	})
}

// drop removes the next blocks that are swept and have no event after the purged revision, with the rows of their
// deletions.
func (p *purgeStep) drop(events int) error {
	from := p.meta.dropped
	p.meta.dropped = eventPosition{revision: p.meta.purged + 1}

	return p.eachBlock(from, events, &p.meta.dropped, func(last eventPosition, block []byte) error {
		switch {
		case last.revision > p.meta.purged:
			return errStop
		case !last.before(p.meta.swept):
			p.meta.dropped = last
			return errStop
		}

		p.row = last.append(p.row[:0])
		p.rows.deleteSized(p.row, len(block))
		p.meta.usedBytes -= blockRowBytes(block)

		return EachEvent(block, func(e Event) bool {
			p.events++
			if e.Deletion() {
				p.removeVersion(e.KV.Key, versionPlace{revision: e.KV.ModRevision})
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
	return withoutStop(eachBlock(p.db, from, func(last eventPosition, block []byte) error {
		if err := f(last, block); err != nil {
			return err
		}
		if p.events < events && p.bytes < maxPurgeBytes {
			return nil
		}

		*next = eventPosition{revision: last.revision, sub: last.sub + 1}
		return errStop
	}))
}

// removeVersion deletes the rows of a version, if there is one.
func (p *purgeStep) removeVersion(key []byte, v versionPlace) {
	if v.revision == 0 {
		return
	}

	p.row = rowKey(p.row[:0], key, v.revision)
	p.rows.delete(p.row)
	p.bytes += len(p.row)
	if v.separated {
		p.row = rowValue(p.row[:0], v.revision, key)
		p.rows.deleteSized(p.row, int(v.valueBytes))
		p.bytes += len(p.row)
	}
	p.meta.usedBytes -= v.rowBytes(key)
}
