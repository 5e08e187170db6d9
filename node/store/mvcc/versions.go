package mvcc

import (
	"bytes"

	"raftsman.dev/node/store/engine"
)

// Versions calls f once for every version and every deletion that can still be read, of the keys with a prefix, in the
// order of the keys. newest is set for the present version of a key. Large values are left out: see
// KeyValue.ValueBytes. f must not keep its argument.
//
// The scan calls pace at every step, also at those that find nothing. It may pause the scan briefly, or end it with an
// error.
func (v *View) Versions(prefix []byte, pace func() error, f func(kv KeyValue, newest bool)) error {
	var later KeyValue // of the previous row, without its value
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
