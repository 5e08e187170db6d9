package mvcc

import (
	"math"

	"raftsman.dev/node/store/command"
)

// Count returns the number of keys in [lo, hi); a nil hi is no upper bound. At the newest revision it scans at most a
// part of two regions.
func (s Reader) Count(lo, hi []byte) (int64, error) {
	keys := Span{lo, hi}
	if err := s.meter.add(command.SeekWork); err != nil || keys.empty() {
		return 0, err
	}

	switch {
	case s.index == nil:
		n, _, err := s.countKeys(keys, math.MaxInt64)
		return n, err
	case s.at != Latest:
		return s.countPast(keys)
	}
	return s.countPresent(keys)
}

// CountWith returns the number of keys in a span after the writes of the batch, and after further writes that the
// caller plans.
func (b *Batch) CountWith(planned *WriteSet, keys Span) (int64, error) {
	n, err := b.Stored().Count(keys.Lo, keys.Hi)
	if err != nil {
		return 0, err
	}

	for _, i := range b.writes.within(keys.Lo, keys.Hi) {
		p := &b.writes.list[i]
		n += addedKeys(&p.before, &p.kv)
	}
	for _, i := range planned.within(keys.Lo, keys.Hi) {
		before, err := b.Newest(planned.key(i))
		if err != nil {
			return 0, err
		}
		n += addedKeys(&before, &planned.list[i].kv)
	}
	return n, nil
}

// addedKeys returns 1 for a write that creates a key, -1 for a write that removes a key, and otherwise 0.
func addedKeys(before *Meta, after *KeyValue) int64 {
	return min(after.Version, 1) - min(before.Version, 1)
}

// countPresent counts a span at the newest revision, whatever the reader's own is.
func (s Reader) countPresent(keys Span) (int64, error) {
	s.at = Latest
	first, beforeFirst := s.index.locate(keys.Lo)
	head, err := s.countWithin(first, keys)
	if err != nil {
		return 0, err
	}

	upToFirst := beforeFirst + first.live
	if keys.Hi == nil {
		return head + s.index.liveKeys() - upToFirst, nil
	}

	last, beforeLast := s.index.locate(keys.Hi)
	if last == first {
		return head, nil
	}
	tail, err := s.countWithin(last, keys)
	return head + beforeLast - upToFirst + tail, err
}

// countWithin counts the keys of a span that are in one region.
func (s Reader) countWithin(reg *region, keys Span) (int64, error) {
	part := keys.intersect(reg.Span)
	if reg.live == 0 || part.empty() {
		return 0, nil
	}
	if entry := s.store.cached(reg, s.revision); entry != nil {
		return int64(len(entry.within(part))), nil
	}

	s.index = nil // the cache has counted this scan already
	n, _, err := s.countKeys(part, math.MaxInt64)
	return n, err
}

// StartOfLast returns a key from which a scan of [lo, hi) still finds the last n keys. At the newest revision it finds
// at most two regions more. At an earlier revision the key is lo.
func (s Reader) StartOfLast(lo, hi []byte, n int64) []byte {
	if s.at != Latest || s.index == nil {
		return lo
	}

	certain := s.index.liveKeys() // at least that many keys are below hi
	if hi != nil {
		_, certain = s.index.locate(hi)
	}
	reg := s.index.holding(max(certain-n, 0))
	if reg == nil || !(Span{lo, hi}).contains(reg.Lo) {
		return lo
	}
	return reg.Lo
}
