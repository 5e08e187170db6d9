package kv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/lsm"
	"raftsman.dev/node/store/mvcc"
)

// Loss is a part of a state that a Salvager cannot provide, or cannot vouch for.
type Loss struct {
	Kind LossKind
	// Key and End are the keys of the loss: see its kind.
	Key, End []byte
	// Text describes a loss of kind LostOther or LostEntries. It contains no key.
	Text string
}

// LossKind says what a Loss is about.
type LossKind int

const (
	// LostValue: the value of Key is unreadable, so the key is left out.
	LostValue LossKind = iota
	// LostKeys: any keys after Key and before End may be left out, and their names are unknown. nil is no bound.
	LostKeys
	// LostOther: a part of the state other than keys is unreadable; see Text.
	LostOther
	// LostEntries: entries of the log are unreadable; see Text.
	LostEntries
	// UncertainKeys: an entry that was not applied may have written to etcd's range of Key and End.
	UncertainKeys
)

// String describes the loss in one line.
func (l Loss) String() string {
	switch {
	case l.Kind == LostValue:
		return fmt.Sprintf("lost: key %q", l.Key)
	case l.Kind == LostKeys && l.End == nil:
		return fmt.Sprintf("lost: unknown keys after %q", l.Key)
	case l.Kind == LostKeys:
		return fmt.Sprintf("lost: unknown keys after %q and before %q", l.Key, l.End)
	case l.Kind == UncertainKeys && len(l.End) == 0:
		return fmt.Sprintf("uncertain: key %q", l.Key)
	case l.Kind == UncertainKeys:
		return fmt.Sprintf("uncertain: keys from %q to %q", l.Key, l.End)
	}
	return "lost: " + l.Text
}

// Salvager builds a new store from what is readable of a damaged one and of its log. The new store has no history and
// no origin, and serves only to be exported.
//
// A command has the outcome that it had in the cluster only if it is applied to the same state. Here entry 8 is
// unreadable, and a client has made entry 10 depend on the revision that entry 9 received:
//
//	entry                        in the cluster   if 8 were skipped
//	8   put a                    a@20
//	9   put b                    b@21             b@20
//	10  if b is at 21, put c     c@22             the comparison fails
//	11  put d                    d@23             d@21
//
// The cluster never had d without c. Unreadable rows of the store have the same effect, because a command may compare a
// missing key, or use a missing lease. So the Salvager applies entries only while nothing that they may depend on is
// missing. Of the remaining entries, it only reports the keys.
//
// Invariant: every key in the new store has the version that it had in the cluster at Position. A key that existed then
// is absent only if a reported Loss covers it. An older version never takes the place of an unreadable one.
type Salvager struct {
	store  *Store
	report func(Loss)

	meta          meta
	knowsPosition bool // the applied row is readable
	leasesLost    bool
	// inexact is set once the new store lacks something on which the outcome of any command may depend. A lost value
	// is not such a case: its version stays until Finish, and only a command that reads the value fails.
	inexact bool

	uncertain      map[[2]string]bool // ranges that were reported recently
	uncertainBytes int

	rows      engine.Writer
	rowsBytes int
}

// Salvage copies the readable state of the store in the directory from to a new store in to, and calls report for each
// loss. It changes nothing in from. The caller applies the rest of the log, and then calls Finish or Close. The error
// matches ErrCorrupt if the damaged store cannot be opened at all; other errors come from the disks.
func Salvage(from, to string, opts Options, report func(Loss)) (*Salvager, error) {
	remains, err := openRemains(from, opts)
	if err != nil {
		return nil, err
	}
	defer remains.Close()

	s := &Salvager{report: report, meta: newMeta(), uncertain: map[[2]string]bool{}}
	s.store, err = Open(to, opts)
	if err != nil {
		return nil, err
	}
	if err := s.copyState(remains); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func openRemains(dir string, opts Options) (*lsm.SalvageReader, error) {
	opts.setDefaults()
	return lsm.OpenForSalvage(dir, lsm.Options{
		FS:            opts.FS,
		MemTableBytes: opts.MemTableBytes,
		Logger:        opts.Logger,
	})
}

// SalvagePosition returns the last entry that a store has applied, even if it is damaged. It changes nothing on disk.
// The result is zero if there is no store, or if its position is unreadable.
func SalvagePosition(dir string, opts Options) (at Applied) {
	opts.setDefaults()
	remains, err := openRemains(dir, opts)
	if err != nil {
		return at
	}
	defer remains.Close()

	// An unreadable row leaves the result at zero.
	_ = remains.Rows(prefixMeta, func(key, value []byte) error {
		if !bytes.Equal(key, rowApplied()) {
			return nil
		}

		m, err := decodeMeta(value, opts.Versions)
		if err == nil {
			at = m.Applied
		}
		return err
	}, func([]byte) {})
	return at
}

// Close closes the new store.
func (s *Salvager) Close() error { return s.store.Close() }

func (s *Salvager) copyState(from *lsm.SalvageReader) error {
	s.rows = engine.Writer{Batch: s.store.gen.db.NewBatch(0)}
	defer func() { s.rows.Close() }()

	steps := []func(*lsm.SalvageReader) error{s.readVersion, s.readMeta, s.copyKeys, s.copyOtherRows, s.attachKeys}
	for _, step := range steps {
		if err := errors.Join(step(from), s.commit()); err != nil {
			return err
		}
	}

	s.rows.Set(rowVersion(), s.meta.versionRow())
	s.rows.Set(rowApplied(), s.meta.append(nil))
	if err := s.commit(); err != nil {
		return err
	}
	return s.store.adopt(s.store.gen)
}

// set writes a row of the new store. It is visible after commit at the latest.
func (s *Salvager) set(key, value []byte) error {
	s.rows.Set(key, value)
	s.rowsBytes += len(key) + len(value)
	if s.rowsBytes < loadBatchBytes {
		return nil
	}
	return s.commit()
}

func (s *Salvager) commit() error {
	err := errors.Join(s.rows.Commit(), s.rows.Close())
	s.rows = engine.Writer{Batch: s.store.gen.db.NewBatch(0)}
	s.rowsBytes = 0
	return err
}

// lose reports a loss on which later commands may depend.
func (s *Salvager) lose(text string) {
	s.inexact = true
	s.report(Loss{Kind: LostOther, Text: text})
}

// readVersion reads the cluster version from row V, in case the applied row is lost.
func (s *Salvager) readVersion(from *lsm.SalvageReader) error {
	return from.Rows(rowVersion()[0], func(_, value []byte) (err error) {
		s.meta.version, err = decodeVersion(new(codec.NewDecoder(value)), s.store.opts.Versions)
		return err
	}, func([]byte) {})
}

func (s *Salvager) readMeta(from *lsm.SalvageReader) error {
	s.knowsPosition = true
	found := false
	err := from.Rows(prefixMeta, func(key, value []byte) (err error) {
		if bytes.Equal(key, rowApplied()) {
			s.meta, err = decodeMeta(value, s.store.opts.Versions)
			found = true
		}
		return err
	}, func([]byte) { s.knowsPosition = found })

	if !s.knowsPosition {
		s.lose("the store's revision and its position in the log, and thus all writes that the store had not flushed")
	}
	return err
}

// copyVersion writes a row k, unless it belongs to a large deletion that was not committed.
func (s *Salvager) copyVersion(row, value []byte, at Revision) (copied bool, err error) {
	if s.knowsPosition && at > s.meta.Revision {
		return false, nil
	}
	s.meta.Revision = max(s.meta.Revision, at)
	return true, s.set(row, value)
}

// copyKeys copies the newest version of each key. The first row after a gap may be an old version, whose successor or
// deletion is in the gap. So a key counts only if the scan has passed the place of its newest version:
//
//	rows:    a@9  a@4  b@8  c@7  c@3  d@5
//	damaged:           ########
//	result:  a@9, d@5, and unknown keys after a and before d
func (s *Salvager) copyKeys(from *lsm.SalvageReader) error {
	var gaps []Loss
	var open *Loss     // the gap that the scan is in
	var resumed []byte // where the scan has last continued
	var last []byte    // the last row that was copied

	hasLastKey := func(row []byte) bool { return last != nil && bytes.HasPrefix(row, last[:engine.Split(last)]) }
	onGap := func(resume []byte) {
		resumed = bytes.Clone(resume)
		if open != nil || hasLastKey(resume) { // the latter has only older versions
			return
		}
		open = &Loss{Kind: LostKeys}
		if last != nil {
			open.Key = bytes.Clone(mvcc.KeyOf(last))
		}
	}

	err := from.Rows(mvcc.KindVersion, func(row, value []byte) error {
		at, err := mvcc.RevisionOf(row)
		beginsInGap := bytes.Compare(row[:engine.Split(row)], resumed) < 0
		if err != nil || beginsInGap || hasLastKey(row) {
			return err
		}

		copied, err := s.copyVersion(row, value, at)
		if !copied {
			return nil
		}
		last = append(last[:0], row...)
		if open != nil {
			open.End = bytes.Clone(mvcc.KeyOf(row))
			gaps, open = append(gaps, *open), nil
		}
		return err
	}, onGap)

	if open != nil {
		gaps = append(gaps, *open)
	}
	if err != nil || len(gaps) == 0 {
		return err
	}
	return s.fillGaps(from, gaps)
}

// fillGaps takes the keys in the gaps from the history. An event is the newest of its key only if all later events are
// readable, so it uses only the events after the history's own last gap. It reports the gaps, unless the history is
// complete and so has all their keys.
func (s *Salvager) fillGaps(from *lsm.SalvageReader, gaps []Loss) error {
	var intactFrom []byte
	noteGap := func(resume []byte) { intactFrom = bytes.Clone(resume) }
	if err := from.Rows(mvcc.KindHistory, func(_, _ []byte) error { return nil }, noteGap); err != nil {
		return err
	}

	copyEvent := func(e Event) (err error) {
		if slices.ContainsFunc(gaps, func(gap Loss) bool { return gap.encloses(e.KV.Key) }) {
			at := e.KV.ModRevision
			_, err = s.copyVersion(mvcc.VersionRow(nil, e.KV.Key, at), mvcc.AppendStored(nil, &e.KV), at)
		}
		return err
	}
	err := from.Rows(mvcc.KindHistory, func(key, block []byte) error {
		if bytes.Compare(key, intactFrom) < 0 {
			return nil
		}
		return mvcc.EachEventOf(block, copyEvent)
	}, noteGap)

	// Purged does not show whether the history is complete. A restored store has no events for the keys of its backup,
	// even before its first purge. However, it is compacted from the start.
	complete := s.knowsPosition && s.meta.Compacted <= 1 && intactFrom == nil
	if err != nil || complete {
		return err
	}

	s.inexact = true
	for _, gap := range gaps {
		s.report(gap)
	}
	return nil
}

// encloses reports whether a key is within a loss of kind LostKeys.
func (l Loss) encloses(key []byte) bool {
	return bytes.Compare(l.Key, key) < 0 && (l.End == nil || bytes.Compare(key, l.End) < 0)
}

// copyOtherRows copies values, leases, users and deduplication windows.
func (s *Salvager) copyOtherRows(from *lsm.SalvageReader) error {
	var usersLost bool
	err := errors.Join(
		from.Rows(mvcc.KindValue, s.set, func([]byte) {}), // Finish reports those that are needed
		from.Rows(prefixLease, s.set, func([]byte) { s.leasesLost = true }),
		from.Rows(prefixAuth, s.set, func([]byte) { usersLost = true }),
		// A backup has no windows, so it lacks nothing. But a duplicate in the log would be applied a second time.
		from.Rows(prefixWindow, s.set, func([]byte) { s.inexact = true }),
	)

	if usersLost {
		s.lose("users and roles (authentication may be disabled after a restore)")
	}
	return err
}

// salvagedTTL is the time to live, in seconds, of a lease whose own is lost. Its keys are unlikely to expire
// early, and do not stay for ever.
const salvagedTTL = 3600

// attachKeys derives the rows a from the keys, and replaces the leases that are lost.
func (s *Salvager) attachKeys(*lsm.SalvageReader) error {
	db := s.store.gen.db
	leases, err := readLeases(db)
	if err != nil {
		return err
	}

	err = mvcc.NewReader(db).Scan(nil, nil, func(kv KeyValue) error {
		if kv.Lease == 0 {
			return nil
		}

		if _, exists := leases[kv.Lease]; !exists {
			lease := Lease{ID: kv.Lease, TTL: salvagedTTL}
			leases[lease.ID] = lease
			s.rows.Set(rowLease(nil, lease.ID), appendLease(nil, &lease))
			s.leasesLost = true
		}
		return s.set(mvcc.AttachedRow(nil, kv.Lease, kv.Key), nil)
	})

	if s.leasesLost {
		s.lose(fmt.Sprintf("leases (those with keys were recreated with a TTL of %d s)", salvagedTTL))
	}
	return err
}

// Position returns the last entry that the new store has applied. If the damaged store's position is unreadable, it is
// zero and not known.
func (s *Salvager) Position() (at Applied, known bool) { return s.store.meta.Applied, s.knowsPosition }

// Apply applies an entry if it directly follows Position, and if its outcome depends on nothing that is lost. Otherwise
// it reports the keys that the entry may write. Position then stays where it is, so no later entry is applied either.
// Errors come from Store.Apply, except for ErrCorrupt.
func (s *Salvager) Apply(e Entry) error {
	if s.inexact || e.Index != s.store.meta.Index+1 {
		return s.reportWrites(e)
	}

	_, err := s.store.Apply([]Entry{e}, 0, nil)
	if errors.Is(err, ErrCorrupt) { // the command needs a lost value
		return s.reportWrites(e)
	}
	return err
}

// reportWrites reports the keys that an entry may write. It includes both branches of a transaction, because the result
// of the comparisons is unknown.
func (s *Salvager) reportWrites(e Entry) error {
	if e.Command == nil {
		return nil
	}
	c, err := command.Decode(e.Command)
	if err != nil {
		return err
	}

	if c.Revoke != nil {
		return s.reportLeaseKeys(c.Revoke.Leases)
	}
	c.Txn.All(func(op *command.Op) bool {
		switch {
		case op.Put != nil:
			s.reportUncertain(op.Put.Key, nil)
		case op.Delete != nil:
			s.reportUncertain(op.Delete.Key, op.Delete.End)
		}
		return true
	})
	return nil
}

// reportLeaseKeys reports the keys that the revocation of some leases deletes. Keys that were attached after Position
// have been reported with their puts.
func (s *Salvager) reportLeaseKeys(leases []int64) error {
	view := s.store.View()
	defer view.Close()

	for _, id := range leases {
		err := view.LeaseKeys(id, func(key []byte) bool {
			s.reportUncertain(key, nil)
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// A log may write more keys than fit into memory. So a Salvager forgets the ranges that it has reported once they take
// maxUncertainBytes, and may then report them again. uncertainOverhead is the memory of a range without its keys.
const (
	maxUncertainBytes = 8 << 20
	uncertainOverhead = 64
)

// reportUncertain reports a range, unless it was reported recently.
func (s *Salvager) reportUncertain(key, end []byte) {
	name := [2]string{string(key), string(end)}
	if s.uncertain[name] {
		return
	}

	if s.uncertainBytes >= maxUncertainBytes {
		clear(s.uncertain)
		s.uncertainBytes = 0
	}
	s.uncertain[name] = true
	s.uncertainBytes += len(key) + len(end) + uncertainOverhead

	s.report(Loss{Kind: UncertainKeys, Key: bytes.Clone(key), End: bytes.Clone(end)})
}

// Finish removes and reports the keys whose values are lost, and returns the new store. Errors come from the disk;
// the caller must then call Close.
func (s *Salvager) Finish() (*Store, error) {
	db := s.store.gen.db
	s.rows = engine.Writer{Batch: db.NewBatch(0)}
	defer func() { s.rows.Close() }()

	err := mvcc.NewReader(db).Scan(nil, nil, func(kv KeyValue) error {
		if _, err := mvcc.NewReader(db).Complete(kv); !errors.Is(err, ErrCorrupt) {
			return err
		}

		s.report(Loss{Kind: LostValue, Key: bytes.Clone(kv.Key)})
		s.rows.Delete(mvcc.AttachedRow(nil, kv.Lease, kv.Key))
		// The row becomes a deletion. Without the row, an older version from the history would reappear.
		return s.set(mvcc.VersionRow(nil, kv.Key, kv.ModRevision), nil)
	})

	// The regions have counted the removed keys. Without their rows, the store counts again.
	dropped := engine.EachRowOfKind(db, "the regions", mvcc.KindRegion, func(row, _ []byte) error {
		s.rows.Delete(row)
		return nil
	})
	if err := errors.Join(err, dropped, s.commit()); err != nil {
		return nil, err
	}
	return s.store, s.store.adopt(s.store.gen)
}
