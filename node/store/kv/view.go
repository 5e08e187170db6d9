package kv

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// View is a consistent, pinned state of the store. It must be closed.
//
// Every read of a view may fail with ErrClosed if the store was closed before the view was made, with ErrCorrupt, or
// with an error of the disk. A method whose callback returns an error stops and returns that error.
type View struct {
	published // gen is nil if the store was closed

	s     *Store
	snap  engine.Snapshot
	meter *meter // see Within
}

// View pins the newest state. It takes no lock that Apply holds, and reads the state's position in the log from the
// state itself.
func (s *Store) View() *View {
	p, snap, err := s.published.snapshot()
	v := &View{published: *p, s: s, snap: snap}
	if err != nil {
		v.snap = unreadable{err}
		return v
	}

	m, ok, err := getMeta(v.snap)
	if err != nil {
		v.snap = unreadable{errors.Join(err, v.snap.Close())}
	}

	if ok {
		if m.Index != v.meta.Index { // a batch was committed meanwhile
			v.counts = s.published.countsAt(v.gen, m.Index)
		}
		v.meta = m
	}

	return v
}

// snapshot is pin with a snapshot of the published state or of a later committed one. It never contains pieces of a
// batch that is not committed.
func (p *publisher) snapshot() (*published, engine.Snapshot, error) {
	for {
		holds := p.holds.Load()
		now, err := p.pin()
		if err != nil {
			return now, nil, err
		}

		if now.held == nil {
			snap := now.gen.db.NewSnapshot()
			if p.holds.Load() == holds {
				return now, snap, nil
			}
			_ = snap.Close() // nothing was read from it
		} else if now.held.acquire() {
			return now, now.held, nil
		}
		_ = now.gen.release() // it can only fail for a generation that the store has replaced or closed meanwhile
	}
}

// unreadable is a state whose reads fail.
type unreadable struct{ err error }

func (u unreadable) Get([]byte) ([]byte, io.Closer, error) { return nil, nil, u.err }

func (u unreadable) NewIter(_, _ []byte) (engine.Iterator, error) { return nil, u.err }

func (u unreadable) NewFinder() (engine.Finder, error) { return nil, u.err }

func (u unreadable) Close() error { return nil }

// Close releases the state.
func (v *View) Close() error {
	err := v.snap.Close()
	if v.gen == nil {
		return err
	}
	return errors.Join(err, v.gen.release())
}

// Applied returns the view's position in the log.
func (v *View) Applied() Applied { return v.meta.Applied }

// Revision returns the view's revision.
func (v *View) Revision() Revision { return v.meta.revision }

// Compacted returns the oldest revision that can be read, or -1 before the first compaction, as in etcd.
func (v *View) Compacted() Revision { return v.meta.compacted }

// stateFor returns the state that a range reads.
func (v *View) stateFor(r *command.RangeRequest) storedState {
	if r.Revision > 0 {
		return v.stateAt(r.Revision)
	}
	return v.stateAt(latest)
}

func (v *View) stateAt(at Revision) storedState {
	return storedState{r: v.snap, at: at, view: v, meter: v.meter}
}

// Events calls f for all events from revision from to the view's revision, in order, until f returns false. f must not
// keep the event. It returns ErrCompacted if some of these events may have been purged.
func (v *View) Events(from Revision, f func(Event) bool) error {
	if from < v.meta.compacted {
		return fmt.Errorf("events from revision %d on, compacted at %d: %w", from, v.meta.compacted, ErrCompacted)
	}
	return v.events(from, f)
}

// RetainedAfter returns the revision after which the view has all events, whether they are compacted or not.
func (v *View) RetainedAfter() (Revision, error) {
	origin, err := v.Origin()
	return max(v.meta.purged, origin.Revision), err
}

// Uncompact makes this view read as if the last compaction had been at an earlier revision, as far as GC has left the
// history. Compacted returns the result. It must not be called during another use of the view.
func (v *View) Uncompact(to Revision) {
	if to >= v.meta.compacted {
		return
	}
	if retained, err := v.RetainedAfter(); err == nil { // otherwise the history stays compacted
		v.meta.compacted = min(v.meta.compacted, max(to, retained+1))
	}
}

// RetainedEvents is Events for the events after a revision, including compacted ones that are not purged yet. It
// returns ErrCompacted if the revision is before RetainedAfter.
func (v *View) RetainedEvents(after Revision, f func(Event) bool) error {
	oldest, err := v.RetainedAfter()
	if err != nil {
		return err
	}
	if after < oldest {
		return fmt.Errorf("events after revision %d, purged up to %d: %w", after, oldest, ErrCompacted)
	}
	return v.events(after+1, f)
}

func (v *View) events(from Revision, f func(Event) bool) error {
	var value []byte
	return withoutStop(eachEvent(v.snap, from, func(e Event) error {
		if err := v.fetch(&e.KV, &value); err != nil {
			return err
		}
		if !f(e) {
			return errStop
		}
		return nil
	}))
}

// RevisionEvents calls f for the events of a revision, in order. It starts with the block that has event number first,
// counted from 0. f must not keep the event. It may wait for a client: the view holds one block and one value
// meanwhile, and no iterator. It returns ErrCompacted if the revision is compacted.
func (v *View) RevisionEvents(at Revision, first uint32, f func(Event) error) error {
	if at < v.meta.compacted {
		return fmt.Errorf("events of revision %d, compacted at %d: %w", at, v.meta.compacted, ErrCompacted)
	}

	for from := (eventPosition{revision: at, sub: first}); from.revision == at; from.sub++ {
		last, block, err := readBlock(v.snap, from)
		if err != nil || block == nil {
			return err
		}

		err = eachEventOf(block, func(e Event) error {
			if e.KV.ModRevision != at {
				return nil
			}
			if err := e.KV.fetch(v.snap, nil); err != nil {
				return err
			}
			return f(e)
		})
		if err != nil {
			return err
		}
		from = last
	}
	return nil
}

// PrevKV returns the version that an event replaced. ok is false if the key did not exist or if the previous revision
// is compacted. The caller owns the result.
func (v *View) PrevKV(e Event) (kv KeyValue, ok bool, err error) {
	if e.KV.ModRevision-1 < v.meta.compacted {
		return KeyValue{}, false, nil
	}
	return v.stateAt(e.KV.ModRevision-1).get(e.KV.Key, nil)
}

// Leases calls f for every lease, ordered by ID as an unsigned number, until f returns false.
func (v *View) Leases(f func(Lease) bool) error {
	var stopped error
	err := eachLease(v.snap, func(l Lease) bool {
		stopped = v.meter.add(1)
		return stopped == nil && f(l)
	})
	return cmp.Or(err, stopped)
}

func (v *View) scan(lo, hi []byte, f func(KeyValue) error) error {
	return v.stateAt(latest).scan(lo, hi, f)
}

// fetch is KeyValue.fetch, and counts the work.
func (v *View) fetch(kv *KeyValue, buf *[]byte) error {
	if err := v.meter.add(kv.fetchWork()); err != nil {
		return err
	}
	return kv.fetch(v.snap, buf)
}

// withValues returns a function that reads the value of a version and passes both to f, which must not keep them.
func (v *View) withValues(f func(KeyValue) error) func(KeyValue) error {
	var value []byte
	return func(kv KeyValue) error {
		if err := v.fetch(&kv, &value); err != nil {
			return err
		}
		return f(kv)
	}
}

// Export passes the whole state to f in chunks, in order. A chunk is a sequence of rows, each as length-prefixed key
// and value. f must not keep it.
func (v *View) Export(f func(chunk []byte) error) error {
	return v.ExportFrom(nil, func(_, chunk []byte) error { return f(chunk) })
}

// ExportFrom is Export starting with the chunk whose first row has the key from; nil is the first chunk. f also
// receives the key of each chunk's first row, and must keep neither argument. The end of a chunk depends only on its
// beginning and on the state, so an export of the same view that starts later produces the same chunks.
func (v *View) ExportFrom(from []byte, f func(first, chunk []byte) error) error {
	var first, chunk []byte
	err := v.rows(from, func(key, value []byte) error {
		if len(chunk) == 0 {
			first = append(first[:0], key...)
		}
		chunk = codec.AppendBytes(chunk, key)
		chunk = codec.AppendBytes(chunk, value)
		if len(chunk) < v.s.opts.ExportChunkBytes {
			return nil
		}
		err := f(first, chunk)
		chunk = chunk[:0]
		return err
	})
	if err != nil || len(chunk) == 0 {
		return err
	}

	return f(first, chunk)
}

// rows calls f for all rows from the key from on.
func (v *View) rows(from []byte, f func(key, value []byte) error) error {
	return eachRow(v.snap.NewIter, "the whole state", from, nil, f)
}
