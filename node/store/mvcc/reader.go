package mvcc

import (
	"cmp"
	"fmt"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Reader reads the keys at one revision, which must not be older than the compacted one.
type Reader struct {
	r     engine.Reader
	at    Revision
	meter *meter

	// Without these, a scan passes all deleted keys and leaves the range cache alone.
	store    *Store
	index    *regionTree
	revision Revision // the newest one in r
}

// NewReader returns a reader of the newest versions in a database that need not have regions.
func NewReader(r engine.Reader) Reader { return Reader{r: r, at: Latest} }

// Find returns a key's version without a separated value. The caller owns the result.
func (s Reader) Find(key []byte) (KeyValue, bool, error) {
	if err := s.meter.add(command.LookupWork); err != nil {
		return KeyValue{}, false, err
	}

	// The lookup of a deleted key passes the engine's tombstones of all its versions, so it counts like a scan.
	reg := s.index.find(key)
	mayBeDeleted := s.at == Latest && reg != nil && reg.lastDeletion > 0
	if mayBeDeleted && s.knowsAbsent(reg, key) {
		return KeyValue{}, false, nil
	}

	kv, exists, err := s.findRow(key)
	if mayBeDeleted && !exists && err == nil {
		s.store.cached(reg, s.revision)
	}
	return kv, exists, err
}

// knowsAbsent reports whether the memory shows that a key of a region does not exist now.
func (s Reader) knowsAbsent(reg *region, key []byte) bool {
	entry := reg.slot.use(s.revision)
	if entry == nil {
		return reg.live == 0
	}
	_, found := searchKey(entry.kvs, key)
	return !found
}

// findRow is Find on the rows alone.
func (s Reader) findRow(key []byte) (KeyValue, bool, error) {
	finder, err := s.r.NewFinder()
	if err != nil {
		return KeyValue{}, false, engine.ReadError(fmt.Sprintf("key %q", key), err)
	}

	row := make([]byte, 0, len(key)+16)
	kv, err := findVersion(finder, &row, key, s.at)
	exists := kv.Version > 0
	if exists {
		own := append(append(make([]byte, 0, len(key)+len(kv.Value)), key...), kv.Value...) // one allocation for both
		kv.Key = own[:len(key):len(key)]
		kv.Value = own[len(key):]
	}

	if err := cmp.Or(err, finder.Close()); err != nil || !exists {
		return KeyValue{}, false, err
	}
	return kv, true, nil
}

// Complete returns a copy of a version that was found, with its value. The caller owns it.
func (s Reader) Complete(kv KeyValue) (KeyValue, error) {
	if err := s.meter.add(kv.fetchWork()); err != nil {
		return KeyValue{}, err
	}
	return kv.complete(s.r)
}

// Scan calls f for every key in [lo, hi) in order, until f returns an error, which it returns. A nil hi is no upper
// bound. f must neither keep nor change the key and the value. Separated values are missing.
func (s Reader) Scan(lo, hi []byte, f func(KeyValue) error) error {
	return s.scanLive(lo, hi, func(kv *KeyValue) error { return f(*kv) })
}

// scanLive is Scan with a version that f must not change.
func (s Reader) scanLive(lo, hi []byte, f func(*KeyValue) error) error {
	visitLive := func(kv *KeyValue) error {
		if kv.Version == 0 {
			return nil
		}
		return f(kv)
	}

	if s.index == nil {
		return s.scanVersions(lo, hi, visitLive)
	}
	if err := s.meter.add(command.SeekWork); err != nil {
		return err
	}
	return s.scanRegions(Span{lo, hi}, visitLive)
}

// scanRegions visits the regions that may have keys. f also receives some deletions.
func (s Reader) scanRegions(keys Span, f func(*KeyValue) error) (err error) {
	var it *versionIter
	defer func() {
		if it != nil {
			it.close()
		}
	}()

	for more := true; more && err == nil; {
		reg := s.nextRegion(keys)
		if reg == nil {
			break
		}
		part := keys.intersect(reg.Span)
		keys.Lo = reg.Hi
		more = reg.Hi != nil

		if entry := s.entryOf(reg); entry != nil {
			err = s.visitCached(entry.within(part), f)
			continue
		}

		// With a later upper bound, the last move would pass the tombstones of all empty regions that follow.
		if it != nil {
			it.rows.SetBounds(rowBound(nil, part.Lo), upperBound(part.Hi))
		} else if it, err = newVersionIter(s.r, part.Lo, part.Hi, s.at); err != nil {
			break
		}
		it.meter = s.meter
		err = it.each(f)
	}
	return err
}

// nextRegion returns the first region that may have keys of a span at the reader's revision, or nil.
func (s Reader) nextRegion(keys Span) *region {
	reg, before := s.index.locate(keys.Lo)
	if s.at == Latest {
		reg = s.index.holding(before)
	}

	for reg != nil && !keys.intersect(reg.Span).empty() {
		if reg.live > 0 || reg.lastDeletion > s.at {
			return reg
		}
		if reg.Hi == nil {
			break
		}
		reg = s.index.find(reg.Hi)
	}
	return nil
}

// entryOf returns the cached keys of a region, or nil. A scan of the past fills no entry, which would be too new.
func (s Reader) entryOf(reg *region) *rangeEntry {
	if s.at == Latest {
		return s.store.cached(reg, s.revision)
	}
	return reg.slot.use(s.at)
}

func (s Reader) visitCached(kvs []*KeyValue, f func(*KeyValue) error) error {
	for _, kv := range kvs {
		if err := s.meter.add(command.KeyWork(len(kv.Key))); err != nil {
			return err
		}
		if err := f(kv); err != nil {
			return err
		}
	}
	return nil
}

// scanVersions is Scan on the rows alone, with all deletions.
func (s Reader) scanVersions(lo, hi []byte, f func(*KeyValue) error) error {
	if err := s.meter.add(command.SeekWork); err != nil {
		return err
	}

	it, err := newVersionIter(s.r, lo, hi, s.at)
	if err != nil {
		return err
	}
	defer it.close()

	it.meter = s.meter
	return it.each(f)
}
