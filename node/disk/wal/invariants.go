package wal

import (
	"errors"
	"fmt"
)

// CheckInvariants verifies that the in-memory index is consistent, and returns the first violation.
//
// The index is a list of runs, each of which locates consecutive entries in a segment (log file). An entry is "lost" if
// its content is damaged. Its run then holds a placeholder with the entry's position. A "fill" is a later record that
// has repaired a lost entry. The invariants are:
//
//   - The runs cover every index from the log start to the last index, without gaps or overlaps.
//   - A lost or filled entry has a run of its own.
//   - No entry that the store has already applied (Options.Covered) counts as lost.
//   - The segments that a run needs exist.
//   - run.origin, the oldest segment that a run needs, never decreases from one run to the next.
//
// CheckInvariants does not read from disk. Only the writing goroutine may call it. It returns nil for a log that has
// failed or is closed.
func (l *Log) CheckInvariants() error {
	if l.failed != nil {
		return nil
	}
	l.mu.RLock()
	defer l.mu.RUnlock()

	previous := run{last: l.start.Position.Index}
	for i, r := range l.mu.runs {
		if i == 0 { // a compaction may have removed the start of the first run
			r.first = max(r.first, previous.last+1)
		}
		if err := l.checkRunLocked(r, previous); err != nil {
			return fmt.Errorf("log %s, entries %d to %d: %w", l.dir, r.first, r.last, err)
		}
		previous = r
	}

	if l.mu.start != l.start.Position || previous.last != l.lastIndex {
		return fmt.Errorf("log %s leads from %v to entry %d, but its index from %v to entry %d",
			l.dir, l.start.Position, l.lastIndex, l.mu.start, previous.last)
	}
	return nil
}

// checkRunLocked checks one run, given the run before it.
func (l *Log) checkRunLocked(r, previous run) error {
	isLost := r.lost != nil
	switch {
	case r.first != previous.last+1 || r.last < r.first:
		return fmt.Errorf("they do not follow entry %d", previous.last)
	case (isLost || r.fill) && r.first != r.last:
		return errors.New("they share one placeholder or fill")
	case isLost && r.lost.Index != r.first:
		return fmt.Errorf("their placeholder has the position %v", r.lost.Position())
	case isLost && r.first <= l.opts.Covered.Position.Index:
		return errors.New("they are lost, although the store covers them")
	case r.origin < previous.origin:
		return fmt.Errorf("they need segment %d, which is older than segment %d", r.origin, previous.origin)
	case l.mu.segments[r.origin] == nil, !isLost && l.mu.segments[r.segment] == nil:
		return errors.New("a segment that they need is missing")
	}
	return nil
}
