package kv

import (
	"bytes"
	"errors"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// Import is a snapshot that is being received into a new database (generation). Its rows arrive in key order and are
// bulk-loaded. With Pebble, they are written directly to tables, which avoids memtables, flushes and compactions that
// would take CPU time and disk bandwidth from the running store.
type Import struct {
	s       *Store
	gen     *generation
	load    engine.Loader
	last    []byte          // key of the newest row
	version version.Version // the cluster version, which is the first row
	applied uint64          // set by Finish
}

// BeginImport starts an import. It is safe to call at any time, even during other imports. Every import must end with
// Store.Switch or Discard. It fails only with I/O errors.
func (s *Store) BeginImport() (*Import, error) {
	gen, err := s.openGeneration(s.lastGeneration.Add(1), false)
	if err != nil {
		return nil, err
	}
	return &Import{s: s, gen: gen, load: gen.db.NewLoader()}, nil
}

// Add imports one chunk from View.Export. Chunks must be added in order. After an error, the import can only be
// discarded. The error matches ErrMalformed or ErrCorrupt if the chunk is invalid, and neither of them if the cluster
// version is unsupported or the disk fails.
func (i *Import) Add(chunk []byte) error {
	d := codec.NewDecoder(chunk)
	for d.Len() > 0 {
		key, value := d.Bytes(), d.Bytes()
		if d.Failed() || len(key) == 0 {
			return fmt.Errorf("snapshot chunk of %d bytes: %w", len(chunk), ErrMalformed)
		}
		if err := checkRow(key, value, i.s.opts.Versions); err != nil {
			return fmt.Errorf("snapshot chunk of %d bytes: %w", len(chunk), err)
		}
		if bytes.Compare(i.last, key) >= 0 {
			return fmt.Errorf("snapshot chunk of %d bytes: row %x does not follow row %x: %w",
				len(chunk), key, i.last, ErrMalformed)
		}

		if err := i.write(key, value); err != nil {
			return fmt.Errorf("write the received state: %w", err)
		}

		i.last = append(i.last[:0], key...)
	}
	return nil
}

// write loads a row that checkRow has accepted.
func (i *Import) write(key, value []byte) (err error) {
	switch {
	case bytes.Equal(key, rowVersion()):
		i.version, err = decodeVersion(new(codec.NewDecoder(value)), i.s.opts.Versions)
	case key[0] == mvcc.KindValue && i.version >= i.s.opts.valueFilesFrom:
		return i.load.Append(key, value)
	}
	return errors.Join(err, i.load.Set(key, value))
}

// Finish makes the received state durable, and returns its position in the log. It does not switch the store to that
// state. The error matches ErrMalformed or ErrCorrupt if the state is incomplete.
func (i *Import) Finish() (Applied, error) {
	if err := i.load.Finish(); err != nil {
		return Applied{}, fmt.Errorf("load the received state: %w", err)
	}
	m, err := readMeta(i.gen.db.NewDurableIter, i.s.opts.Versions)
	if err == nil && m.Index == 0 {
		err = fmt.Errorf("received state has no applied index: %w", ErrMalformed)
	}
	i.applied = m.Index
	return m.Applied, err
}

// Discard deletes the received state. It fails only with I/O errors.
func (i *Import) Discard() error {
	i.gen.removeFiles = func() error { return i.s.opts.Engine.Remove(i.gen.number) }
	return errors.Join(i.load.Close(), i.gen.release())
}
