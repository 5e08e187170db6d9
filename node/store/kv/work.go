package kv

import (
	"bytes"
	"slices"
	"sort"

	"raftsman.dev/node/store/limit"
)

// A small transaction can take far more time than its size: it may scan the same keys many times. No other command is
// applied meanwhile, and the member does the work again when it replays its log. So the work is counted before the
// transaction writes anything, and limited (limit.DefaultWork).
//
// All members must count the same. The count therefore uses only the transaction and the logical state before it: keys
// and values, and the deletions since the compacted revision. It does not depend on what a member really
// reads, which differs with its batches, its purged history, and whether it creates the response.
//
// The first pass over a key is free, once for the compares, once for the ranges and once for the deletes. So a store of
// any size allows one scan, a key that is deleted does not count, and most transactions are counted without any read.

// The work of the parts of a transaction, in keys.
const (
	// localWork stands for work that differs between members, and so can only be limited by how often it occurs: to
	// pass rows that the engine has not removed yet, or to derive a past state from a batch.
	localWork = 3000
	// overlapWork replaces localWork for a scan that overlaps an earlier one in a writing transaction. Nothing bounds
	// the rows of keys that were deleted before the compacted revision, so a write may pass them only about 30 times.
	overlapWork = 30_000
)

// work counts the work of one transaction. Its methods return limit.ErrWork or limit.ErrKeptBytes, or an error of the
// source.
type work struct {
	src source
	max int // in keys
	// writing is set for a transaction that goes through the log. Any other delays no write, and ends with its request.
	writing bool
	// estimating counts the first pass over a key as well; see AwaitTurn.
	estimating bool

	total                   int // in keys
	compared, read, deleted coverage
	puts                    int // number of puts so far
	putsSorted              int // number of puts before the last scan
	keptValues, keptBytes   int
}

func (w *work) add(keys int) error {
	w.total += keys
	if w.total > w.max {
		return limit.ErrWork
	}
	return nil
}

// addBytes counts a visit of a key with that many bytes.
func (w *work) addBytes(bytes int) error { return w.add(1 + bytes/bytesPerKey) }

// addCompared counts a value in the range of a compare. In a write even the first pass counts: every member must read
// the value, and unlike that of a range no response bounds it.
func (w *work) addCompared(bytes int) error {
	if !w.writing {
		return nil
	}
	return w.add(bytes / bytesPerKey)
}

// addScan counts a scan of some keys at a revision, 0 for the newest, and adds it to the earlier scans of its kind.
func (w *work) addScan(earlier *coverage, at Revision, keys span, values bool) error {
	repeated := earlier.add(keys)
	cost := seekWork
	switch {
	case len(repeated) > 0 && w.writing:
		cost = overlapWork
	case len(repeated) > 0:
		cost = localWork
	}
	if len(repeated) > 0 || w.puts > w.putsSorted { // the scan passes the transaction's own puts, or sorts them
		cost += w.puts
		w.putsSorted = w.puts
	}
	if err := w.add(cost); err != nil {
		return err
	}

	if w.estimating {
		repeated = []span{keys}
	}
	if len(repeated) == 0 {
		return nil
	}
	return w.addPass(repeated, at, values)
}

// addPass counts the keys that a scan of some spans at a revision passes, whether they exist at that revision or not.
func (w *work) addPass(spans []span, at Revision, values bool) error {
	scanned, err := stateFor(w.src, at)
	if err != nil {
		return err
	}

	addDeleted := func(key []byte) error { return w.addBytes(len(key)) } // the engine may still have their rows
	for _, s := range spans {
		if err := w.addLaterKeys(s, at); err != nil {
			return err
		}
		if err := w.addKeys(scanned, s, values); err != nil {
			return err
		}
		if err := w.src.scanDeleted(s.lo, s.hi, addDeleted); err != nil {
			return err
		}
	}
	return nil
}

// addLaterKeys counts the present keys of a span that were created after a revision.
func (w *work) addLaterKeys(s span, at Revision) error {
	if !isPast(w.src, at) {
		return nil
	}
	return w.src.scan(s.lo, s.hi, func(kv KeyValue) error {
		if kv.CreateRevision <= at {
			return nil
		}
		return w.addBytes(len(kv.Key))
	})
}

// addKeys counts the keys of a span.
func (w *work) addKeys(scanned state, s span, values bool) error {
	return scanned.scan(s.lo, s.hi, func(kv KeyValue) error {
		if !values {
			kv = kv.withoutValue()
		}
		return w.addBytes(len(kv.Key) + kv.ValueBytes())
	})
}

// addRange counts a range, whose revision must be readable. The limit of a range saves nothing, because its count
// includes the remaining keys. A read of one present key is free: it is bounded by the size of its response.
func (w *work) addRange(r *RangeRequest) error {
	if r.isPointRead() {
		return nil
	}

	lo, hi, one := bounds(r.Key, r.End)
	if one {
		hi = append(bytes.Clone(lo), 0)
	}
	if r.Revision > 0 && w.writing {
		if err := w.add(localWork); err != nil {
			return err
		}
	}
	return w.addScan(&w.read, r.Revision, span{lo, hi}, one || r.readsValues())
}

// addDelete counts a delete.
func (w *work) addDelete(d *DeleteRequest) error {
	lo, hi, one := bounds(d.Key, d.End)
	if one {
		return nil
	}
	return w.addScan(&w.deleted, 0, span{lo, hi}, false)
}

// addPut counts a put. The first value that is kept is free: a request has contained it.
func (w *work) addPut(p *PutRequest) error {
	w.puts++
	if !p.IgnoreValue {
		return nil
	}

	w.keptValues++
	if w.keptValues == 1 {
		return nil
	}

	kept, _, err := w.src.get(p.Key, nil)
	w.keptBytes += len(kept.Value)
	switch {
	case err != nil:
		return err
	case w.keptBytes > limit.KeptBytes:
		return limit.ErrKeptBytes
	}
	return w.addBytes(len(kept.Value))
}

// span is the keys [lo, hi); a nil hi is no upper bound.
type span struct{ lo, hi []byte }

// endsAfter reports whether a key is below the span's upper bound.
func (s span) endsAfter(key []byte) bool { return s.hi == nil || bytes.Compare(key, s.hi) < 0 }

func (s span) contains(key []byte) bool { return bytes.Compare(s.lo, key) <= 0 && s.endsAfter(key) }

// coverage is a set of keys, as sorted spans that are not empty and do not overlap.
type coverage []span

// add adds a span to the set, and returns the parts of it that the set already had, in order.
func (c *coverage) add(s span) (repeated []span) {
	if !s.endsAfter(s.lo) {
		return nil
	}

	all := *c
	from := sort.Search(len(all), func(i int) bool { return all[i].endsAfter(s.lo) })
	to, union := from, s
	for ; to < len(all) && s.endsAfter(all[to].lo); to++ {
		part := all[to]
		if bytes.Compare(part.lo, s.lo) < 0 {
			union.lo, part.lo = part.lo, s.lo
		}
		if s.hi != nil && part.endsAfter(s.hi) {
			union.hi, part.hi = part.hi, s.hi
		}
		repeated = append(repeated, part)
	}

	*c = slices.Replace(all, from, to, union)
	return repeated
}
