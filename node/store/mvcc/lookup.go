package mvcc

import (
	"fmt"

	"raftsman.dev/node/store/engine"
)

// lookup reads the newest versions of keys for writes. It must be closed before the state changes.
type lookup struct {
	db       engine.DB
	finder   engine.Finder // nil until the first use
	attached AttachedIter
	row      []byte // scratch: the key of a row
}

// open selects the database to read.
func (l *lookup) open(db engine.DB) {
	l.db = db
	l.attached.r = db
}

// newestMeta returns a key's newest version, or the revision of its deletion.
func (l *lookup) newestMeta(key []byte) (Meta, error) {
	kv, err := l.find(key, Latest)
	return kv.Meta(), err
}

// find is findVersion on the database.
func (l *lookup) find(key []byte, at Revision) (KeyValue, error) {
	if l.finder == nil {
		finder, err := l.db.NewFinder()
		if err != nil {
			return KeyValue{}, engine.ReadError(fmt.Sprintf("key %q", key), err)
		}
		l.finder = finder
	}

	return findVersion(l.finder, &l.row, key, at)
}

// close releases the state. Errors of Close are ignored, because the lookups have already reported them.
func (l *lookup) close() {
	if l.finder != nil {
		_ = l.finder.Close()
		l.finder = nil
	}
	l.attached.Close()
}
