package archive

import (
	"errors"
	"fmt"
	"sync"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// deltaBytes is the size of events after which a delta ends with the current revision.
const deltaBytes = 4 << 20

// maxCompressedBytes bounds the compressed events of a delta, which is in memory twice during its upload. Only the
// deletion of about a million keys or more reaches it. The archive then has a gap at that revision, and continues from
// a new backup.
const maxCompressedBytes = 16 << 20

// errTooLarge means that a revision does not fit in a delta.
var errTooLarge = errors.New("a revision deletes too many keys for the archive")

// delta is the next delta.
type delta struct {
	*format.Draft
	marks []mark
	// more says that the store has events after its end.
	more bool
	// beforeGap says that the next revision is too large.
	beforeGap bool
	// backupUsers are the users and roles of the backup at which it ends early; nil if it does not.
	backupUsers *auth.State
}

// boundary is the state of the member's last backup. A delta ends there, because a listing must download each delta
// within which a backup lies. With a backup after every 256 MiB, a restore to a time would read 1/64 of the archive.
type boundary struct {
	store *kv.Store

	mu       sync.Mutex
	revision kv.Revision
	users    *auth.State
}

// View opens the view of a backup. It holds the lock, so that a cut with a later view finds the boundary.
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

// deltaEnd returns the last revision of a delta that follows a revision, and its backupUsers.
func (b *boundary) deltaEnd(after kv.Revision, view *kv.View) (kv.Revision, *auth.State) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if after < b.revision && b.revision < view.Revision() {
		return b.revision, b.users
	}
	return view.Revision(), nil
}

// cut collects the next delta. The view is closed before the upload, which may take long. The error matches
// kv.ErrCompacted if the store has purged the events that come next, and errTooLarge if they do not fit in a delta.
func (u *uploader) cut() (*delta, error) {
	if u.revision+1 == u.tooLarge {
		return nil, fmt.Errorf("revision %d: %w", u.tooLarge, errTooLarge)
	}

	marks := u.marks.from(u.nextMark) // before the view, so that it has their revisions
	view := u.member.Store.View()
	defer view.Close()

	until, backupUsers := u.boundary.deltaEnd(u.revision, view)
	s, err := u.collect(view, until)
	if errors.Is(err, errTooLarge) { // the states before a large deletion are those that a user may want back
		tooLarge, _ := s.End()
		s, err = u.collect(view, tooLarge-1)
		s.beforeGap = true
	}
	if err != nil {
		return nil, err
	}

	last, sum := s.End()
	if !s.more && (last != view.Revision() || sum != view.HistorySum()) {
		return nil, fmt.Errorf("the events up to revision %d do not add up to the history of revision %d: %w",
			last, view.Revision(), kv.ErrCorrupt)
	}

	if last == until {
		s.backupUsers = backupUsers
	}
	return s, s.addMarks(view, marks)
}

// collect returns a delta with the next events, up to a revision at most. It also returns the delta with an error.
func (u *uploader) collect(view *kv.View, until kv.Revision) (*delta, error) {
	s := &delta{Draft: format.NewDraft(view.Version(), u.revision, u.historySum, u.member.Clock())}
	return s, s.addEvents(view, until)
}

// addEvents adds the next events up to a revision at most, and the TTLs of their leases.
func (s *delta) addEvents(view *kv.View, until kv.Revision) error {
	leases := map[int64]bool{}
	var addErr error

	after, _ := s.End()
	err := view.RetainedEvents(after, func(e kv.Event) bool {
		// A delta ends only between two revisions, so that it never has a part of a transaction.
		last, _ := s.End()
		full := s.EventBytes() >= deltaBytes && e.KV.ModRevision > last
		if full || e.KV.ModRevision > until {
			s.more = true
			return false
		}

		if e.KV.Lease != 0 {
			leases[e.KV.Lease] = true
		}
		addErr = s.AddEvent(e.KV)
		if s.CompressedBytes() > maxCompressedBytes {
			addErr = errTooLarge
		}
		return addErr == nil
	})
	if err := errors.Join(err, addErr); err != nil || len(leases) == 0 {
		return err
	}

	return view.Leases(func(l kv.Lease) bool {
		if leases[l.ID] {
			s.AddLease(l)
		}
		return true
	})
}

// addMarks adds the marks that belong to the delta, and the users and roles at its end. Those are the ones of the
// first later mark, or else the view's.
func (s *delta) addMarks(view *kv.View, marks []mark) error {
	last, _ := s.End()
	for _, m := range marks {
		if m.revision > last {
			return s.endWith(m.auth)
		}
		stored := format.Mark{Time: m.time, Revision: int64(m.revision), Repeated: m.repeated}
		if err := s.AddMark(stored, m.auth); err != nil {
			return err
		}
		s.marks = append(s.marks, m)
	}

	users, err := view.Auth()
	if err != nil {
		return err
	}
	return s.endWith(users)
}

// endWith sets the users and roles at the end. Those of a backup take precedence over later users and roles, which the
// cluster may never have had at that revision.
func (s *delta) endWith(later *auth.State) error {
	switch {
	case s.backupUsers == nil:
		return s.SetAuth(later)
	case s.backupUsers.Version() < s.AuthVersion(): // a mark has followed the backup at the same revision
		return nil
	}
	return s.SetAuth(s.backupUsers)
}
