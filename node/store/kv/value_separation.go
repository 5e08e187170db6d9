package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/store/kv/engine"
)

// A large value is separated: it is stored in a row of its own, whose key is the revision and the key of the write. The
// key's row and the event in the history refer to it and contain everything else. The value is written once instead of
// twice, in order of revisions, so compactions rarely rewrite it, and the rows that the database sorts by key are
// small.

// rowValue returns the key of a separated value's row.
func rowValue(dst []byte, at Revision, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, prefixValue), uint64(at)), key...)
}

// appendStored appends a version in its stored form: like appendVersion, or, if the value is separated, a zero byte and
// the version without the value.
func appendStored(b []byte, kv *KeyValue) []byte {
	if !kv.separated {
		return appendVersion(b, kv)
	}
	bare := *kv
	bare.Value = nil
	return appendVersion(append(b, 0), &bare)
}

// decodeStored decodes a version in its stored form. The value aliases b and is missing if it is separated.
func decodeStored(key, b []byte) (KeyValue, error) {
	separated := len(b) > 0 && b[0] == 0 // no create revision is 0
	if separated {
		b = b[1:]
	}
	kv, err := decodeVersion(key, b)
	if err == nil && separated && len(kv.Value) > 0 {
		return KeyValue{}, fmt.Errorf("row of key %q has a value, and a separated value as well: %w", key, ErrCorrupt)
	}
	kv.separated = separated
	return kv, err
}

// fetch adds the value to a version if it is separated. charge receives the size of the whole version in a response
// before the value is copied: many clients may read large values at the same time, and a rejected read must not
// allocate memory.
func (kv *KeyValue) fetch(r engine.Reader, charge func(bytes int) error) error {
	return kv.withValue(r, true, func(complete KeyValue) error {
		if charge != nil {
			if err := charge(answerBytes(&complete)); err != nil {
				return err
			}
		}
		if kv.separated {
			kv.Value, kv.separated = bytes.Clone(complete.Value), false
		}
		return nil
	})
}

// withValue calls f with the version, including a separated value if values is set, and returns its error. The version
// is valid until f returns, because the value is not copied.
func (kv *KeyValue) withValue(r engine.Reader, values bool, f func(KeyValue) error) error {
	if !kv.separated || !values {
		return f(*kv)
	}

	var name [128]byte
	value, closer, err := r.Get(rowValue(name[:0], kv.ModRevision, kv.Key))
	switch {
	case err != nil:
		return readError(fmt.Sprintf("the value of key %q of revision %d", kv.Key, kv.ModRevision), err)
	case closer == nil:
		return fmt.Errorf("the value of key %q of revision %d is not in the store: %w",
			kv.Key, kv.ModRevision, ErrCorrupt)
	}

	complete := *kv
	complete.Value = value
	err = f(complete)
	return cmp.Or(closer.Close(), err) // errStop must not hide an error
}
