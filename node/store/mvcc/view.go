package mvcc

import (
	"errors"
	"fmt"
	"io"

	"raftsman.dev/node/store/engine"
)

// View reads a snapshot, which must stay open meanwhile. Every read may fail with engine.ErrCorrupt or an error of the
// disk. A method whose callback returns an error stops and returns that error.
type View struct {
	// State is the view's own copy. Its compacted revision may be lowered to just above the purged one.
	State State

	snap  engine.Reader
	store *Store
	index *regionTree
	meter *meter // see Within
}

// View returns a view of the snapshot.
func (s *Snapshot) View() View {
	return View{State: s.state, snap: s.rows, store: s.store, index: s.index}
}

// Unreadable returns a view whose reads fail with an error.
func Unreadable(state State, err error) View { return View{State: state, snap: unreadable{err}} }

// unreadable is a state whose reads fail.
type unreadable struct{ err error }

func (u unreadable) Get([]byte) ([]byte, io.Closer, error) { return nil, nil, u.err }

func (u unreadable) NewIter(_, _ []byte) (engine.Iterator, error) { return nil, u.err }

func (u unreadable) NewFinder() (engine.Finder, error) { return nil, u.err }

// Revision returns the view's revision.
func (v *View) Revision() Revision { return v.State.Revision }

// Compacted returns the oldest revision that can be read, or -1 before the first compaction, as in etcd.
func (v *View) Compacted() Revision { return v.State.Compacted }

// HistorySum returns the sum of all events up to the view's revision. Two stores of one cluster that have the same sum
// at a revision have had the same writes up to it.
func (v *View) HistorySum() uint64 { return v.State.HistorySum }

// Rows returns the rows of all kinds.
func (v *View) Rows() engine.Reader { return v.snap }

// At returns the keys at a revision that has passed State.CheckRevision; 0 and less are the newest one.
func (v *View) At(revision Revision) Reader {
	if revision <= 0 || revision >= v.State.Revision {
		revision = Latest
	}
	return Reader{
		r:        v.snap,
		at:       revision,
		meter:    v.meter,
		store:    v.store,
		index:    v.index,
		revision: v.State.Revision,
	}
}

// scan is Reader.Scan of the newest rows, for passes over the whole store. These must not evict the range cache, and
// must show what is on disk.
func (v *View) scan(lo, hi []byte, f func(KeyValue) error) error {
	return Reader{r: v.snap, at: Latest, meter: v.meter}.Scan(lo, hi, f)
}

// AllAt calls f for all keys at a revision in order, as they are on disk, without separated values. f must not
// keep them.
func (v *View) AllAt(revision Revision, f func(KeyValue) error) error {
	return Reader{r: v.snap, at: revision, meter: v.meter}.Scan(nil, nil, f)
}

// BareEvents calls f for all events from revision from to the view's revision, in order, until f returns false. It
// leaves out the separated values, so it reads the disk in order. WithValue adds such a value. f must not keep the
// event. BareEvents returns ErrCompacted if some of these events may have been purged.
func (v *View) BareEvents(from Revision, f func(Event) bool) error {
	if from < v.State.Compacted {
		return fmt.Errorf("events from revision %d on, compacted at %d: %w", from, v.State.Compacted, ErrCompacted)
	}

	return engine.WithoutStop(EachStoredEvent(v.snap, from, func(e Event) error {
		if !f(e) {
			return engine.ErrStop
		}
		return nil
	}))
}

// WithValue adds the value to a version from BareEvents, which may come from another view. Its revision must not be
// compacted. The caller owns the value.
func (v *View) WithValue(bare KeyValue) (KeyValue, error) {
	if err := bare.fetch(v.snap, nil); !errors.Is(err, engine.ErrCorrupt) {
		return bare, err
	}

	// Since the event was read, the store may have installed a snapshot of a member that stores this value in another
	// form. If the store is really damaged, this lookup fails too.
	stored, ok, err := v.VersionAt(bare.Key, bare.ModRevision)
	if err == nil && (!ok || stored.ModRevision != bare.ModRevision) {
		err = bare.valueNotFound(nil)
	}
	return stored, err
}

// StoredEvents is BareEvents with all values, and without regard to the compacted revision. Events up to State.Purged
// may be missing.
func (v *View) StoredEvents(from Revision, f func(Event) bool) error {
	var value []byte
	return engine.WithoutStop(EachStoredEvent(v.snap, from, func(e Event) error {
		if err := v.fetch(&e.KV, &value); err != nil {
			return err
		}
		if !f(e) {
			return engine.ErrStop
		}
		return nil
	}))
}

// RevisionEvents calls f for the events of a revision, in order. It starts with the block that has event number first,
// counted from 0. f must not keep the event. It may wait for a client: the view holds one block and one value
// meanwhile, and no iterator. It returns ErrCompacted if the revision is compacted.
func (v *View) RevisionEvents(at Revision, first uint32, f func(Event) error) error {
	if at < v.State.Compacted {
		return fmt.Errorf("events of revision %d, compacted at %d: %w", at, v.State.Compacted, ErrCompacted)
	}

	for from := (eventPosition{revision: at, sub: first}); from.revision == at; from.sub++ {
		last, block, err := readBlock(v.snap, from)
		if err != nil || block == nil {
			return err
		}

		err = EachEventOf(block, func(e Event) error {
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

// VersionAt returns the version that a key had at a revision. ok is false if the key did not exist or if the revision
// is compacted. The caller owns the result.
func (v *View) VersionAt(key []byte, at Revision) (kv KeyValue, ok bool, err error) {
	if at < v.State.Compacted {
		return KeyValue{}, false, nil
	}

	kv, ok, err = Reader{r: v.snap, at: at, meter: v.meter}.Find(key)
	if ok {
		err = kv.fetch(v.snap, nil)
	}
	return kv, ok && err == nil, err
}

// VersionFinder is View.VersionAt for a series of keys, on one goroutine. It keeps the engine's tables open between the
// calls, so it must be closed soon, and before its view.
type VersionFinder interface {
	VersionAt(key []byte, at Revision) (KeyValue, bool, error)
	Close() error
}

// NewVersionFinder returns a finder for the versions of this view.
func (v *View) NewVersionFinder() (VersionFinder, error) {
	finder, err := v.snap.NewFinder()
	if err != nil {
		return nil, engine.ReadError("versions", err)
	}
	return &versionFinder{Finder: finder, view: v}, nil
}

type versionFinder struct {
	engine.Finder
	view *View
	row  []byte // scratch
}

func (f *versionFinder) VersionAt(key []byte, at Revision) (KeyValue, bool, error) {
	if at < f.view.State.Compacted {
		return KeyValue{}, false, nil
	}

	kv, err := findVersion(f.Finder, &f.row, key, at)
	if err != nil || kv.Version == 0 {
		return KeyValue{}, false, err
	}

	kv, err = kv.complete(f.view.snap)
	return kv, err == nil, err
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
