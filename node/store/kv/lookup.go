package kv

import (
	"fmt"

	"raftsman.dev/node/store/kv/engine"
)

// lookup reads the newest versions of keys for writes. It must be closed before the state changes. It uses one finder
// for keys and one for tombstones, because a finder is slower if it alternates between distant rows.
type lookup struct {
	db            engine.DB
	hasTombstones bool                   // there may be tombstones
	finders       map[byte]engine.Finder // by kind of row, each created on first use
	attached      attachedIter
	row           []byte // scratch: the key of a row
	count         int    // number of keys that were read
}

func newLookup() *lookup { return &lookup{finders: map[byte]engine.Finder{}} }

// open selects the database to read.
func (l *lookup) open(db engine.DB, hasTombstones bool) {
	l.db = db
	l.attached.r = db
	l.hasTombstones = hasTombstones
}

// newestMeta returns a key's newest version, or the revision of its deletion.
func (l *lookup) newestMeta(key []byte) (keyMeta, error) {
	l.count++
	v, ok, err := l.find(prefixKey, key)
	if err != nil {
		return keyMeta{}, readError(fmt.Sprintf("key %q", key), err)
	}
	if ok {
		kv, err := decodeStored(key, v)
		return kv.keyMeta(), err
	}
	if !l.hasTombstones {
		return keyMeta{}, nil
	}

	if v, ok, err = l.find(prefixTombstone, key); err != nil || !ok {
		return keyMeta{}, readError("a tombstone", err)
	}

	at, err := decodeTombstone(key, v)
	return keyMeta{mod: at}, err
}

// find reads the row of a kind that belongs to a key.
func (l *lookup) find(kind byte, key []byte) (value []byte, ok bool, err error) {
	f := l.finders[kind]
	if f == nil {
		if f, err = l.db.NewFinder([]byte{kind}, []byte{kind + 1}); err != nil {
			return nil, false, err
		}
		l.finders[kind] = f
	}
	l.row = append(append(l.row[:0], kind), key...)
	return f.Find(l.row)
}

// close releases the state. Errors of Close are ignored, because the lookups have already reported them.
func (l *lookup) close() {
	for _, f := range l.finders {
		_ = f.Close()
	}
	clear(l.finders)
	l.attached.close()
}
