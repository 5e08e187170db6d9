package kv

import (
	"bytes"
	"fmt"
	"iter"
	"slices"

	"raftsman.dev/node/store/auth"
)

// Contents is the state of another store without its history.
type Contents struct {
	// Revision is the revision of the state. No version may be later.
	Revision Revision
	Auth     *auth.State
	// Leases have distinct IDs. Their field Granted is ignored.
	Leases []Lease
	// Versions yields what View.CurrentByRevision does: each key at most once, in the order of modification revisions.
	// The store owns the versions.
	Versions iter.Seq2[KeyValue, error]
}

// Loader fills an empty store with the state and the events of another one, at their exact revisions and without a log.
// It reads no clock, so no lease expires while it works.
//
// It writes many batches. After an error, or a crash before Finish has returned, the store is incomplete, and the
// caller must delete it. Errors match ErrMalformed if the input is not a valid state or history. Only the applying
// goroutine may use a Loader, and it must call Close.
type Loader struct {
	b       *batch
	pending []KeyValue // the events of the next revision
}

// loadBatchBytes is the size from which a Loader commits its batch. It is well below maxScratchBytes and the size of a
// memtable, so that the buffers are reused and the engine keeps no batch as a memtable of its own.
const loadBatchBytes = 1 << 20

// Load writes the versions of contents into an empty store, which is then compacted at their revision, and at the
// position of the log that at names. Users and leases follow in Finish.
func (s *Store) Load(c Contents, at Applied) (*Loader, error) {
	if s.gen == nil {
		return nil, ErrClosed
	}
	if s.meta.Index != 0 {
		return nil, fmt.Errorf("store %s is not empty: it has applied entry %d", s.dir, s.meta.Index)
	}

	l := &Loader{b: &s.batch}
	l.b.begin()
	l.b.meta.Applied = at
	for kv, err := range c.Versions {
		if err == nil {
			err = l.writeVersion(kv, c.Revision)
		}
		if err != nil {
			l.Close()
			return nil, err
		}
	}

	l.b.meta.revision, l.b.meta.compacted = c.Revision, c.Revision
	return l, nil
}

// Close discards what is not committed.
func (l *Loader) Close() { l.b.end() }

// writeVersion writes a version as the only event of its key. It first commits a full batch, but only between
// revisions, because the history numbers the events of a revision within one batch.
func (l *Loader) writeVersion(kv KeyValue, newest Revision) error {
	b := l.b
	if !kv.valid() || kv.ModRevision < b.meta.revision || kv.ModRevision > newest {
		return fmt.Errorf("%s, after revision %d of %d: %w", kv.describe(), b.meta.revision, newest, ErrMalformed)
	}
	if b.bytes() >= loadBatchBytes && kv.ModRevision > b.meta.revision {
		if err := l.commitBatch(); err != nil {
			return err
		}
	}
	b.meta.revision = kv.ModRevision
	return b.write(kv, b.hash(kv.Key), keyMeta{}, b.s.opts.ValueSeparationThreshold)
}

func (kv *KeyValue) valid() bool {
	return len(kv.Key) > 0 &&
		(kv.Version == 0 || (kv.Version > 0 && kv.CreateRevision >= 1 && kv.CreateRevision <= kv.ModRevision))
}

func (kv *KeyValue) describe() string {
	return fmt.Sprintf("key %.200q has version %d, create revision %d and modification revision %d",
		kv.Key, kv.Version, kv.CreateRevision, kv.ModRevision)
}

func (l *Loader) commitBatch() error {
	defer l.b.begin()
	return l.b.s.commitBatch(l.b)
}

// Revision returns the newest revision whose events are complete. After Commit that is the newest one.
func (l *Loader) Revision() Revision { return l.b.meta.revision }

// Replay adds an event; a deletion has version 0. Events must come in order and without a gap in their revisions. Those
// up to Revision are skipped, so histories may overlap if Commit is called between them. The store owns the event.
func (l *Loader) Replay(kv KeyValue) error {
	if len(l.pending) > 0 && kv.ModRevision != l.pending[0].ModRevision {
		if err := l.writePending(); err != nil {
			return err
		}
	}

	switch {
	case kv.ModRevision <= l.Revision():
		return nil
	case kv.ModRevision > l.Revision()+1 || !kv.valid():
		return fmt.Errorf("%s, but revision %d is the next one: %w", kv.describe(), l.Revision()+1, ErrMalformed)
	}

	l.pending = append(l.pending, kv)
	return nil
}

// writePending writes the events of one revision.
func (l *Loader) writePending() error {
	b, events := l.b, l.pending
	l.pending = nil
	if len(events) == 0 {
		return nil
	}

	byKey := make(map[string][]int, len(events)) // indexes into events
	for i := range events {
		byKey[string(events[i].Key)] = append(byKey[string(events[i].Key)], i)
	}

	w := txnExecution{batch: b, nextRevision: events[0].ModRevision}
	if len(byKey) < len(events) {
		w.replaced = map[string]keyMeta{}
	}

	for i, kv := range events {
		// The history can hold a put and then a deletion. etcd also lets a put follow the deletion of an open-ended
		// range. Of such changes only the last one is kept.
		same := byKey[string(kv.Key)]
		complete := len(same) == 1 || (len(same) == 2 && events[same[0]].Version > 0 && events[same[1]].Version == 0)
		if !complete && i != same[len(same)-1] {
			continue
		}

		hash := b.hash(kv.Key)
		previous, err := b.newestMeta(kv.Key, hash)
		if err != nil {
			return err
		}
		if complete && !kv.follows(previous) {
			return fmt.Errorf("%s, but its previous version is %d with create revision %d: an event is missing: %w",
				kv.describe(), previous.version, previous.create, ErrMalformed)
		}
		if err := w.write(kv, hash, previous); err != nil {
			return err
		}
	}

	if b.bytes() >= loadBatchBytes {
		return l.commitBatch()
	}
	return nil
}

// follows reports whether a put or a deletion of the previous version results in this event.
func (kv *KeyValue) follows(previous keyMeta) bool {
	switch {
	case kv.Version == 0:
		return previous.version > 0
	case previous.version == 0:
		return kv.Version == 1 && kv.CreateRevision == kv.ModRevision
	}
	return kv.Version == previous.version+1 && kv.CreateRevision == previous.create
}

// Commit makes all events visible to readers of the store. The last revision must be complete.
func (l *Loader) Commit() error {
	if err := l.writePending(); err != nil {
		return err
	}
	return l.commitBatch()
}

// Compact commits, and purges the history before a revision.
func (l *Loader) Compact(at Revision) error {
	if err := l.writePending(); err != nil {
		return err
	}
	if at > l.b.meta.compacted {
		if err := l.b.compact(&Compaction{Revision: at}); err != nil {
			return err
		}
	}

	err := l.commitBatch()
	defer l.b.begin()

	for more := true; more && err == nil; {
		more, err = l.b.s.GC(1 << 12)
	}
	return err
}

// AttachedLeases commits, and returns the IDs of the leases that have keys.
func (l *Loader) AttachedLeases() (ids []int64, err error) {
	if err := l.Commit(); err != nil {
		return nil, err
	}
	err = eachRow(l.b.s.gen.db.NewIter, "the keys of the leases",
		[]byte{prefixAttached}, []byte{prefixAttached + 1}, func(key, _ []byte) error {
			id, _, err := decodeAttached(key)
			if len(ids) == 0 || ids[len(ids)-1] != id {
				ids = append(ids, id)
			}
			return err
		})
	return ids, err
}

// Completion is what a store needs besides its keys.
type Completion struct {
	Auth *auth.State
	// Leases have distinct IDs, and include all that have keys. Their field Granted is ignored.
	Leases []Lease
	// RaiseTo raises the revision, and compacts the store there. It has no effect unless it is above the newest
	// revision.
	RaiseTo Revision
	// Open opens the store to clients.
	Open bool
}

// Finish completes the store and makes it durable.
func (l *Loader) Finish(c Completion) error {
	attached, err := l.AttachedLeases()
	if err != nil {
		return err
	}

	b, s := l.b, l.b.s
	for _, lease := range c.Leases {
		lease.Granted = b.meta.Index
		b.setLease(lease, false)
	}

	if i := slices.IndexFunc(attached, func(id int64) bool { _, exists := b.lease(id); return !exists }); i >= 0 {
		return fmt.Errorf("keys are attached to the missing lease %016x: %w", uint64(attached[i]), ErrMalformed)
	}
	if !c.Auth.IsNew() {
		b.auth = c.Auth
	}

	b.meta.openToClients = c.Open
	b.raiseTo(c.RaiseTo)
	if err := l.commitBatch(); err != nil {
		return err
	}

	leases, err := readLeases(s.gen.db) // the keys were attached before their leases existed
	if err != nil {
		return err
	}

	s.leasesMu.Lock()
	s.leases = leases
	s.leasesMu.Unlock()
	return s.Flush()
}

func (b *batch) raiseTo(r Revision) {
	if r > b.meta.revision {
		b.meta.revision, b.meta.compacted = r, r
	}
}

// Detach separates the store from its log, durably: it moves to another position, whose StateHash is ignored. If by is
// positive, the revision is raised by it, and the store is compacted there. Only the applying goroutine may call
// Detach.
func (s *Store) Detach(at Applied, by Revision) error {
	if s.gen == nil {
		return ErrClosed
	}

	b := &s.batch
	b.begin()
	defer b.end()

	at.StateHash, at.Membership = b.meta.StateHash, bytes.Clone(at.Membership)
	b.meta.Applied = at
	b.raiseTo(b.meta.revision + by)
	if err := s.commitBatch(b); err != nil {
		return err
	}
	return s.Flush()
}
