package kv

import (
	"errors"
	"math"
)

// Damage returns the first corruption that a read, Check or the engine has found, or nil. The error matches ErrCorrupt.
// The rest of the data stays readable. Installing a snapshot clears the error.
func (s *Store) Damage() error {
	if gen := s.published.Load().gen; gen != nil {
		if damage := gen.damage.Load(); damage != nil {
			return *damage
		}
	}
	return nil
}

// noteDamage reports whether err is a corruption error, and records it if it is the first in this database.
func (g *generation) noteDamage(err error) bool {
	if !errors.Is(err, ErrCorrupt) {
		return false
	}
	g.damage.CompareAndSwap(nil, &err)
	return true
}

// Check verifies the checksums of all files that the store has at the time of the call. It calls pace with the size of
// each read, and pace may pause the check or end it with an error. Check returns that error, ErrClosed, an error that
// matches ErrCorrupt, or an operating system error.
func (s *Store) Check(pace func(bytes int) error) error {
	// The database is pinned for only one file at a time, so that a slow check does not keep it on disk after a
	// snapshot has replaced it.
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
