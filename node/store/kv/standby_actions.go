package kv

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// The events of a source do not show when a lease is granted or ends. A standby therefore has a lease for as long as
// the lease has keys. A source that stops serving lists its leases exactly (command.FinalLeases).

// applyStep applies the actions of a step, up to the first that is rejected.
func (b *batch) applyStep(step []byte) error {
	actions, err := command.DecodeStep(step)
	for i := 0; i < len(actions) && err == nil; i++ {
		err = b.applyAction(actions[i])
	}

	isInvalid := errors.Is(err, errOutOfOrder) || errors.Is(err, ErrMalformed) || errors.Is(err, limit.ErrKeyBytes)
	if isInvalid && !errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %w", ErrBadStep, err)
	}
	return err
}

// errOutOfOrder is returned for an action that the store's state does not allow.
var errOutOfOrder = errors.New("an action is out of order")

func (b *batch) applyAction(action command.Action) error {
	s := &b.meta.standby
	if !s.Active { // an earlier action of the step has ended the standby
		return errOutOfOrder
	}

	switch a := action.(type) {
	case command.Reset:
		b.resets = true
		s.Provenance = Copied
		s.isLoading = true
		s.written = 0
		s.Adopted = 0
		s.Note.Until = 0
	case command.Load:
		return b.load(a)
	case command.Loaded:
		return b.finishLoad(a)
	case command.Events:
		return b.replayEvents(a)
	case command.Users:
		b.auth = a.State
		b.meta.hashRow(&b.buf, rowAuth(), b.authRow.Encode(b.auth))
	case command.FinalLeases:
		return b.setFinalLeases(a)
	case command.Compact:
		if s.IsComplete() && b.meta.Compacted < a.Revision && a.Revision <= b.meta.Revision {
			return b.compact(&command.Compaction{Revision: a.Revision})
		}
	case command.Note:
		s.Note = a
	case command.Doubt:
		s.Provenance = Copied
	case command.Adopt:
		return b.adoptData(a)
	case command.Serve:
		s.Active = s.Provenance != Own || !s.Request.Promote || a.Request != s.Requests
	}
	return nil
}

// commitReset commits a batch that ends with a command.Reset. The deletion follows the batch's other writes in the same
// atomic commit. The store then reloads everything that it holds in memory, as after a snapshot.
func (s *Store) commitReset(b *batch) error {
	kinds := []byte{
		mvcc.KindAttached, mvcc.KindHistory, mvcc.KindVersion, mvcc.KindRegion, mvcc.KindValue, prefixLease, prefixTime,
	}
	snapshot, err := b.keys.Commit(func(rows *engine.Writer) {
		for _, kind := range kinds {
			rows.DeleteKind(kind)
		}

		b.leases.clear()
		b.timeSpans = nil
		b.origin = &Origin{Revision: 1}
		b.meta.State = mvcc.NewState()
		b.meta.renewableFrom = 0
		b.meta.time = 0
		b.fill(rows)
	})
	if err != nil {
		return fmt.Errorf("commit to the store: %w", err)
	}

	if err := errors.Join(snapshot.Close(), s.adopt(s.gen)); err != nil {
		return err
	}
	s.announceSwitch()
	return nil
}

func (b *batch) load(a command.Load) error {
	s := &b.meta.standby
	if !s.isLoading {
		return errOutOfOrder
	}

	for _, l := range a.Leases {
		b.copyLease(l)
	}
	b.keys.ContinueRevision(uint32(s.written))
	for _, v := range a.Versions {
		kv := keyValueOf(v)
		if err := b.checkLoaded(&kv, a.Revision); err != nil {
			return err
		}

		b.requireLease(kv.Lease)
		b.writeLoaded(kv, a.Revision)
		if kv.ModRevision == a.Revision {
			s.written++
		}
	}
	return nil
}

func (b *batch) finishLoad(a command.Loaded) error {
	s := &b.meta.standby
	if !s.isLoading || a.Revision < b.meta.Revision {
		return errOutOfOrder
	}

	s.isLoading = false
	s.written = 0
	b.meta.Revision = a.Revision
	b.meta.Compacted = a.Revision
	b.meta.HistorySum = cmp.Or(a.HistorySum, b.meta.HistorySum)
	b.beginCluster(0, nil)
	return nil
}

func (b *batch) replayEvents(a command.Events) error {
	s := &b.meta.standby
	if s.isLoading {
		return errOutOfOrder
	}

	released := map[int64]bool{} // the leases that may end up without keys
	for _, l := range a.Leases {
		b.copyLease(l)
		released[l.ID] = true
	}

	var err error
	for rest := a.Versions; len(rest) > 0 && err == nil; {
		n := slices.IndexFunc(rest, func(v command.Version) bool { return v.ModRevision != rest[0].ModRevision })
		if n < 0 {
			n = len(rest)
		}
		err = b.replayRevision(rest[:n], a.Continues && n == len(rest), released)
		rest = rest[n:]
	}

	// A failure of the store must not be hidden behind a rejection.
	return cmp.Or(b.dropLeasesWithoutKeys(slices.Sorted(maps.Keys(released))), err)
}

// replayRevision writes the next revision, or a part of it. It adds the leases of the replaced versions to released.
func (b *batch) replayRevision(versions []command.Version, continues bool, released map[int64]bool) error {
	s := &b.meta.standby
	txn := &txnExecution{batch: b, nextRevision: b.meta.Revision + 1, deletesPuts: continues, released: released}
	if s.written > 0 {
		txn.nextRevision--
		b.keys.ContinueRevision(uint32(s.written))
	}

	events := make([]KeyValue, len(versions))
	for i, v := range versions {
		events[i] = keyValueOf(v)
		if err := checkEvent(&events[i], txn.nextRevision); err != nil {
			return err
		}
		b.requireLease(events[i].Lease)
		released[events[i].Lease] = true
	}

	before := b.meta.Revision
	err := txn.replayAll(events)
	if b.meta.Revision < txn.nextRevision { // nothing was written
		return err
	}

	s.Provenance = Copied
	s.written = 0
	if continues {
		s.written = uint64(b.keys.RevisionEvents())
	}
	if b.meta.Revision > before {
		b.recordTime(before, versions[0].Time)
	}
	s.isLoading = err != nil // a part of a revision cannot be taken back, so only a new load helps
	return err
}

func keyValueOf(v command.Version) KeyValue {
	if v.Version == 0 {
		return KeyValue{Key: v.Key, ModRevision: v.ModRevision}
	}
	return KeyValue{
		Key:            v.Key,
		Value:          v.Value,
		CreateRevision: v.CreateRevision,
		ModRevision:    v.ModRevision,
		Version:        v.Version,
		Lease:          v.Lease,
	}
}

// requireLease writes the lease id, unless the store has it or the ID is 0.
func (b *batch) requireLease(id int64) {
	if _, exists := b.lease(id); id != 0 && !exists {
		b.copyLease(Lease{ID: id, TTL: command.UnknownTTL})
	}
}

// copyLease writes a lease of another store, with its full TTL.
func (b *batch) copyLease(l Lease) {
	l.Granted = b.meta.Index
	// A lease is non-renewable if it was granted before the log index renewableFrom. Granted 0 and a renewableFrom of
	// at least 1 therefore make it non-renewable without affecting other leases.
	if l.NonRenewable {
		l.Granted = 0
		b.meta.renewableFrom = max(b.meta.renewableFrom, 1)
	}
	b.setLease(l, false)
}

func (b *batch) dropLeasesWithoutKeys(ids []int64) error {
	for _, id := range ids {
		if _, exists := b.lease(id); !exists {
			continue
		}

		err := b.keys.ScanAttached(id, nil, func([]byte, mvcc.Meta) error { return engine.ErrStop })
		if hasNoKeys := err == nil; hasNoKeys {
			b.setLease(Lease{ID: id}, true)
		}
		if err := engine.WithoutStop(err); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) setFinalLeases(a command.FinalLeases) error {
	s := &b.meta.standby
	if !s.IsComplete() {
		return errOutOfOrder
	}

	s.Provenance = Copied
	if a.IsFirst {
		ids := slices.AppendSeq(slices.Collect(maps.Keys(b.s.leases)), maps.Keys(b.leases.latest))
		slices.Sort(ids)
		if err := b.dropLeasesWithoutKeys(slices.Compact(ids)); err != nil {
			return err
		}
	}

	for _, l := range a.Leases {
		b.copyLease(l)
	}
	if a.IsLast {
		s.Provenance = HandedOver
	}
	return nil
}

func (b *batch) adoptData(a command.Adopt) error {
	s := &b.meta.standby
	raises := a.RaiseTo > b.meta.Revision
	if !s.IsComplete() || (s.Provenance == Copied && !raises) {
		return errOutOfOrder
	}

	before, err := readOrigin(b.s.gen.db)
	if err != nil {
		return err
	}
	if b.origin != nil {
		before = *b.origin
	}

	// A new leader may adopt the data again. It still comes from the revision before the first raise.
	hasSameSource := len(a.Ancestors) > 0 && len(before.Ancestors) > 0 && a.Ancestors[0] == before.Ancestors[0]
	isRepeated := s.Adopted == b.meta.Revision && hasSameSource

	b.beginCluster(a.RaiseTo, a.Ancestors)
	if isRepeated {
		b.origin.Inherited = before.Inherited
	}
	if !raises {
		b.origin.Revision = before.Revision // the history since then is complete, and an archive may still need it
	}
	s.Provenance = Own
	s.Adopted = b.meta.Revision
	s.Branch = max(s.Branch, a.Branch)
	return nil
}
