package mvcc

import (
	"bytes"
	"slices"
)

// pending is a version in a batch, and the position of its stored row in batch.rows.
type pending struct {
	kv       KeyValue
	hash     uint64
	from, to int
	before   Meta  // the key's version in the database
	next     int32 // index in WriteSet.list of another key with this hash, plus 1; 0 is none
	replaced int32 // index in WriteSet.older of the previous version, plus 1; 0 is none
}

// WriteSet contains the keys that a batch has written, in order of their first write.
type WriteSet struct {
	hash   func(key []byte) uint64
	list   []pending        // with their newest versions
	older  []pending        // the versions of earlier revisions that the batch itself has replaced
	newest map[uint64]int32 // by hash: index in list of the newest key, plus 1
	sorted []int32          // indexes into list, in key order; those from len(sorted) on are not sorted in yet
}

// maxReused is the largest number of keys for which a set's memory is used again.
const maxReused = 1 << 13

// find returns a key's entry, or nil if the key has not been written. It is valid until the next put.
func (w *WriteSet) find(key []byte, hash uint64) *pending {
	for i := w.newest[hash]; i > 0; i = w.list[i-1].next {
		if p := &w.list[i-1]; bytes.Equal(p.kv.Key, key) {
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

func (w *WriteSet) put(p pending) {
	if old := w.find(p.kv.Key, p.hash); old != nil {
		p.replaced = old.replaced
		if old.kv.ModRevision < p.kv.ModRevision {
			w.older = append(w.older, *old)
			p.replaced = int32(len(w.older))
		}
		p.before, p.next = old.before, old.next // the database does not change within the batch
		*old = p
		return
	}
	if w.newest == nil {
		w.newest = map[uint64]int32{}
	}
	p.next = w.newest[p.hash]
	w.list = append(w.list, p)
	w.newest[p.hash] = int32(len(w.list))
}

// clear removes the keys.
func (w *WriteSet) clear() {
	if len(w.list)+len(w.older) > maxReused { // maps do not shrink, and clearing a large one for each batch is slow
		*w = WriteSet{hash: w.hash}
	}
	clear(w.list)
	clear(w.older)
	clear(w.newest)
	w.list = w.list[:0]
	w.older = w.older[:0]
	w.sorted = w.sorted[:0]
}

func (w *WriteSet) key(index int32) []byte { return w.list[index].kv.Key }

// inOrder returns the indexes of all keys in key order. It sorts only the new keys and merges them in, so that a batch
// that alternates between writes and small scans does not sort all keys each time.
func (w *WriteSet) inOrder() []int32 {
	compare := func(x, y int32) int { return bytes.Compare(w.key(x), w.key(y)) }
	old := len(w.sorted)
	for i := old; i < len(w.list); i++ {
		w.sorted = append(w.sorted, int32(i))
	}

	slices.SortFunc(w.sorted[old:], compare)
	if old == 0 {
		return w.sorted
	}

	for before, index := range slices.Backward(slices.Clone(w.sorted[old:])) { // before: the smaller new keys
		at, _ := slices.BinarySearchFunc(w.sorted[:old], index, compare)
		copy(w.sorted[at+before+1:], w.sorted[at:old])
		w.sorted[at+before] = index
		old = at
	}
	return w.sorted
}

func (w *WriteSet) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(w.sorted, key, func(index int32, key []byte) int {
		return bytes.Compare(w.key(index), key)
	})
}

// within returns the indexes of the written keys in [lo, hi), in key order. The result is valid until the next put.
func (w *WriteSet) within(lo, hi []byte) []int32 {
	own := w.inOrder()
	if hi != nil {
		to, _ := w.search(hi)
		own = own[:to]
	}
	from, _ := w.search(lo)
	return own[min(from, len(own)):]
}

// Count returns the number of written keys in a span, including deleted keys.
func (w *WriteSet) Count(keys Span) int { return len(w.within(keys.Lo, keys.Hi)) }

// replacedBy returns the version before p, or nil if the set does not have it.
func (w *WriteSet) replacedBy(p *pending) *pending {
	if p.replaced == 0 {
		return nil
	}
	return &w.older[p.replaced-1]
}

// versionScan calls f with the newest version of each key in [lo, hi), which may be a deletion, like Reader.Scan.
type versionScan func(lo, hi []byte, f func(*KeyValue) error) error

// ScanOver is the versionScan of a state with the set's writes on top.
func (w *WriteSet) ScanOver(base versionScan, lo, hi []byte, f func(*KeyValue) error) error {
	own := w.within(lo, hi)
	if len(own) == 0 {
		return base(lo, hi, f)
	}

	visitOwn := func(before []byte) error { // the set's keys before a key, or all remaining ones if it is nil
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
		replaced := len(own) > 0 && bytes.Equal(w.key(own[0]), kv.Key)
		if replaced {
			return nil
		}
		return f(kv)
	})
	if err != nil {
		return err
	}
	return visitOwn(nil)
}
