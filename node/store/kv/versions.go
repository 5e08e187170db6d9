package kv

import "bytes"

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
	return withoutStop(eachRow(v.snap.NewIter, "the versions", first, upperBound(nil), func(row, value []byte) error {
		if !bytes.HasPrefix(row, first) {
			return errStop
		}
		mod, err := revisionOf(row)
		if err != nil {
			return err
		}
		kv, err := decodeRow(keyOf(row), mod, value)
		if err != nil {
			return err
		}

		replaced := later.Key != nil && bytes.Equal(later.Key, kv.Key)
		switch {
		case replaced && later.ModRevision <= v.meta.compacted:
		case kv.Version == 0 && mod <= v.meta.compacted:
		default:
			f(kv, !replaced && kv.Version > 0)
		}

		key = append(key[:0], kv.Key...)
		later = KeyValue{Key: key, ModRevision: mod}
		return pace()
	}))
}
