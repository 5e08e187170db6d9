package memory

import (
	"bytes"
	"slices"
)

// row is one key and its value. It is immutable and shared by all states that contain it.
type row struct{ key, value []byte }

// rows is an immutable state of a database: a list of rows sorted by key.
type rows []*row

// find returns the position of the first row at or after key, and whether it has that key.
func (rs rows) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(rs, key, func(r *row, key []byte) int { return bytes.Compare(r.key, key) })
}

func (rs rows) get(key []byte) *row {
	if i, ok := rs.find(key); ok {
		return rs[i]
	}
	return nil
}

// apply returns the state after a batch. A row without a value deletes its key.
func (rs rows) apply(batch []*row) rows {
	next := append(make(rows, 0, len(rs)+len(batch)), rs...)
	for _, r := range batch {
		i, exists := next.find(r.key)
		switch {
		case exists && r.value == nil:
			next = slices.Delete(next, i, i+1)
		case exists:
			next[i] = r
		case r.value != nil:
			next = slices.Insert(next, i, r)
		}
	}
	return next
}

// Hash computes FNV-1a. Simulated stores use it for their hash tables, because it is the same in every process.
func Hash(key []byte) uint64 {
	h := uint64(0xcbf29ce484222325)
	for _, b := range key {
		h = (h ^ uint64(b)) * 0x100000001b3
	}
	return h
}
