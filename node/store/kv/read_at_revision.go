package kv

import (
	"bytes"
	"errors"

	"raftsman.dev/node/store/kv/engine"
)

// pastState is the state at an earlier revision, which must not be older than the compacted one. It is derived from the
// newest state: a key's row or tombstone leads to the key's newest event, and each event to the one before it.
type pastState struct {
	r    engine.Reader
	at   Revision
	view *View // view of the newest state; nil within a batch

	hints deletionHints // may be nil
}

// newPastState returns a state for reading many keys. view may be nil.
func newPastState(r engine.Reader, at Revision, view *View) pastState {
	return pastState{r: r, at: at, view: view, hints: deletionHints{}}
}

// beginCount begins a count of the newest state, from which the past one is derived.
func (p pastState) beginCount() *rangeCount {
	if p.view == nil {
		return nil
	}
	c := p.view.beginCount()
	c.past = &p
	return c
}

// count returns the number of keys in [lo, hi) at the past revision; a nil hi is no upper bound. now is their present
// number. It subtracts the keys that were created since and adds those that were deleted. If that takes more events
// than there are keys, it scans the keys instead.
func (p pastState) count(lo, hi []byte, now int64) (int64, error) {
	n, events := now, int64(0)
	err := eachEvent(p.r, p.at+1, func(e Event) error {
		events++
		if events > now {
			return errStop
		}

		if bytes.Compare(e.KV.Key, lo) >= 0 && (hi == nil || bytes.Compare(e.KV.Key, hi) < 0) {
			switch e.KV.Version {
			case 0: // deleted since
				n++
			case 1: // created since
				n--
			}
		}

		return nil
	})
	if !errors.Is(err, errStop) {
		return n, err
	}

	n = 0
	err = p.scan(lo, hi, false, func(KeyValue) error {
		n++
		return nil
	})
	return n, err
}

func (p pastState) get(key []byte, charge func(bytes int) error) (KeyValue, bool, error) {
	kv, ok, err := getStored(p.r, prefixKey, key)
	if err != nil {
		return KeyValue{}, false, err
	}

	newest := kv.ModRevision
	if !ok {
		if newest, err = getTombstone(p.r, key); err != nil {
			return KeyValue{}, false, err
		}
	}
	if ok && newest <= p.at {
		err = kv.fetch(p.r, charge)
		return kv, err == nil, err
	}

	return p.findVersion(key, newest, charge)
}

// findVersion searches for the version at the past revision, starting with the key's event at revision newest.
func (p pastState) findVersion(key []byte, newest Revision, charge func(bytes int) error) (KeyValue, bool, error) {
	kv, ok, err := p.findBareVersion(key, newest)
	if ok {
		err = kv.fetch(p.r, charge)
	}
	return kv, ok && err == nil, err
}

// findBareVersion is findVersion without a separated value.
func (p pastState) findBareVersion(key []byte, newest Revision) (KeyValue, bool, error) {
	for at := newest; at != 0; {
		if p.view != nil && p.view.ctx.Err() != nil { // a key may have any number of events
			return KeyValue{}, false, p.view.ctx.Err()
		}

		e, ok, err := p.hints.findEvent(p.r, at, key)
		switch {
		case err != nil:
			return KeyValue{}, false, err
		case !ok: // the event was purged; the version was kept if the past revision has it
			kv, ok, err := getStored(p.r, prefixKept, key)
			return kv, ok && kv.ModRevision <= min(at, p.at), err
		case at <= p.at:
			return e.KV, !e.Deletion(), nil
		}
		at = e.PrevRevision
	}
	return KeyValue{}, false, nil
}

// scan merges the existing keys with the deleted ones, in order.
func (p pastState) scan(lo, hi []byte, values bool, f func(KeyValue) error) error {
	tombstones, err := newTombstoneIter(p.r, lo, hi)
	if err != nil {
		return err
	}
	defer tombstones.Close()

	visit := func(key []byte, newest Revision) error {
		kv, ok, err := p.findBareVersion(key, newest)
		if !ok {
			return err
		}
		return kv.withValue(p.r, values, f)
	}

	visitDeleted := func(before []byte) error { // the deleted keys before a key, or all remaining ones if it is nil
		for tombstones.ok && (before == nil || bytes.Compare(tombstones.key, before) < 0) {
			if tombstones.at > p.at {
				if err := visit(tombstones.key, tombstones.at); err != nil {
					return err
				}
			}
			if err := tombstones.next(); err != nil {
				return err
			}
		}
		return nil
	}

	err = scanKeys(p.r, lo, hi, false, func(kv KeyValue) error {
		if err := visitDeleted(kv.Key); err != nil {
			return err
		}
		if kv.ModRevision <= p.at {
			return kv.withValue(p.r, values, f)
		}
		return visit(kv.Key, kv.ModRevision)
	})
	if err != nil {
		return err
	}

	return visitDeleted(nil)
}

// getTombstone reads the tombstone of a key that does not exist: the revision of its deletion, or 0 if there is none.
func getTombstone(r engine.Reader, key []byte) (Revision, error) {
	var room [128]byte
	v, closer, err := r.Get(rowTombstone(room[:0], key))
	if err != nil || closer == nil {
		return 0, readError("a tombstone", err)
	}
	at, err := decodeTombstone(key, v)
	return at, errors.Join(err, closer.Close())
}

// scanTombstones calls f for the keys in [lo, hi) that were deleted at or after a revision, in order, until it returns
// an error. f must not keep its argument.
func scanTombstones(r engine.Reader, lo, hi []byte, from Revision, f func(key []byte) error) error {
	first, end := rowTombstone(nil, lo), upperRow(prefixTombstone, hi)
	return eachRow(r.NewIter, "the tombstones", first, end, func(row, value []byte) error {
		at, err := decodeTombstone(row[1:], value)
		if err != nil || at < from {
			return err
		}
		return f(row[1:])
	})
}

// anyTombstone reports whether there is any tombstone.
func anyTombstone(r engine.Reader) (bool, error) {
	t, err := newTombstoneIter(r, nil, nil)
	if err != nil {
		return false, err
	}
	return t.ok, t.Close()
}

// tombstoneIter iterates over the tombstones of a range, in order.
type tombstoneIter struct {
	engine.Iterator
	ok  bool
	key []byte
	at  Revision
}

func newTombstoneIter(r engine.Reader, lo, hi []byte) (*tombstoneIter, error) {
	it, err := r.NewIter(rowTombstone(nil, lo), upperRow(prefixTombstone, hi))
	if err != nil {
		return nil, readError("the tombstones", err)
	}
	t := &tombstoneIter{Iterator: it}
	if err := t.take(it.First()); err != nil {
		return nil, errors.Join(err, it.Close())
	}
	return t, nil
}

func (t *tombstoneIter) next() error { return t.take(t.Next()) }

func (t *tombstoneIter) take(ok bool) (err error) {
	t.ok = ok
	if !ok {
		return readError("the tombstones", t.Error())
	}
	t.key = append(t.key[:0], t.Key()[1:]...)
	t.at, err = decodeTombstone(t.key, t.Value())
	return err
}
