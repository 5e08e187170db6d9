package kv

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"raftsman.dev/node/store/kv/engine"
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
	bytes  int // about how much memory the step takes
}

const (
	// maxPurgeBytes is the memory, in bytes, at which a step of GC ends with the current block.
	maxPurgeBytes = 2 << 20
	// purgeOverhead is about how many bytes an event takes in a step besides its key and value.
	purgeOverhead = 512
)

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
	if err := s.checkWritable(); err != nil {
		return false, err
	}

	for left := events; ; {
		purged, more, err := s.purgeSome(left)
		if err != nil {
			return false, err
		}
		if !more {
			return s.purgeReplaced(min(events, maxPurgeBytes/purgeOverhead))
		}

		left -= purged
		if left <= 0 {
			return true, nil
		}
	}
}

// purgeSome is GC for one step, whose memory is bounded. It returns the number of purged events.
func (s *Store) purgeSome(events int) (purged int, more bool, err error) {
	if s.Purged() {
		return 0, false, nil
	}

	s.metrics.purging()
	upTo := max(s.purgeable(s.meta), s.meta.purged)
	step, more, err := s.nextPurge(upTo, events)
	if err != nil {
		return 0, false, err
	}

	m := s.meta
	m.purged = step.upTo
	if !more {
		m.purged = upTo
	}
	if more {
		s.purgeUnfinished.Store(true)
	}
	if err := s.commitPurge(step, m); err != nil {
		return 0, false, err
	}
	s.purgeUnfinished.Store(more)
	s.metrics.purged(step.events, more)
	s.purgeSteps.Add(1)

	if !more && s.hasTombstones {
		s.hasTombstones, err = anyTombstone(s.gen.db)
	}

	return step.events, more, err
}

// anyBlockUpTo reports whether the history has a block without events after a revision.
func anyBlockUpTo(r engine.Reader, at Revision) (bool, error) {
	last, block, err := readBlock(r, eventPosition{revision: at})
	return block != nil && last.revision <= at, err
}

// nextPurge collects the next blocks that have no event after a revision.
func (s *Store) nextPurge(upTo Revision, events int) (step purgeStep, more bool, err error) {
	step.newest, step.upTo = map[string]Event{}, s.meta.purged

	err = eachBlock(s.gen.db, eventPosition{revision: s.meta.purged}, func(last eventPosition, block []byte) error {
		if last.revision > upTo {
			return errStop
		}
		full := step.events >= events || step.bytes >= maxPurgeBytes
		if full && step.events > 0 {
			more = true
			return errStop
		}

		step.rows = append(step.rows, rowHistory(last))
		step.upTo = last.revision
		step.bytes += len(block)

		return EachEvent(bytes.Clone(block), func(e Event) bool {
			step.newest[string(e.KV.Key)] = e
			if e.prevSeparated {
				step.rows = append(step.rows, rowValue(nil, e.PrevRevision, e.KV.Key))
			}
			step.events++
			step.bytes += purgeOverhead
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
	l.open(s.gen.db, s.hasTombstones)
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
