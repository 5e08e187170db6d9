package kv

import (
	"fmt"
	"math"
)

// purgeReplaced is the last part of GC. The events at the compacted revision stay for watchers, but no read needs the
// versions that they replaced. Without it, a deletion and a compaction at its revision would free nothing until the
// next write, which a full disk may refuse. Its progress is not stored: it starts again when the store opens.
func (s *Store) purgeReplaced(events int) (more bool, err error) {
	at := s.meta.compacted
	done := eventPosition{at, math.MaxUint32}
	if s.replacedUpTo == done || s.meta.purged < at-1 || at <= 0 {
		return false, nil
	}

	from := eventPosition{revision: at}
	if s.replacedUpTo.revision == at {
		from.sub = s.replacedUpTo.sub
	}

	found, next, err := s.findReplaced(from, events)
	if err == nil && len(found) > 0 {
		err = s.removeExisting(found)
	}
	if err != nil {
		return false, fmt.Errorf("remove compacted history from the store: %w", err)
	}

	s.replacedUpTo = next
	return next != done, nil
}

// findReplaced returns the keys of the rows that may hold versions which were replaced by about that many events of one
// revision, and the position at which to continue. After the last event its number is math.MaxUint32.
func (s *Store) findReplaced(from eventPosition, events int) (rows [][]byte, next eventPosition, err error) {
	next = eventPosition{from.revision, math.MaxUint32}
	seen := 0

	end := []byte{prefixHistory + 1}
	err = eachRow(s.gen.db.NewIter, "history", rowHistory(from), end, func(key, block []byte) error {
		last, err := decodeHistoryKey(key)
		if err != nil {
			return err
		}

		err = EachEvent(block, func(e Event) bool {
			if e.KV.ModRevision != from.revision || e.PrevRevision == 0 {
				return true
			}
			seen++
			rows = append(rows, rowKept(nil, e.KV.Key))
			if e.prevSeparated {
				rows = append(rows, rowValue(nil, e.PrevRevision, e.KV.Key))
			}
			return true
		})

		switch {
		case err != nil:
			return err
		case last.revision > from.revision:
			return errStop
		case seen >= events:
			next.sub = last.sub + 1
			return errStop
		}
		return nil
	})

	return rows, next, withoutStop(err)
}

// removeExisting deletes those of the rows that exist. Deleting a missing row would take disk space.
func (s *Store) removeExisting(keys [][]byte) error {
	rows := rowWriter{Batch: s.gen.db.NewBatch(64 * len(keys))}
	defer rows.Close()

	for _, key := range keys {
		_, closer, err := s.gen.db.Get(key)
		if err != nil {
			return err
		}
		if closer == nil {
			continue
		}

		rows.delete(key)
		if err := closer.Close(); err != nil {
			return err
		}
	}

	defer s.purgeSteps.Add(1)
	return s.commit(&rows, s.meta, nil)
}
