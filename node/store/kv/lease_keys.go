package kv

import (
	"bytes"
	"slices"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// The keys of a lease are its rows a. They are never held in memory, because a lease may have very many.

// attachedIter iterates over the keys of one lease at a time. Moving it to another lease is far cheaper than a new
// iterator, which matters because leases expire by the thousand. It must be closed.
type attachedIter struct {
	r     engine.Reader
	meter *meter
	it    engine.Iterator // nil until the first use
	lease []byte          // the common beginning of the lease's rows
}

// first moves to the first key of a lease at or after a key, and returns it. The key is nil if there is none, and is
// valid until the next move.
func (a *attachedIter) first(id int64, from []byte) ([]byte, error) {
	// Without exact bounds, a move would pass the deleted rows of all the revoked leases that follow.
	a.lease = rowAttached(a.lease[:0], id, nil)
	end := rowAttached(nil, id+1, nil)
	if id == -1 { // the highest ID as an unsigned number
		end = []byte{prefixAttached + 1}
	}

	if a.it == nil {
		it, err := a.r.NewIter(nil, nil)
		if err != nil {
			return nil, readError("the keys of a lease", err)
		}
		a.it = it
	}
	a.it.SetBounds(a.lease, end)
	return a.seek(from)
}

// seek is first within the same lease.
func (a *attachedIter) seek(from []byte) ([]byte, error) {
	return a.key(a.it.Seek(slices.Concat(a.lease, from)))
}

// next is seek for the key after the current one.
func (a *attachedIter) next() ([]byte, error) { return a.key(a.it.Next()) }

func (a *attachedIter) key(found bool) ([]byte, error) {
	if err := a.meter.add(command.LookupWork); err != nil {
		return nil, err
	}
	if !found {
		return nil, readError("the keys of a lease", a.it.Error())
	}
	return a.it.Key()[len(a.lease):], nil
}

// each calls f for the keys of a lease from a key on, in order, until f returns an error, which it returns. f must not
// keep the key.
func (a *attachedIter) each(id int64, from []byte, f func(key []byte) error) error {
	key, err := a.first(id, from)
	for ; key != nil; key, err = a.next() {
		if err := f(key); err != nil {
			return err
		}
	}
	return err
}

// eachDenied is each for the keys to which the rights do not permit an access. It skips a permitted range with one
// seek, so its cost depends on the number of permissions, not on the number of permitted keys.
func (a *attachedIter) eachDenied(id int64, r auth.Rights, access auth.Access, f func(key []byte) error) error {
	key, err := a.first(id, nil)
	for key != nil {
		end, permitted := r.PermittedUntil(access, key)
		switch {
		case permitted && end == nil:
			return nil
		case permitted:
			key, err = a.seek(end)
		default:
			if err := f(key); err != nil {
				return err
			}
			key, err = a.next()
		}
	}
	return err
}

// close releases the state. The error of Close is ignored, because the moves have already reported it.
func (a *attachedIter) close() {
	if a.it != nil {
		_ = a.it.Close()
		a.it = nil
	}
}

// LeaseKeys calls f for the keys attached to a lease, in order, until f returns false. f must not keep the key.
func (v *View) LeaseKeys(id int64, f func(key []byte) bool) error {
	keys := attachedIter{r: v.snap, meter: v.meter}
	defer keys.close()

	return withoutStop(keys.each(id, nil, func(key []byte) error {
		if !f(key) {
			return errStop
		}
		return nil
	}))
}

// scanAttached calls f for the keys of a lease from a key on, in order, with their newest versions. It includes the
// batch's own writes. It stops at the first error of f and returns it. f must not keep the key, and must not write.
func (b *batch) scanAttached(id int64, from []byte, f func(key []byte, newest keyMeta) error) error {
	visit := func(key []byte) (err error) {
		newest, known := b.knownMeta(key, b.hash(key))
		if !known { // it is about to be deleted, so it is not cached
			newest, err = b.lookup.newestMeta(key)
		}
		if err != nil || newest.lease != id { // detached or deleted by now
			return err
		}
		return f(key, newest)
	}

	own := b.leases.attachedTo(id)
	own = slices.DeleteFunc(own, func(key []byte) bool { return bytes.Compare(key, from) < 0 })
	slices.SortFunc(own, bytes.Compare)
	own = slices.CompactFunc(own, bytes.Equal)
	visitOwn := func(before []byte) error { // the batch's own keys before a key, or all remaining ones if it is nil
		for ; len(own) > 0 && (before == nil || bytes.Compare(own[0], before) < 0); own = own[1:] {
			if err := visit(own[0]); err != nil {
				return err
			}
		}
		return nil
	}

	err := b.lookup.attached.each(id, from, func(key []byte) error {
		if err := visitOwn(key); err != nil {
			return err
		}
		attachedAgain := len(own) > 0 && bytes.Equal(own[0], key)
		if attachedAgain {
			return nil
		}
		return visit(key)
	})
	if err != nil {
		return err
	}

	return visitOwn(nil)
}
