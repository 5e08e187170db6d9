package kv

import (
	"errors"
	"fmt"

	"raftsman.dev/node/store/engine/lsm"
)

// ErrNoStore means that the directory contains no store.
var ErrNoStore = errors.New("no store")

// Inspect returns the durable applied index and the revision of the store in dir, which no process may have open. It
// changes nothing on disk. If there is no store, the error matches ErrNoStore.
func Inspect(dir string) (durable uint64, revision Revision, err error) {
	var o Options
	o.setDefaults()

	e := lsm.New(dir, lsm.Options{
		FS:              o.FS,
		MemTableBytes:   o.MemTableBytes,
		BlockCacheBytes: o.BlockCacheBytes,
		Logger:          o.Logger,
		ReadOnly:        true,
	})

	number, exists, err := e.Current()
	if err != nil {
		return 0, 0, err
	}
	if !exists {
		return 0, 0, fmt.Errorf("%s: %w", dir, ErrNoStore)
	}

	db, err := e.Open(number, true, o.OnCorruption)
	if err != nil {
		return 0, 0, err
	}

	m, err := readMeta(db.NewIter, o.Versions)
	return m.Index, m.Revision, errors.Join(err, db.Close())
}
