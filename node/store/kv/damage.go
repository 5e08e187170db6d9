package kv

import (
	"errors"
	"math"
)

// Damage returns the first damage that a read, a check or the engine has found in the store's state, or nil. The error
// matches ErrCorrupt. The rest of the state stays readable. A switch to another state ends the damage.
func (s *Store) Damage() error {
	if gen := s.published.Load().gen; gen != nil {
		if damage := gen.damage.Load(); damage != nil {
			return *damage
		}
	}
	return nil
}

// noteDamage records err if it is the generation's first damage, and reports whether it is damage at all.
func (g *generation) noteDamage(err error) bool {
	if !errors.Is(err, ErrCorrupt) {
		return false
	}
	g.damage.CompareAndSwap(nil, &err)
	return true
}

// Check reads all files that the store has at the time of the call, and verifies their checksums. It calls pace with
// the bytes of each read; pace may pause the check, or end it with an error. Check returns that error, ErrClosed, one
// that matches ErrCorrupt, or one of the operating system.
func (s *Store) Check(pace func(bytes int) error) error {
	// The state is pinned for one file at a time: a slow check must not keep a replaced state on the disk.
	for before := uint64(math.MaxUint64); before > 0; {
		p, err := s.pin()
		if err != nil {
			return err
		}

		before, err = p.gen.db.CheckFile(before, pace)
		p.gen.noteDamage(err)
		if err := errors.Join(err, p.gen.release()); err != nil {
			return err
		}
	}
	return nil
}
