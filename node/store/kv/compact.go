package kv

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// compact makes all revisions before the given one unreadable. That only changes one number: GC removes the data later.
func (b *batch) compact(c *Compaction) error {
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

// purgeStep is one step of GC: the rows to remove, and the last event of each key in the removed blocks.
type purgeStep struct {
	rows   [][]byte // keys of the blocks, and of the separated values that their events have replaced
	newest map[string]Event
	upTo   Revision
	events int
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
	return min(m.compacted-1, Revision(s.retainedAfter.Load()))
}

// GC purges history that a compaction made unreadable: blocks with about the given number of events, and at least one
// block. more is false once everything is purged. Only the applying goroutine may call it, and should do so when it is
// idle. No read can see a difference, and members may differ in their progress. It returns ErrClosed, ErrCorrupt or an
// error of the disk.
func (s *Store) GC(events int) (more bool, err error) {
	if s.gen == nil {
		return false, ErrClosed
	}
	upTo := s.purgeable(s.meta)
	if upTo <= s.meta.purged {
		return s.purgeReplaced(events)
	}

	s.metrics.purging()
	step, more, err := s.nextPurge(upTo, events)
	if err != nil {
		return false, err
	}

	m := s.meta
	m.purged = step.upTo
	if !more {
		m.purged = upTo
	}
	if err := s.commitPurge(step, m); err != nil {
		return false, err
	}
	s.metrics.purged(step.events, more)
	s.purgeSteps.Add(1)

	if !more && s.hasTombstones {
		s.hasTombstones, err = anyTombstone(s.gen.db)
	}

	if more || err != nil {
		return more, err
	}
	return s.purgeReplaced(events)
}

// nextPurge collects the next blocks that have no event after a revision.
func (s *Store) nextPurge(upTo Revision, events int) (step purgeStep, more bool, err error) {
	step.newest, step.upTo = map[string]Event{}, s.meta.purged

	err = eachBlock(s.gen.db, s.meta.purged, func(last eventPosition, block []byte) error {
		if last.revision > upTo {
			return errStop
		}
		if step.events >= events && step.events > 0 {
			more = true
			return errStop
		}

		step.rows = append(step.rows, rowHistory(last))
		step.upTo = last.revision

		return EachEvent(bytes.Clone(block), func(e Event) bool {
			step.newest[string(e.KV.Key)] = e
			if e.prevSeparated {
				step.rows = append(step.rows, rowValue(nil, e.PrevRevision, e.KV.Key))
			}
			step.events++
			return true
		})
	})

	return step, more, withoutStop(err)
}

func (s *Store) commitPurge(step purgeStep, m meta) error {
	rows := rowWriter{Batch: s.gen.db.NewBatch(1024 + 64*len(step.newest))}
	defer rows.Close()

	for _, row := range step.rows {
		rows.delete(row)
	}

	l := newLookup()
	l.db, l.hasTombstones = s.gen.db, s.hasTombstones
	defer l.close()

	// sorted, so that the first error does not depend on map order
	for _, key := range slices.Sorted(maps.Keys(step.newest)) {
		e := step.newest[key]
		if err := s.purgeEvent(&rows, l, []byte(key), &e); err != nil {
			return err
		}
	}

	rows.set(rowApplied(), m.append(nil))
	if err := s.commit(&rows, m, nil); err != nil {
		return fmt.Errorf("remove compacted history from the store: %w", err)
	}
	return nil
}

// purgeEvent keeps the version of a purged event if a read at the compacted revision still needs it, that is if it is
// not the key's newest version. It removes the tombstone of a purged deletion if the key does not exist again.
func (s *Store) purgeEvent(rows *rowWriter, l *lookup, key []byte, e *Event) error {
	now, cached := s.cache.get(key, s.opts.Hash(key))
	if !cached { // and it is not added to the cache, which is for keys that are written often
		var err error
		if now, err = l.newestMeta(key); err != nil {
			return err
		}
	}

	isNewest := now.mod == e.KV.ModRevision && (now.version == 0) == e.Deletion()
	switch {
	case !e.Deletion() && !isNewest:
		rows.set(rowKept(nil, key), appendStored(nil, &e.KV))
		return nil
	case e.Deletion() && isNewest:
		rows.delete(rowTombstone(nil, key))
	}

	if e.PrevRevision != 0 || e.Deletion() { // row b may hold a put of the deletion's revision
		rows.delete(rowKept(nil, key))
	}
	return nil
}
