package kv

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
)

// Contents is the state of another store without its history.
type Contents struct {
	// Revision is the revision of the state. No version may be later.
	Revision Revision
	Auth     *auth.State
	// Leases have distinct IDs. Their field Granted is ignored.
	Leases []Lease
	// Versions yields the versions of View.Current with their values: each key at most once, ordered by modification
	// revision. The store takes ownership of the versions.
	Versions iter.Seq2[KeyValue, error]
	// Interrupted, if not nil, is called regularly while Load works without reading Versions. An error ends the load.
	Interrupted func() error
}

// Loader fills an empty store from a backup or from etcd. It writes the source's state and then its later events at
// their original revisions, bypassing the log. It reads no clock, so no lease expires while it works.
//
// Store.Load writes the state, Replay adds the later events one by one, and Finish adds the users and leases. For
// example, for a backup at revision 7:
//
//	Load               writes the current version of each key, as of revision 7
//	Replay(put a@8)    collects the event in pending
//	Replay(put b@8)    collects the event in pending
//	Replay(put a@9)    writes both events of revision 8, and then collects this event
//	Finish             writes revision 9, the leases and the users
//
// Writes go into a batch in memory, which is committed between two revisions once it is full. A single revision can be
// too large for memory, if it deletes very many keys. Replay then writes that revision in several parts.
//
// A load consists of many batches. After an error, or a crash before Finish has returned, the store is incomplete and
// the caller must delete it. Errors match ErrMalformed if the input is not a valid state or history, and an error from
// package limit if the input exceeds a limit, which ImportCheck can detect beforehand. Only the applying goroutine may
// use a Loader, and it must call Close.
type Loader struct {
	b            *batch
	pending      []KeyValue    // the events of the next revision that are not written yet
	pendingBytes int           // memory of the deletions among them; see mvcc.RemovalBytes
	partial      *txnExecution // writes the next revision, if that is partly written; otherwise nil

	// A lease is non-renewable if it dates from before an earlier restore or recovery: it can only expire. nonRenewable
	// has the IDs of the leases that were non-renewable in the loaded Contents, and still are.
	//
	// Events do not record grants, but a put cannot use a non-renewable lease. A put therefore proves that the ID has a
	// new lease:
	//
	//	Contents     x has the non-renewable lease 7
	//	revision 8   delete x           lease 7 has ended
	//	revision 9   put y, lease 7     its client has granted 7 again, and may renew it
	nonRenewable map[int64]bool
}

// loadBatchBytes is the size at which a Loader commits its batch. It is well below the memtable size, so that buffers
// are reused and Pebble does not turn a batch into a memtable of its own.
const loadBatchBytes = 1 << 20

// loadPurgeEvents is about how many events a Loader purges in one step.
const loadPurgeEvents = 1 << 12

// Load writes the versions of c into an empty store, and compacts it at c.Revision. at becomes the store's position in
// the log. Users and leases are written later, by Finish. Load returns the first error of c.Versions, ErrMalformed for
// an invalid version, ErrClosed, or an error if the store is not empty.
func (s *Store) Load(c Contents, at Applied) (*Loader, error) {
	return s.LoadWith(c, at, Sorting{Resources: extsort.Resources{MemoryBytes: defaultSortBytes}})
}

// LoadWith is like Load, but sorts the keys with the given resources, which is much faster for a large state.
func (s *Store) LoadWith(c Contents, at Applied, sorting Sorting) (*Loader, error) {
	if s.gen == nil {
		return nil, ErrClosed
	}
	if s.meta.Index != 0 {
		return nil, fmt.Errorf("store %s is not empty: it has applied entry %d", s.dir, s.meta.Index)
	}

	l := &Loader{b: &s.batch, nonRenewable: map[int64]bool{}}
	for _, lease := range c.Leases {
		if lease.NonRenewable {
			l.nonRenewable[lease.ID] = true
		}
	}

	l.b.begin()
	l.b.meta.Applied = at
	l.b.meta.version = s.opts.Versions.Highest // a new cluster needs no rollback to an older release
	if err := l.writeVersions(c, sorting); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// writeVersions writes the first versions with a bulk load, and the others in batches (see bulk_load.go).
func (l *Loader) writeVersions(c Contents, sorting Sorting) error {
	bulk := bulkLoad{BulkLoad: l.b.keys.BeginBulkLoad(sorting.Resources), loader: l, sorting: sorting}
	defer bulk.Close()

	for kv, err := range c.Versions {
		if err != nil {
			return err
		}
		if err := l.b.checkLoaded(&kv, c.Revision); err != nil {
			return err
		}

		if bulk.takes(&kv, c.Revision) {
			if err := bulk.add(kv); err != nil {
				return err
			}
			continue
		}

		if err := bulk.finish(c.Interrupted); err != nil {
			return err
		}
		if err := l.writeVersion(kv, c.Revision); err != nil {
			return err
		}
	}
	if err := bulk.finish(c.Interrupted); err != nil {
		return err
	}

	l.b.meta.Revision = c.Revision
	l.b.meta.Compacted = c.Revision
	return nil
}

// Close discards all uncommitted writes.
func (l *Loader) Close() { l.b.end() }

// writeVersion writes kv, which has passed checkLoaded, as the only version of its key. newest is the revision of the
// loaded state.
//
// Memory must be bounded for any input, because a forged backup is detected only by the checksum at its end. The switch
// below frees memory in one of three ways.
func (l *Loader) writeVersion(kv KeyValue, newest Revision) error {
	b := l.b
	beginsRevision := kv.ModRevision > b.meta.Revision
	var err error
	switch {
	case beginsRevision && l.full():
		// Between two revisions, a full batch can simply be committed.
		err = l.commitBatch()
	case b.keys.Bytes() >= loadBatchBytes:
		// A commit is not possible within a revision, because its events are numbered within one batch. Move the writes
		// to the database ahead of the commit instead.
		err = b.keys.WritePartial()
	case kv.Version == 0:
		// Version 0 is a deletion, which needs extra memory. This moves the writes too if deletions use too much.
		err = b.keys.BeforeDeletion(kv.Key)
	}
	if err != nil {
		return err
	}

	b.writeLoaded(kv, newest)
	return nil
}

// checkLoaded returns an error unless kv can be the next version of a state at the revision newest.
func (b *batch) checkLoaded(kv *KeyValue, newest Revision) error {
	inOrder := b.meta.Revision <= kv.ModRevision && kv.ModRevision <= newest
	if !storable(kv) || !inOrder {
		return fmt.Errorf("%s, after revision %d of %d: %w", describeVersion(kv), b.meta.Revision, newest, ErrMalformed)
	}
	return command.CheckStoredKey(kv.Key)
}

// writeLoaded writes a version that has passed checkLoaded.
func (b *batch) writeLoaded(kv KeyValue, newest Revision) {
	// Separate moves a large value into a row of its own.
	b.keys.Separate(&kv, nil)
	b.meta.hashKey(&b.buf, &kv)

	if needsEvent(&kv, newest) {
		b.keys.Write(kv, mvcc.Meta{})
	} else {
		b.keys.WriteWithoutHistory(kv, mvcc.Meta{})
	}
}

// needsEvent reports whether a version of a loaded state at the revision newest must be in the history.
//
// Only two kinds of events are needed: a watcher may start at the newest revision, and garbage collection (GC) finds
// deletions through their events. The other events would contain copies of all small values, and double the store's
// size until GC had purged them.
func needsEvent(kv *KeyValue, newest Revision) bool {
	return kv.ModRevision == newest || kv.Version == 0
}

// storable reports whether kv is a valid version or deletion.
func storable(kv *KeyValue) bool {
	if len(kv.Key) == 0 || kv.Version < 0 {
		return false
	}
	deletion := kv.Version == 0
	return deletion || (1 <= kv.CreateRevision && kv.CreateRevision <= kv.ModRevision)
}

func describeVersion(kv *KeyValue) string {
	return fmt.Sprintf("key %.200q has version %d, create revision %d and modification revision %d",
		kv.Key, kv.Version, kv.CreateRevision, kv.ModRevision)
}

// full reports whether the batch must be committed before the next revision.
func (l *Loader) full() bool { return l.b.keys.Bytes() >= loadBatchBytes || l.b.full() }

// commitBatch commits the batch and begins the next one.
func (l *Loader) commitBatch() error {
	defer l.b.begin()
	if err := l.b.keys.AwaitDiskSpace(); err != nil {
		return err
	}
	return l.b.s.commitBatch(l.b)
}

// Revision returns the newest revision whose events are completely written. After Commit, that is the last replayed
// revision.
func (l *Loader) Revision() Revision {
	if l.partial != nil {
		return l.partial.nextRevision - 1
	}
	return l.b.meta.Revision
}

// Replay adds one event, where Version 0 means a deletion. Events must arrive in order, with no gaps in their
// revisions. Events at or before Revision are skipped, so two histories may overlap if Commit is called between them.
// The store takes ownership of the event. The error matches ErrMalformed if an event is invalid or missing.
func (l *Loader) Replay(kv KeyValue) error {
	// If kv does not belong to the revision that is being collected, that revision is complete. Writing it advances
	// l.Revision(), so the checks below compare kv with the new value.
	if kv.ModRevision != l.Revision()+1 {
		if err := l.writePending(); err != nil {
			return err
		}
	}

	if kv.ModRevision <= l.Revision() {
		return nil
	}
	if err := checkEvent(&kv, l.Revision()+1); err != nil {
		return err
	}

	if l.pendingBytes >= l.b.s.opts.PartialBatchBytes {
		if err := l.writePart(); err != nil {
			return err
		}
	}
	if kv.Version == 0 { // puts need no limit, because a revision's puts came from a single request
		l.pendingBytes += mvcc.RemovalBytes(kv.Key)
	}

	// A put with this lease proves that the lease was granted again; see the field nonRenewable.
	delete(l.nonRenewable, kv.Lease)
	l.pending = append(l.pending, kv)
	return nil
}

// checkEvent returns an error unless kv is a valid event of the revision next.
func checkEvent(kv *KeyValue, next Revision) error {
	if kv.ModRevision != next || !storable(kv) {
		return fmt.Errorf("%s, but revision %d is the next one: %w", describeVersion(kv), next, ErrMalformed)
	}
	return command.CheckStoredKey(kv.Key)
}

// writePending writes the remaining events of the next revision, if there are any.
func (l *Loader) writePending() error {
	if len(l.pending) == 0 {
		return nil
	}

	txn := cmp.Or(l.partial, &txnExecution{batch: l.b, nextRevision: l.Revision() + 1})
	l.partial = nil
	if err := l.writeEvents(txn); err != nil {
		return err
	}

	if l.full() {
		return l.commitBatch()
	}
	return nil
}

// writePart writes the pending events of a revision that is not complete yet.
func (l *Loader) writePart() error {
	if l.partial == nil {
		l.partial = &txnExecution{
			batch:        l.b,
			nextRevision: l.Revision() + 1,
			deletesPuts:  true, // a later part may delete a key that this one puts
		}
	}
	return l.writeEvents(l.partial)
}

// writeEvents writes the pending events.
func (l *Loader) writeEvents(txn *txnExecution) error {
	events := l.pending
	l.pending, l.pendingBytes = nil, 0
	return txn.replayAll(events)
}

// replayAll writes events from another store, which all belong to one revision. That revision may have several events
// for the same key:
//
//	events for the key   written         checked against the previous version
//	one event            that event      yes
//	put, delete          both events     yes
//	any other sequence   the last event  no, because the events before it were dropped
//
// Raftsman's history can hold only the first two forms. The third comes from etcd, which also allows a put after the
// deletion of an open-ended range.
func (e *txnExecution) replayAll(events []KeyValue) error {
	const verified, unverified = true, false
	if len(events) == 1 {
		return e.replay(events[0], verified)
	}

	byKey := make(map[string][]int, len(events)) // indexes into events
	for i := range events {
		key := string(events[i].Key)
		byKey[key] = append(byKey[key], i)
	}
	if hasRepeatedKey := len(byKey) < len(events); hasRepeatedKey {
		e.deletesPuts = true // the revision may delete a key that it has put
	}

	for i, kv := range events {
		same := byKey[string(kv.Key)]
		putThenDeletion := len(same) == 2 && events[same[0]].Version > 0 && events[same[1]].Version == 0
		isLast := i == same[len(same)-1]

		var err error
		switch {
		case len(same) == 1, putThenDeletion:
			err = e.replay(kv, verified)
		case isLast:
			err = e.replay(kv, unverified)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replay writes an event from another store. If verify is set, the event must be consistent with the key's previous
// version.
func (e *txnExecution) replay(kv KeyValue, verify bool) error {
	// A standby's steps fit into memory. They may continue the stored revision, whose partial batches Open would not
	// undo, so the step would find its keys deleted when it is applied again after a crash.
	if kv.Version == 0 && !e.meta.standby.Active {
		if err := e.keys.BeforeDeletion(kv.Key); err != nil {
			return err
		}
	}

	previous, err := e.keys.Newest(kv.Key)
	if err != nil {
		return err
	}

	// This is the third case in the table at replayAll, but spread over several parts of one revision. The earlier
	// event is already written, and can no longer be dropped.
	if kv.Version > 0 && previous.ModRevision == kv.ModRevision {
		return fmt.Errorf("%s, and that revision also deletes it among thousands of keys: "+
			"compact the source at a later revision, and start again: %w", describeVersion(&kv), ErrMalformed)
	}
	if verify && !follows(&kv, previous) {
		return fmt.Errorf("%s, but its previous version is %d with create revision %d: an event is missing: %w",
			describeVersion(&kv), previous.Version, previous.CreateRevision, ErrMalformed)
	}

	if e.released != nil && previous.Lease != 0 {
		e.released[previous.Lease] = true
	}
	e.write(kv, nil, previous)
	return nil
}

// follows reports whether kv can result from a put or a deletion of previous.
func follows(kv *KeyValue, previous mvcc.Meta) bool {
	switch {
	case kv.Version == 0:
		return previous.Version > 0
	case previous.Version == 0:
		return kv.Version == 1 && kv.CreateRevision == kv.ModRevision
	}
	return kv.Version == previous.Version+1 && kv.CreateRevision == previous.CreateRevision
}

// Commit makes all replayed events visible to readers of the store. The last revision must be complete. It returns the
// same errors as Replay.
func (l *Loader) Commit() error {
	if err := l.writePending(); err != nil {
		return err
	}
	return l.commitBatch()
}

// Compact commits, and then purges the history before the revision at. It returns the errors of Commit, or
// ErrFutureRevision.
func (l *Loader) Compact(at Revision) error {
	if err := l.writePending(); err != nil {
		return err
	}
	if at > l.b.meta.Compacted {
		if err := l.b.compact(&command.Compaction{Revision: at}); err != nil {
			return err
		}
	}

	if err := l.commitBatch(); err != nil {
		return err
	}

	defer l.b.begin() // GC changes the state on which the next batch builds
	for {
		more, err := l.b.s.GC(loadPurgeEvents)
		if err != nil || !more {
			return err
		}
		if err := l.b.s.opts.MakeRoom(mvcc.MaxPurgeBytes); err != nil {
			return err
		}
	}
}

// AttachedLeases commits, and returns the IDs of the leases that have keys. It returns the errors of Commit.
func (l *Loader) AttachedLeases() (ids []int64, err error) {
	if err := l.Commit(); err != nil {
		return nil, err
	}

	err = mvcc.EachAttachedKey(l.b.s.gen.db, func(id int64, _ []byte) {
		if len(ids) == 0 || ids[len(ids)-1] != id {
			ids = append(ids, id)
		}
	})
	return ids, err
}

// Completion holds everything other than keys that Finish needs to complete a store.
type Completion struct {
	Auth *auth.State
	// Leases must have distinct IDs, and include every lease that has keys. Their fields Granted and NonRenewable are
	// ignored, because the Loader derives from the Contents and the events which leases are non-renewable.
	Leases []Lease
	// RaiseTo raises the revision, compacts the store there, and makes all leases non-renewable. It has no effect
	// unless it is above the newest revision.
	RaiseTo Revision
	// Ancestors are the IDs of the clusters that the data comes from. They are recorded in the store's Origin.
	Ancestors []uint64
	// Open opens the store to clients.
	Open bool
}

// Finish completes the store and makes it durable. It returns the errors of Commit and ImportCheck.Check, or
// ErrMalformed if a key is attached to a missing lease.
func (l *Loader) Finish(c Completion) error {
	attached, err := l.AttachedLeases()
	if err != nil {
		return err
	}
	if err := new(ImportCheck).Check(len(c.Leases)); err != nil {
		return err
	}

	b, s := l.b, l.b.s
	for _, lease := range c.Leases {
		lease.NonRenewable = l.nonRenewable[lease.ID]
		b.copyLease(lease)
		// Commit in between, so that millions of leases do not pile up in one batch.
		if len(b.leases.changes) < maxReusedLeases {
			continue
		}
		if err := l.commitBatch(); err != nil {
			return err
		}
	}
	for _, id := range attached {
		if _, exists := b.lease(id); !exists {
			return fmt.Errorf("keys are attached to the missing lease %016x: %w", uint64(id), ErrMalformed)
		}
	}

	if !c.Auth.IsNew() {
		b.auth = c.Auth
	}
	b.meta.openToClients = c.Open
	b.beginCluster(c.RaiseTo, c.Ancestors)
	if err := l.commitBatch(); err != nil {
		return err
	}

	return s.Flush()
}

// AddAncestor durably records cluster as the nearest ancestor in the store's Origin. It is called before Detach, on the
// same goroutine, and returns the same errors.
func (s *Store) AddAncestor(cluster uint64) error {
	return s.changeOrigin(func(b *batch, origin Origin) {
		origin.Ancestors = slices.Compact(slices.Insert(origin.Ancestors, 0, cluster))
		b.origin = &origin
	})
}

// Detach durably moves the store to the log position at, so that it can continue with the log of a new cluster.
// at.StateHash is ignored. raiseTo works like Completion.RaiseTo, and requires that at is not before the current
// position. Only the applying goroutine may call Detach. It returns ErrClosed, ErrCorrupt or an I/O error.
func (s *Store) Detach(at Applied, raiseTo Revision) error {
	return s.changeOrigin(func(b *batch, origin Origin) {
		at.StateHash = b.meta.StateHash
		at.Membership = bytes.Clone(at.Membership)
		b.meta.Applied = at
		b.beginCluster(raiseTo, origin.Ancestors)
	})
}

// changeOrigin passes a new batch and the current Origin to change, and then commits and flushes the batch.
func (s *Store) changeOrigin(change func(*batch, Origin)) error {
	if err := s.checkWritable(); err != nil {
		return err
	}
	origin, err := readOrigin(s.gen.db)
	if err != nil {
		return err
	}

	b := &s.batch
	b.begin()
	defer b.end()

	change(b, origin)
	if err := s.commitBatch(b); err != nil {
		return err
	}
	return s.Flush()
}
