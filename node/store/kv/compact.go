package kv

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// compact makes all revisions before c.Revision unreadable. It only records that revision, and adds the change to the
// state hash that members compare. Garbage collection (GC) later "purges" the compacted data, that is, deletes it.
func (b *batch) compact(c *command.Compaction) error {
	switch {
	case c.Revision <= b.meta.Compacted:
		return fmt.Errorf("compact at revision %d, already compacted at %d: %w",
			c.Revision, b.meta.Compacted, ErrCompacted)
	case c.Revision > b.meta.Revision:
		return fmt.Errorf("compact at revision %d, the newest is %d: %w",
			c.Revision, b.meta.Revision, ErrFutureRevision)
	}
	b.meta.Compacted = c.Revision
	b.meta.hashRow(&b.buf, []byte{mvcc.KindHistory}, binary.BigEndian.AppendUint64(nil, uint64(c.Revision)))
	return nil
}

// AddedEvents returns the number of events that the last Apply added to the history. Only the applying goroutine may
// call it.
func (s *Store) AddedEvents() int { return s.addedEvents }

// RetainAfter tells GC (garbage collection) to keep all events after the given revision, even if they are compacted.
// Clients cannot read such events, but View.RetainedEvents can, for the continuous backup.
func (s *Store) RetainAfter(revision Revision) { s.retainedAfter.Store(int64(revision)) }

// purgeable returns the newest revision whose events GC may purge. That is the revision before the compacted one,
// because a watcher may still start at the compacted revision, or the revision from RetainAfter if that is older. It
// never falls below m.Purged, the target of earlier GC steps.
func (s *Store) purgeable(m meta) Revision {
	return max(min(m.Compacted-1, Revision(s.retainedAfter.Load())), m.Purged)
}

// Purged reports whether GC has nothing left to do: all compacted history is purged, retained, or blocked by
// corruption.
func (s *Store) Purged() bool {
	p := s.published.Load()
	if p.gen != nil && p.gen.purgeBlocked.Load() {
		return true
	}

	return p.meta.IsPurged(s.purgeable(p.meta))
}

// GC purges compacted history. One call removes about the given number of events, and at least one block of them. more
// is false once everything is purged. Only the applying goroutine may call GC, and it should do so when idle. GC is
// invisible to reads, and members may differ in their progress. It returns ErrClosed or an I/O error.
//
// At a corrupt history block, GC stops permanently, because the versions that the block's events replaced are unknown.
// That only wastes space, so the store keeps running.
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

// purgeSome runs one GC step, and returns the approximate number of purged events. The step's rows are committed
// together with the updated metadata. A step first deletes the key versions that compacted events have replaced
// (sweep), and then the events themselves (drop). Each phase visits about the given number of events.
func (s *Store) purgeSome(events int) (int, error) {
	s.metrics.purging()
	m := s.meta
	m.Purged = s.purgeable(m)

	step, err := s.keys.Purge(&m.State, events, func(rows *engine.Writer) error {
		rows.Set(rowApplied(), m.append(nil))
		return dropTimeSpans(s.gen.db, rows, s.meta.DroppedBefore(), m.DroppedBefore())
	})
	if err != nil {
		return 0, err
	}
	s.publish(m, step.Snapshot)

	s.metrics.purged(step.Dropped, !s.Purged())
	s.purgeSteps.Add(1)
	return max(step.Swept, step.Dropped), nil
}
