package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// For each key that is attached to a lease, the store has an attachment row whose row key is the lease ID followed by
// the key. The keys of a lease are always read from these rows and never held in memory, because a lease may have very
// many keys.

// AttachedIter iterates over the keys of one lease at a time. Moving it to another lease is far cheaper than a new
// iterator, which matters because leases expire by the thousand. It must be closed.
type AttachedIter struct {
	r     engine.Reader
	meter *meter
	it    engine.Iterator // nil until the first use
	lease []byte          // the row key prefix of the current lease
}

// First moves to the first key of the lease id at or after from, and returns it, or nil if there is none. The key is
// valid until the iterator moves again.
func (a *AttachedIter) First(id int64, from []byte) ([]byte, error) {
	// Without exact bounds, the iterator would have to skip the tombstones of all revoked leases that follow.
	a.lease = AttachedRow(a.lease[:0], id, nil)
	end := AttachedRow(nil, id+1, nil)
	if id == -1 { // IDs sort as unsigned numbers, so -1 is the last, and id+1 would wrap around
		end = []byte{KindAttached + 1}
	}

	if a.it == nil {
		it, err := a.r.NewIter(a.lease, end)
		if err != nil {
			return nil, engine.ReadError("the keys of a lease", err)
		}
		a.it = it
	}
	a.it.SetBounds(a.lease, end)
	return a.Seek(from)
}

// Seek moves to the current lease's first key at or after from. It returns the key like First.
func (a *AttachedIter) Seek(from []byte) ([]byte, error) {
	return a.key(a.it.Seek(slices.Concat(a.lease, from)))
}

// Next moves to the current lease's next key. It returns the key like First.
func (a *AttachedIter) Next() ([]byte, error) { return a.key(a.it.Next()) }

func (a *AttachedIter) key(found bool) ([]byte, error) {
	if err := a.meter.add(command.LookupWork); err != nil {
		return nil, err
	}
	if !found {
		return nil, engine.ReadError("the keys of a lease", a.it.Error())
	}
	return a.it.Key()[len(a.lease):], nil
}

// Each calls f, in order, for the keys of the lease id at or after from. It stops at the first error from f, and
// returns it. f must not retain the key.
func (a *AttachedIter) Each(id int64, from []byte, f func(key []byte) error) error {
	key, err := a.First(id, from)
	for ; key != nil; key, err = a.Next() {
		if err := f(key); err != nil {
			return err
		}
	}
	return err
}

// Close releases the engine's iterator. It ignores that iterator's error, which First, Seek or Next has already
// reported.
func (a *AttachedIter) Close() {
	if a.it != nil {
		_ = a.it.Close()
		a.it = nil
	}
}

// LeaseKeys calls f for the keys attached to a lease, in order, until f returns false. f must not keep the key.
func (v *View) LeaseKeys(id int64, f func(key []byte) bool) error {
	keys := v.NewAttachedIter()
	defer keys.Close()

	return engine.WithoutStop(keys.Each(id, nil, func(key []byte) error {
		if !f(key) {
			return engine.ErrStop
		}
		return nil
	}))
}

// ScanAttached calls f, in order, for the keys of the lease id at or after from, with the newest version of each. It
// stops at the first error from f, and returns it. f must not retain the key, and must not write to the batch.
//
// The attachment rows do not reflect the batch's uncommitted writes yet. ScanAttached therefore merges them with the
// keys that the batch has attached, and checks each candidate's newest version:
//
//	key   attachment row   write in the batch         f is called
//	a     yes              none                       yes
//	b     no               put with this lease        yes
//	c     yes              put with this lease        yes, once
//	d     yes              delete, or another lease   no
func (b *Batch) ScanAttached(id int64, from []byte, f func(key []byte, newest Meta) error) error {
	visit := func(key []byte) (err error) {
		newest, known := b.knownMeta(key, b.s.opts.Hash(key))
		if !known { // do not cache the key, which is about to be deleted
			newest, err = b.lookup.newestMeta(key)
		}
		if err != nil || newest.Lease != id { // detached or deleted by now
			return err
		}
		return f(key, newest)
	}

	// Merge two sorted lists: the keys that the batch has attached in memory (own), and the stored keys.
	own := b.AttachedTo(id)
	own = slices.DeleteFunc(own, func(key []byte) bool { return bytes.Compare(key, from) < 0 })
	slices.SortFunc(own, bytes.Compare)
	own = slices.CompactFunc(own, bytes.Equal)
	visitOwn := func(before []byte) error { // visits the batch's keys below before, or all if it is nil
		for ; len(own) > 0 && (before == nil || bytes.Compare(own[0], before) < 0); own = own[1:] {
			if err := visit(own[0]); err != nil {
				return err
			}
		}
		return nil
	}

	err := b.lookup.attached.Each(id, from, func(key []byte) error {
		if err := visitOwn(key); err != nil {
			return err
		}
		attachedAgain := len(own) > 0 && bytes.Equal(own[0], key)
		if attachedAgain {
			// The key is in both lists, and the next visitOwn visits it.
			return nil
		}
		return visit(key)
	})
	if err != nil {
		return err
	}

	return visitOwn(nil)
}

// NewAttachedIter returns an iterator over the keys of the view's leases.
func (v *View) NewAttachedIter() *AttachedIter { return &AttachedIter{r: v.snap, meter: v.meter} }

// AttachedIter returns the batch's iterator over the keys of leases in the database. The caller must not close it.
func (b *Batch) AttachedIter() *AttachedIter { return &b.lookup.attached }

// attachedKeys are the keys that a batch has attached to leases, including keys that it has detached again. The keys of
// each lease form a linked list inside one shared slice, from newest to oldest. A link is an index plus 1, so that 0
// can mean "none". After attaching a to lease 7, b to lease 8 and c to lease 7:
//
//	list: {a, before 0} {b, before 0} {c, before 1}
//	last: 7 → 3, 8 → 2
type attachedKeys struct {
	list []attachedKey
	last map[int64]int32 // by lease ID: the index of the lease's newest key in list, plus 1
}

type attachedKey struct {
	key    []byte
	before int32 // index of the lease's previous key, plus 1; 0 is none
}

func (a *attachedKeys) add(id int64, key []byte) {
	a.list = append(a.list, attachedKey{key, a.last[id]})
	a.last[id] = int32(len(a.list))
}

func (a *attachedKeys) clear() {
	if a.last == nil || len(a.list) > maxReused {
		*a = attachedKeys{last: map[int64]int32{}}
	}
	clear(a.last)
	clear(a.list)
	a.list = a.list[:0]
}

// AttachedTo returns the keys that the batch has attached to a lease, even if it has detached them again.
func (b *Batch) AttachedTo(id int64) (keys [][]byte) {
	for i := b.attached.last[id]; i > 0; i = b.attached.list[i-1].before {
		keys = append(keys, b.attached.list[i-1].key)
	}
	return keys
}

// fillAttached writes and deletes the attachment rows of keys whose lease has changed. order holds the indexes of the
// batch's writes in key order.
func (b *Batch) fillAttached(rows *engine.Writer, order []int32) {
	for _, i := range order {
		p := &b.writes.list[i]
		if from := p.before.Lease; from != 0 && from != p.kv.Lease {
			b.buf = AttachedRow(b.buf[:0], from, p.kv.Key)
			rows.Delete(b.buf)
		}
		if to := p.kv.Lease; to != 0 && to != p.before.Lease {
			b.buf = AttachedRow(b.buf[:0], to, p.kv.Key)
			rows.Set(b.buf, nil)
		}
	}
}

// EachAttachedKey calls f for every key that is attached to a lease, ordered by lease. f must not keep the key.
func EachAttachedKey(r engine.Reader, f func(lease int64, key []byte)) error {
	return engine.EachRowOfKind(r, "the keys of the leases", KindAttached, func(row, _ []byte) error {
		lease, key, err := decodeAttached(row)
		if err != nil {
			return err
		}
		f(lease, key)
		return nil
	})
}

// AttachedRow appends to dst the key of the row that attaches key to the lease id.
func AttachedRow(dst []byte, id int64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, KindAttached), uint64(id)), key...)
}

func decodeAttached(key []byte) (lease int64, attached []byte, err error) {
	// The kind byte and the lease ID take 9 bytes.
	if len(key) <= 9 {
		return 0, nil, fmt.Errorf("row %x of a lease's attached key: %w", key, engine.ErrCorrupt)
	}
	return int64(binary.BigEndian.Uint64(key[1:])), key[9:], nil
}
