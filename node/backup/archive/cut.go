package archive

import (
	"errors"
	"fmt"
	"sync"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// This file builds ("cuts") the next delta, from the changes since the last upload. For example, the archive ends at
// revision 100, and the store is at 200:
//
//	situation                                    the delta ends at
//	normally                                     200
//	the events up to 130 reach deltaBytes        130
//	the member has taken a backup at 150         150 (see boundary)
//	revision 170 is too large for any delta      169, and the archive has a gap at 170
//
// Besides events, a delta holds marks. A mark is a (time, revision) pair that the member records each second, so that a
// restore can find the revision for a given time.
//
// Changes to users and roles create no revision and no event, so the store has no history of them. Instead, each mark
// carries a copy of the users and roles at its time, and each delta ends with such a copy too.

// deltaBytes is the target size of a delta's events. Once it is reached, the delta ends after the current revision.
const deltaBytes = 4 << 20

// maxCompressedBytes limits the compressed size of a delta, which is held in memory twice during the upload. Only a
// request that deletes about a million keys or more reaches the limit. The archive then has a gap at that revision, and
// continues from a new backup.
const maxCompressedBytes = 16 << 20

// errTooLarge means that a revision does not fit in a delta.
var errTooLarge = errors.New("a revision deletes too many keys for the archive")

// errFollows means that a standby has changed the store since the uploader last checked that it archives.
var errFollows = errors.New("the store has no state to archive")

// pendingDelta is a delta that has not been uploaded yet.
type pendingDelta struct {
	*format.Draft
	// marks are the (time, revision) pairs that were added to the draft.
	marks []mark
	// more is set if the store has events after the end of the delta.
	more bool
	// beforeGap is set if the next revision is too large to archive.
	beforeGap bool
	// backupUsers is set if the delta ends early at the revision of a backup. It holds the users and roles in that
	// backup.
	backupUsers *auth.State
}

// boundary records the revision of the member's last backup, so that a delta can end exactly there. This makes it
// cheaper to list the archive, because a listing must download every delta that has a backup's revision in its middle.
// With a backup after every 256 MiB, that would be one in 64 deltas.
type boundary struct {
	store *kv.Store

	mu       sync.Mutex
	revision kv.Revision
	users    *auth.State
}

// View opens the store view for a backup, and records its revision. It holds the lock meanwhile, so that any cut that
// uses a later view sees the new boundary.
func (b *boundary) View() *kv.View {
	b.mu.Lock()
	defer b.mu.Unlock()

	view := b.store.View()
	if users, err := view.Auth(); err == nil { // otherwise the backup fails too
		b.revision = view.Revision()
		b.users = users
	}
	return view
}

// deltaEnd returns the revision at which the next delta must end, given that the previous delta ended at the revision
// after. If the result is the backup's revision, deltaEnd also returns the backup's users and roles.
func (b *boundary) deltaEnd(after kv.Revision, view *kv.View) (kv.Revision, *auth.State) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if after < b.revision && b.revision < view.Revision() {
		return b.revision, b.users
	}
	return view.Revision(), nil
}

// cut builds the next delta, which starts after u.revision. It closes the store view before it returns, because the
// upload may take a long time. The error wraps kv.ErrCompacted if the store has purged the next events, and errTooLarge
// if an earlier call has found that the next revision does not fit in a delta.
func (u *uploader) cut() (*pendingDelta, error) {
	if u.revision+1 == u.tooLarge {
		return nil, fmt.Errorf("revision %d: %w", u.tooLarge, errTooLarge)
	}

	marks := u.marks.from(u.nextMark) // read before opening the view, so that the view includes their revisions
	view := u.member.Store.View()
	defer view.Close()
	if s := view.Standby(); !s.IsComplete() || (s.Active && s.Provenance != kv.Own && !s.Note.Archives) {
		return nil, errFollows
	}

	until, backupUsers := u.boundary.deltaEnd(u.revision, view)
	d, err := u.collect(view, until)
	if errors.Is(err, errTooLarge) {
		// The incomplete delta ends in the revision that is too large, a huge deletion. Archive everything before it,
		// because that is the state that a user is likely to want back.
		tooLarge, _ := d.End()
		d, err = u.collect(view, tooLarge-1)
		d.beforeGap = true
	}
	if err != nil {
		return nil, err
	}

	// The history sum is a checksum of all writes, which the delta has advanced with each event. If the delta has all
	// events of the store, its sum must equal the store's. Otherwise the history is damaged.
	last, sum := d.End()
	if !d.more && (last != view.Revision() || sum != view.HistorySum()) {
		return nil, fmt.Errorf("the events up to revision %d do not add up to the history of revision %d: %w",
			last, view.Revision(), kv.ErrCorrupt)
	}

	d.SetCompacted(view.Compacted())
	d.SetInterval(u.cfg.Interval)
	if last == until {
		d.backupUsers = backupUsers
	}
	return d, d.addMarks(view, marks)
}

// collect returns a delta with the next events, up to the revision until at most. After an error, it returns the
// incomplete delta as well.
func (u *uploader) collect(view *kv.View, until kv.Revision) (*pendingDelta, error) {
	d := &pendingDelta{Draft: format.NewDraft(view.Version(), u.revision, u.historySum, u.member.Clock())}
	return d, d.addEvents(view, until)
}

// addEvents adds the next events, up to the revision until at most, and the TTLs of their leases.
func (d *pendingDelta) addEvents(view *kv.View, until kv.Revision) error {
	leases := map[int64]bool{}
	var addErr error

	after, _ := d.End()
	err := view.RetainedEvents(after, func(e kv.Event) bool {
		// End the delta only between two revisions, so that it never contains part of a transaction.
		last, _ := d.End()
		full := d.EventBytes() >= deltaBytes && e.KV.ModRevision > last
		if full || e.KV.ModRevision > until {
			d.more = true
			return false
		}

		if e.KV.Lease != 0 {
			leases[e.KV.Lease] = true
		}
		addErr = d.AddEvent(e.KV)
		if d.CompressedBytes() > maxCompressedBytes {
			addErr = errTooLarge
		}
		return addErr == nil
	})
	if err := errors.Join(err, addErr); err != nil || len(leases) == 0 {
		return err
	}

	return view.Leases(func(l kv.Lease) bool {
		if leases[l.ID] {
			d.AddLease(l)
		}
		return true
	})
}

// addMarks adds the marks up to the delta's last revision. It then sets the users and roles at the end of the delta,
// which it takes from the first later mark, or from the view if there is no later mark.
func (d *pendingDelta) addMarks(view *kv.View, marks []mark) error {
	last, _ := d.End()
	for _, m := range marks {
		if m.revision > last {
			return d.endWith(m.auth)
		}
		stored := format.Mark{Time: m.time, Revision: int64(m.revision), Repeated: m.repeated}
		if err := d.AddMark(stored, m.auth); err != nil {
			return err
		}
		d.marks = append(d.marks, m)
	}

	users, err := view.Auth()
	if err != nil {
		return err
	}
	return d.endWith(users)
}

// endWith sets the users and roles at the end of the delta. If the delta ends early, their state at its last revision
// is unknown. The argument later, the first state known after that revision, is then the best approximation.
//
// If the delta ends at a backup's revision, the backup has the exact state, so later is not used. For example, a backup
// is taken at revision 150, revision 151 is written, and then a user is added. later includes that user, but a restore
// of revision 150 must not.
func (d *pendingDelta) endWith(later *auth.State) error {
	switch {
	case d.backupUsers == nil:
		return d.SetAuth(later)
	case d.backupUsers.Version() < d.AuthVersion():
		return nil // a mark at the same revision has already set users that are newer than the backup's
	}
	return d.SetAuth(d.backupUsers)
}
