package kv

import (
	"errors"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
)

// generation is one database of the engine. It is closed once it is not current and no view uses it.
type generation struct {
	db          engine.DB
	number      uint64
	refs        atomic.Int64
	removeFiles func() error // deletes the files after the close; nil keeps them

	damage       atomic.Pointer[error] // the first that was found
	purgeBlocked atomic.Bool           // GC has met damage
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

// Switch atomically replaces the store's state by an imported one, which Finish must have made durable. Views of the
// old state stay valid; its files are removed when the last one is closed. A state that is older than the store's is
// rejected and the store stays as it is: applied entries are never undone. The other errors are ErrClosed, ErrCorrupt
// and the errors of the disk.
func (s *Store) Switch(i *Import) error {
	if s.gen == nil {
		return ErrClosed
	}
	if i.applied == 0 || i.applied < s.meta.Index {
		return fmt.Errorf("store %s has applied entry %d: a snapshot at entry %d is older and cannot replace its state",
			s.dir, s.meta.Index, i.applied)
	}
	if err := s.opts.Engine.SetCurrent(i.gen.number); err != nil {
		return fmt.Errorf("store %s: make generation %d current: %w", s.dir, i.gen.number, err)
	}

	old := s.gen
	if err := s.adopt(i.gen); err != nil {
		return err
	}

	s.opts.OnChange(Changes{
		Index:     s.meta.Index,
		Term:      s.meta.Term,
		Revision:  s.meta.Revision,
		Compacted: s.meta.Compacted,
		Switched:  true,
	})

	old.removeFiles = func() error { return s.opts.Engine.Remove(old.number) }
	return old.release()
}
