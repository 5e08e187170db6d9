package kv

import (
	"errors"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
)

// generation is one reference-counted database of the engine. A received snapshot is loaded into a new generation,
// which then replaces the current one. A generation is closed once it is no longer current and no view uses it.
type generation struct {
	db          engine.DB
	number      uint64
	refs        atomic.Int64
	removeFiles func() error // called after the database is closed; nil keeps the files

	damage       atomic.Pointer[error] // the first corruption that was found
	purgeBlocked atomic.Bool           // garbage collection has hit corruption
}

func (g *generation) release() error {
	if g.refs.Add(-1) > 0 {
		return nil
	}
	err := g.db.Close()
	if g.removeFiles != nil {
		err = errors.Join(err, g.removeFiles())
	}
	return err
}

func (s *Store) openGeneration(number uint64, exists bool) (*generation, error) {
	g := &generation{number: number}
	db, err := s.opts.Engine.Open(number, exists, func(damage error) {
		g.noteDamage(damage)
		s.opts.OnCorruption(damage)
	})
	if err != nil {
		return nil, err
	}

	g.db = db
	g.refs.Store(1)
	return g, nil
}

// Switch atomically replaces the store's state with the import i, on which Finish must have succeeded. Views of the old
// state stay valid, and its files are removed when the last view is closed. An import that is older than the store's
// state is rejected, because applied entries are never undone. Other errors are ErrClosed, ErrCorrupt and I/O errors.
func (s *Store) Switch(i *Import) error {
	if s.gen == nil {
		return ErrClosed
	}
	if i.applied == 0 || i.applied < s.meta.Index { // applied is 0 until Finish has succeeded
		return fmt.Errorf("store %s has applied entry %d: a snapshot at entry %d is older and cannot replace its state",
			s.dir, s.meta.Index, i.applied)
	}
	if err := s.opts.Engine.SetCurrent(i.gen.number); err != nil {
		return fmt.Errorf("store %s: make generation %d current: %w", s.dir, i.gen.number, err)
	}

	old := s.gen
	if err := s.adopt(i.gen); err != nil { // replaces s.gen and s.meta
		return err
	}

	s.announceSwitch()

	old.removeFiles = func() error { return s.opts.Engine.Remove(old.number) }
	return old.release()
}

// announceSwitch reports that the whole state is new.
func (s *Store) announceSwitch() {
	s.opts.OnChange(Changes{
		Index:     s.meta.Index,
		Term:      s.meta.Term,
		Revision:  s.meta.Revision,
		Compacted: s.meta.Compacted,
		Switched:  true,
	})
}
