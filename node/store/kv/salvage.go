package kv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/lsm"
	"raftsman.dev/node/store/mvcc"
)

// Loss describes data that a Salvager could not recover, or that may be outdated.
type Loss struct {
	Kind LossKind
	// Key and End identify the affected keys. Their meaning depends on Kind.
	Key, End []byte
	// Text describes a loss of kind LostOther or LostEntries. It contains no key.
	Text string
}

// LossKind is the type of a Loss.
type LossKind int

const (
	// LostValue means that the value of Key is unreadable, so the key is omitted.
	LostValue LossKind = iota
	// LostKeys means that unknown keys between Key and End, both exclusive, may be missing. nil means no bound.
	LostKeys
	// LostOther means that state other than keys is unreadable; see Text.
	LostOther
	// LostEntries means that log entries are unreadable; see Text.
	LostEntries
	// UncertainKeys means that an entry which could not be applied may have written to the range given by Key and End,
	// in etcd's notation.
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

// Salvager builds a new store from the readable parts of a corrupt store and its log. The new store has no history and
// no record of the clusters that it came from (Origin), and is meant only to be exported.
//
// The stores consist of rows, which are the storage engine's key-value pairs. Each version of a key is one row, and a
// large value has a separate row. SalvageReader.Rows reads the rows of one kind. It calls its first callback for each
// readable row, and its second callback for each "gap" in which rows may be missing. a@20 is key a at revision 20.
//
// A command has the same outcome as in the cluster only if it is applied to the same state. In this example, entry 8 is
// unreadable, and a client has made entry 10 depend on the revision of entry 9:
//
//	entry                        in the cluster   if 8 were skipped
//	8   put a                    a@20
//	9   put b                    b@21             b@20
//	10  if b is at 21, put c     c@22             the comparison fails
//	11  put d                    d@23             d@21
//
// The cluster never had d without c. Unreadable rows in the store have the same effect, because a command may compare a
// missing key or use a missing lease. The Salvager therefore applies entries only as long as nothing that they may
// depend on is missing. For the remaining entries, it only reports the keys that they may write.
//
// Invariant: every key in the new store has the version that it had in the cluster at Position. A key that existed then
// is absent only if a reported Loss covers it. An older version never takes the place of an unreadable version.
type Salvager struct {
	store  *Store
	report func(Loss)

	meta          meta
	knowsPosition bool // the row with the applied index is readable
	leasesLost    bool
	// inexact is set once the new store lacks something on which the outcome of any command may depend. No more entries
	// are applied then. A lost value does not set it, because the key itself stays until Finish, and a command that
	// needs the value fails instead of having a wrong outcome.
	inexact bool

	uncertain      map[[2]string]bool // ranges that were reported recently
	uncertainBytes int

	rows      engine.Writer
	rowsBytes int
}

// Salvage copies the readable state of the store in the directory from to a new store in the directory to, and calls
// report for each loss. It changes nothing in from. The caller then applies the rest of the log, and calls Finish or
// Close. The error matches ErrCorrupt if the corrupt store cannot be opened at all. Other errors are I/O errors.
func Salvage(from, to string, opts Options, report func(Loss)) (*Salvager, error) {
	damaged, err := openForSalvage(from, opts)
	if err != nil {
		return nil, err
	}
	defer damaged.Close()

	s := &Salvager{report: report, meta: newMeta(), uncertain: map[[2]string]bool{}}
	s.store, err = Open(to, opts)
	if err != nil {
		return nil, err
	}
	if err := s.copyState(damaged); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func openForSalvage(dir string, opts Options) (*lsm.SalvageReader, error) {
	opts.setDefaults()
	return lsm.OpenForSalvage(dir, lsm.Options{
		FS:            opts.FS,
		MemTableBytes: opts.MemTableBytes,
		Logger:        opts.Logger,
	})
}

// SalvagePosition returns the log position of the store in dir, even if the store is corrupt. It changes nothing on
// disk. The result is zero if there is no store, or if its position is unreadable.
func SalvagePosition(dir string, opts Options) (at Applied) {
	opts.setDefaults()
	damaged, err := openForSalvage(dir, opts)
	if err != nil {
		return at
	}
	defer damaged.Close()

	// An unreadable row leaves the result at zero.
	_ = damaged.Rows(prefixMeta, func(key, value []byte) error {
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
	// Make the new store load its in-memory state from the rows that were just written.
	return s.store.adopt(s.store.gen)
}

// set writes a row to the new store. The row is visible after the next commit at the latest.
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

// lose reports a loss on which later commands may depend, so no more entries are applied.
func (s *Salvager) lose(text string) {
	s.inexact = true
	s.report(Loss{Kind: LostOther, Text: text})
}

// readVersion reads the cluster version from its own row, in case the row with the applied index is lost.
func (s *Salvager) readVersion(from *lsm.SalvageReader) error {
	return from.Rows(rowVersion()[0], func(_, value []byte) (err error) {
		s.meta.version, err = decodeVersion(new(codec.NewDecoder(value)), s.store.opts.Versions)
		return err
	}, func([]byte) {})
}

// readMeta reads the row with the store's revision and applied index, and sets knowsPosition:
//
//	the scan finds                             knowsPosition
//	the row, with no gap or a gap after it     true
//	gaps, none of which follows the row        false
//	neither the row nor a gap                  true: the store is empty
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

// copyVersion copies a version row that was written at revision at. It skips a row that is newer than the store's
// revision. Such a row belongs to a large deletion that was being written in several parts, and was never completed.
//
// If the store's revision is lost, no row is skipped, and the highest revision of any row becomes the store's revision.
func (s *Salvager) copyVersion(row, value []byte, at Revision) (copied bool, err error) {
	if s.knowsPosition && at > s.meta.Revision {
		return false, nil
	}
	s.meta.Revision = max(s.meta.Revision, at)
	return true, s.set(row, value)
}

// copyKeys copies the newest version of each key. Rows are sorted by key, and within a key from newest to oldest. The
// first row after a gap may therefore be an old version, whose successor or deletion lies in the gap. A key is copied
// only if no gap covers the place where its newest version would be:
//
//	rows:    a@9  a@4  b@8  c@7  c@3  d@5
//	damaged:           ########
//	result:  a@9, d@5, and unknown keys after a and before d
func (s *Salvager) copyKeys(from *lsm.SalvageReader) error {
	scan := keyScan{salvager: s}
	err := from.Rows(mvcc.KindVersion, scan.onRow, scan.onGap)

	gaps := scan.gaps
	if scan.openGap != nil { // the last gap extends to the end of the key space
		gaps = append(gaps, *scan.openGap)
	}
	if err != nil || len(gaps) == 0 {
		return err
	}
	return s.fillGaps(from, gaps)
}

// keyScan is the state of copyKeys. It turns gaps between rows into losses between keys. A loss opens at the last key
// that was copied before a gap, and closes at the first key that is copied after the gap.
//
// A row key consists of a prefix that identifies the user's key, and a revision. engine.Split returns the length of
// the prefix. The prefix alone sorts before all versions of the key.
type keyScan struct {
	salvager   *Salvager
	gaps       []Loss // the losses that are closed
	openGap    *Loss  // the loss whose End is not known yet, or nil
	resumed    []byte // the row key at which the scan resumed after the last gap
	lastCopied []byte // the row key that was copied last
}

// onRow copies a readable row if it is certain to be the newest version of its key.
func (k *keyScan) onRow(row, value []byte) error {
	revision, err := mvcc.RevisionOf(row)
	if err != nil {
		return err
	}
	if k.belongsToLastKey(row) {
		return nil // an older version, like a@4 in the example
	}
	if prefix := row[:engine.Split(row)]; bytes.Compare(prefix, k.resumed) < 0 {
		return nil // a newer version could be in the gap, like c@7 for c@3
	}

	copied, err := k.salvager.copyVersion(row, value, revision)
	if !copied {
		return nil
	}

	k.lastCopied = append(k.lastCopied[:0], row...)
	if k.openGap != nil {
		k.openGap.End = bytes.Clone(mvcc.KeyOf(row))
		k.gaps = append(k.gaps, *k.openGap)
		k.openGap = nil
	}
	return err
}

// onGap records that rows before the row key resume are unreadable.
func (k *keyScan) onGap(resume []byte) {
	k.resumed = bytes.Clone(resume)
	if k.openGap != nil {
		return // the open loss covers this gap too
	}
	if k.belongsToLastKey(resume) {
		return // the gap holds only older versions of a key that is already copied
	}

	k.openGap = &Loss{Kind: LostKeys}
	if k.lastCopied != nil {
		k.openGap.Key = bytes.Clone(mvcc.KeyOf(k.lastCopied))
	}
}

// belongsToLastKey reports whether row is a version of the key that was copied last.
func (k *keyScan) belongsToLastKey(row []byte) bool {
	return k.lastCopied != nil && bytes.HasPrefix(row, k.lastCopied[:engine.Split(k.lastCopied)])
}

// fillGaps recovers the keys in gaps from the history, which is a second copy of the recent writes, in revision order.
// The history can have a gap of its own:
//
//	history:  b@2  c@3  (unreadable)  c@7
//
// c@7 is certainly the newest version of c, so it is recovered. b@2 is not used, because the unreadable part could hold
// a later write to b. fillGaps therefore uses only the events after the history's last gap.
//
// The gaps are still reported as losses, because they could have held keys that the history lacks. The exception is a
// complete history, which contains every key.
func (s *Salvager) fillGaps(from *lsm.SalvageReader, gaps []Loss) error {
	// The first pass only finds the end of the last gap in the history. The second pass copies the events after it.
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

	// The history is complete if it has no gap and was never compacted. Testing whether garbage collection has run
	// (meta.Purged) would be wrong, because a restored store never had events for the keys from its backup. Such a
	// store starts out compacted.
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

// copyOtherRows copies large values, leases, users and deduplication windows. A window records which commands were
// already applied, so that a command that was proposed twice takes effect once.
func (s *Salvager) copyOtherRows(from *lsm.SalvageReader) error {
	var usersLost bool
	err := errors.Join(
		from.Values(s.set), // Finish reports the missing values that keys refer to
		from.Rows(prefixLease, s.set, func([]byte) { s.leasesLost = true }),
		from.Rows(prefixAuth, s.set, func([]byte) { usersLost = true }),
		// Lost windows are not reported, because a backup does not contain them. However, a duplicate command in the
		// log would now be applied twice.
		from.Rows(prefixWindow, s.set, func([]byte) { s.inexact = true }),
	)

	if usersLost {
		err = errors.Join(err, s.admitOnlyRoot())
	}
	return err
}

// admitOnlyRoot replaces the lost users and roles. Their row also recorded whether authentication was enabled, and a
// store without the row admits every client. Authentication is therefore enabled, with root as the only user. root has
// no password yet, and logs in with a client certificate.
//
// A cluster that never had users is not affected: it has no such row, and so no table that could be damaged.
func (s *Salvager) admitOnlyRoot() error {
	s.lose("users and roles (authentication is now enabled, and admits only the client certificate of root)")

	// An export never includes the token key, and each restore generates its own.
	const unusedTokenKey = "none"
	root := auth.User{Name: auth.Root, Roles: []string{auth.Root}}
	state, err := auth.Restore(auth.New().Revision(), unusedTokenKey, []auth.User{root}, nil)
	if err != nil {
		return err
	}
	return s.set(rowAuth(), state.AppendTo(nil))
}

// salvagedTTL is the TTL, in seconds, for a lease whose row is lost. It is long enough that the keys are unlikely to
// expire early, but they do not stay forever.
const salvagedTTL = 3600

// attachKeys rebuilds the rows that list each lease's keys, and recreates the leases that are lost.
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

// Position returns the log position of the new store. If the corrupt store's position was unreadable, at is zero and
// known is false.
func (s *Salvager) Position() (at Applied, known bool) { return s.store.meta.Applied, s.knowsPosition }

// Apply applies e if it directly follows Position, and if its outcome depends on nothing that is lost. Otherwise it
// reports the keys that e may write. Position then does not advance, so no later entry is applied either. It returns
// the errors of Store.Apply other than ErrCorrupt.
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

// reportLeaseKeys reports the keys that revoking the given leases would delete. Keys that were attached after Position
// have already been reported for their puts.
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

// A log may write more keys than fit into memory. A Salvager therefore forgets which ranges it has reported once they
// take maxUncertainBytes, and may then report them again. uncertainOverhead is the memory per range without its keys.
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

// Finish removes and reports the keys whose values are lost, and returns the new store. After an I/O error, the caller
// must call Close.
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
		// Overwrite the row with a deletion. If it were removed, an older version from the history would reappear.
		return s.set(mvcc.VersionRow(nil, kv.Key, kv.ModRevision), nil)
	})

	// The per-region key counts still include the removed keys. Deleting their rows makes the store recount.
	dropped := engine.EachRowOfKind(db, "the regions", mvcc.KindRegion, func(row, _ []byte) error {
		s.rows.Delete(row)
		return nil
	})
	if err := errors.Join(err, dropped, s.commit()); err != nil {
		return nil, err
	}
	return s.store, s.store.adopt(s.store.gen)
}
