package mvcc

import (
	"bytes"

	"raftsman.dev/node/store/engine"
)

// Versions calls f for every uncompacted version and deletion of the keys with the given prefix, in key order. newest
// is true for the current version of a live key. Large values are omitted; see KeyValue.ValueBytes. f must not retain
// its argument.
//
// The scan calls pace for every row, including rows that it skips. pace may pause the scan briefly, or end it by
// returning an error.
func (v *View) Versions(prefix []byte, pace func() error, f func(kv KeyValue, newest bool)) error {
	var later KeyValue // key and revision of the previous row, which is newer if it has the same key
	var key []byte

	first := rowBound(nil, prefix)
	err := engine.EachRow(v.snap.NewIter, "the versions", first, upperBound(nil), func(row, value []byte) error {
		if !bytes.HasPrefix(row, first) {
			return engine.ErrStop
		}
		mod, err := RevisionOf(row)
		if err != nil {
			return err
		}
		kv, err := decodeRow(KeyOf(row), mod, value)
		if err != nil {
			return err
		}

		replaced := later.Key != nil && bytes.Equal(later.Key, kv.Key)
		switch {
		case replaced && later.ModRevision <= v.State.Compacted:
		case kv.Version == 0 && mod <= v.State.Compacted:
		default:
			f(kv, !replaced && kv.Version > 0)
		}

		key = append(key[:0], kv.Key...)
		later = KeyValue{Key: key, ModRevision: mod}
		return pace()
	})
	return engine.WithoutStop(err)
}
