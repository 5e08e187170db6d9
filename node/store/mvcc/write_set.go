package mvcc

import (
	"bytes"
	"slices"
)

// WriteSet holds writes that are not in the database yet, so that later reads of the same batch or transaction see
// them. A batch spans several revisions, and may write a key in each. Here, a@2 is key a at revision 2:
//
//	database   a@2
//	writes     put b@5, put a@6, put b@7, put a@8, delete a@8
//
//	list       b@7   a@8 (deleted)    the newest version of each key, in order of the key's first write
//	            |     |
//	older      b@5   a@6              a read at 6 needs these, and so do the rows of the batch
//
// Invariants:
//   - Each key has one entry in list, whose index stays the same until clear. The sorted slice and the links depend on
//     that.
//   - Following the links to older versions, a key's revisions strictly decrease.
//   - All versions of a key have the same pending.before, the version in the database (a@2 in the example).
//
// The set does not copy keys and values. It indexes keys by hash, because the batch computes the hash for its cache
// anyway, and a map of strings would allocate a copy of each key. It sorts only when a scan or the commit needs the
// order.
type WriteSet struct {
	hash   func(key []byte) uint64
	list   []pending
	older  []pending
	byHash map[uint64]link // to the last key in list that has the hash
	sorted []int32         // indexes into list, in key order; keys that are new since the last inOrder are missing
}

// pending is a version in a WriteSet.
type pending struct {
	kv   KeyValue
	hash uint64

	// Only a Batch sets these.
	from, to int  // the version's stored row is Batch.rows[from:to]
	before   Meta // the key's version in the database

	collision link // to an earlier key in list with the same hash
	replaced  link // to the key's previous version in older
}

// link is an index plus 1, so that the zero value links to nothing.
type link int32

// in returns the linked version, or nil.
func (l link) in(versions []pending) *pending {
	if l == 0 {
		return nil
	}
	return &versions[l-1]
}

// maxReused is the largest number of versions after which clear keeps the set's memory. A map does not shrink, so after
// one huge batch every small batch would pay for clearing it.
const maxReused = 1 << 13

// find returns a key's entry, or nil if the key has not been written. It is valid until the next put.
func (w *WriteSet) find(key []byte, hash uint64) *pending {
	for p := w.byHash[hash].in(w.list); p != nil; p = p.collision.in(w.list) {
		if bytes.Equal(p.kv.Key, key) {
			return p
		}
	}
	return nil
}

// Find returns a key's newest version, or nil if the key has not been written. It is valid until the next Put.
func (w *WriteSet) Find(key []byte) *KeyValue {
	if p := w.find(key, w.hash(key)); p != nil {
		return &p.kv
	}
	return nil
}

// Put adds a version; version 0 is a deletion.
func (w *WriteSet) Put(kv KeyValue) { w.put(pending{kv: kv, hash: w.hash(kv.Key)}) }

// put adds a version. The revisions of a key must not decrease.
func (w *WriteSet) put(p pending) {
	if old := w.find(p.kv.Key, p.hash); old != nil {
		w.replace(old, p)
		return
	}

	if w.byHash == nil {
		w.byHash = map[uint64]link{}
	}
	p.collision = w.byHash[p.hash]
	w.list = append(w.list, p)
	w.byHash[p.hash] = link(len(w.list))
}

// replace overwrites a key's entry in list with its next version.
func (w *WriteSet) replace(old *pending, p pending) {
	// An old version with the same revision is dropped. No later read can see it, and it would overwrite its successor
	// in the database: both have the same row key, and fillWrites writes w.older after w.list.
	p.replaced = old.replaced
	if old.kv.ModRevision < p.kv.ModRevision {
		w.older = append(w.older, *old)
		p.replaced = link(len(w.older))
	}

	// The caller has set p.before to the old entry. However, the key counts and the lease attachments must change by
	// the difference between the database and the newest version, so the database's version is kept.
	p.before = old.before
	p.collision = old.collision
	*old = p
}

// replacedBy returns the version before p, or nil if the set does not have it.
func (w *WriteSet) replacedBy(p *pending) *pending { return p.replaced.in(w.older) }

// clear removes the keys.
func (w *WriteSet) clear() {
	if len(w.list)+len(w.older) > maxReused {
		*w = WriteSet{hash: w.hash}
		return
	}

	// Shortening the slices alone would keep the keys and values from being garbage collected.
	clear(w.list)
	clear(w.older)
	clear(w.byHash)
	w.list = w.list[:0]
	w.older = w.older[:0]
	w.sorted = w.sorted[:0]
}

func (w *WriteSet) key(index int32) []byte { return w.list[index].kv.Key }

// inOrder returns the indexes of all keys in key order. It sorts only the new keys and merges them in, so that a batch
// that alternates between writes and small scans does not sort all keys each time.
//
// The merge goes from the back, so that each old key moves at most once, straight to its final place:
//
//	old b d f, new a e    b d f . .
//	insert e              b d . e f    f moves by two: for e, and for the one smaller new key
//	insert a              a b d e f    b and d move by one
func (w *WriteSet) inOrder() []int32 {
	compare := func(x, y int32) int { return bytes.Compare(w.key(x), w.key(y)) }

	unmoved := len(w.sorted) // the old keys at the front
	for i := unmoved; i < len(w.list); i++ {
		w.sorted = append(w.sorted, int32(i))
	}
	slices.SortFunc(w.sorted[unmoved:], compare)
	if unmoved == 0 {
		return w.sorted
	}

	added := slices.Clone(w.sorted[unmoved:]) // the merge overwrites this part
	// Insert the new keys from the largest to the smallest. smaller is the number of new keys that are still to come,
	// for which gaps must be left.
	for smaller, index := range slices.Backward(added) {
		at, _ := slices.BinarySearchFunc(w.sorted[:unmoved], index, compare)
		copy(w.sorted[at+smaller+1:], w.sorted[at:unmoved])
		w.sorted[at+smaller] = index
		unmoved = at
	}
	return w.sorted
}

// within returns the indexes of the written keys in [lo, hi), in key order. A nil hi is no bound. The result is valid
// until the next put.
func (w *WriteSet) within(lo, hi []byte) []int32 {
	compare := func(index int32, key []byte) int { return bytes.Compare(w.key(index), key) }

	own := w.inOrder()
	if hi != nil {
		to, _ := slices.BinarySearchFunc(own, hi, compare)
		own = own[:to]
	}
	from, _ := slices.BinarySearchFunc(own, lo, compare)
	return own[from:]
}

// Count returns the number of written keys in a span, including deleted keys.
func (w *WriteSet) Count(keys Span) int { return len(w.within(keys.Lo, keys.Hi)) }

// versionScan is like Reader.Scan, but the version that f receives for a key in [lo, hi) may also be a deletion.
type versionScan func(lo, hi []byte, f func(*KeyValue) error) error

// ScanOver scans [lo, hi) as if the set's writes had been applied to the state that base scans. It merges two sorted
// sequences, in which the set's version of a key hides the base's version:
//
//	base     a@2         c@3             d@4
//	set            b@7   c@8 (deleted)         e@8
//	result   a@2   b@7   c@8 (deleted)   d@4   e@8
//
// The base scan drives the merge. The set's smaller keys are emitted before each base key, and its remaining keys at
// the end.
func (w *WriteSet) ScanOver(base versionScan, lo, hi []byte, f func(*KeyValue) error) error {
	own := w.within(lo, hi)
	if len(own) == 0 {
		return base(lo, hi, f)
	}

	// visitOwn visits the set's keys before a key, or all remaining keys if it is nil. No stored key is empty.
	visitOwn := func(before []byte) error {
		for ; len(own) > 0 && (before == nil || bytes.Compare(w.key(own[0]), before) < 0); own = own[1:] {
			if err := f(&w.list[own[0]].kv); err != nil {
				return err
			}
		}
		return nil
	}

	err := base(lo, hi, func(kv *KeyValue) error {
		if err := visitOwn(kv.Key); err != nil {
			return err
		}
		hidden := len(own) > 0 && bytes.Equal(w.key(own[0]), kv.Key)
		if hidden {
			return nil // the next visitOwn begins with the set's version
		}
		return f(kv)
	})
	if err != nil {
		return err
	}
	return visitOwn(nil)
}
