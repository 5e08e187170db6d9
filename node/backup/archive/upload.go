package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

const (
	// segmentBytes is the size of events after which a segment ends with the current revision.
	segmentBytes = 4 << 20
	// idleInterval is the time between two segments that have only marks.
	idleInterval = time.Minute
	// checkInterval is the time between two checks that a backup is still there.
	checkInterval = 5 * time.Minute
	// listInterval is the time between two listings of the archive, which find segments that others have deleted.
	listInterval = 6 * time.Hour
	// finishTimeout bounds the last upload of a term, which delays the stop of a member.
	finishTimeout = 3 * time.Second
)

// uploader uploads segments during one term of leadership.
type uploader struct {
	*Archiver
	term uint64

	repository backup.Repository
	// listed is when the archive was listed; zero if the repository must be opened and listed again.
	listed time.Time
	// checked is when the backups were checked; zero if they must be checked again.
	checked time.Time

	// run is what the archive has without a gap. hasRun is false until it has a segment.
	run    backup.Run
	hasRun bool
	// previous is the segment at the end of the run.
	previous backup.Segment
	// marked is the time of the newest uploaded mark.
	marked int64
	// uploaded is when this uploader has stored its last segment, and auth the users and roles in it.
	uploaded time.Time
	auth     *auth.State

	status admin.Archive
	// fatal is an error that stops all uploads of this term.
	fatal error
}

// leads reports whether the member still leads in the uploader's term.
func (u *uploader) leads() bool { return u.member.LeaderTerm() == u.term }

// turn uploads all changes so far, and returns the state of the archive.
func (u *uploader) turn(ctx context.Context) admin.Archive {
	u.status.Problem = ""
	if err := u.catchUp(ctx); err != nil {
		u.status.Problem = err.Error()
		u.listed = time.Time{}
	}
	return u.status
}

// catchUp uploads segments until the archive has all changes, or the leadership has ended.
func (u *uploader) catchUp(ctx context.Context) error {
	if u.fatal != nil {
		return u.fatal
	}
	if time.Since(u.listed) > listInterval {
		if err := u.list(ctx); err != nil {
			return err
		}
	}

	for u.leads() {
		more, err := u.uploadNext(ctx)
		if err != nil {
			return err
		}
		u.status.Revision = u.run.Last
		u.report(u.term, u.status) // under constant writes this loop may never end
		if !more {
			break
		}
	}
	return u.checkBackups(ctx)
}

// checkBackups finds out whether the run continues a backup. While it does, that is checked only every checkInterval.
func (u *uploader) checkBackups(ctx context.Context) error {
	if !u.status.NeedsBackup && time.Since(u.checked) < checkInterval {
		return nil
	}

	backups, err := u.repository.Backups(ctx, u.member.Cluster())
	if err != nil {
		return err
	}
	u.checked = time.Now()
	u.status.NeedsBackup = !u.repository.Continues(backups, u.run)
	return nil
}

// finish uploads the rest of the store's changes, even if ctx has ended. They are committed, so this needs no
// leadership. The next leader may upload the same revisions.
func (u *uploader) finish(ctx context.Context) error {
	if !u.hasRun || u.fatal != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	for {
		more, err := u.uploadNext(ctx)
		if err != nil {
			return err
		}
		if !more || ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// list opens the repository, which also rereads its CA, and finds the end of the archive.
func (u *uploader) list(ctx context.Context) error {
	store, err := objectstore.Open(u.cfg.Location)
	if err != nil {
		return err
	}
	u.repository = backup.Repository{Store: store, Keys: backup.Keys{Recipients: u.cfg.Recipients}}

	segments, err := u.repository.Segments(ctx, u.member.Cluster())
	if err != nil {
		return err
	}
	// After the barrier the store has every revision that an earlier leader can have uploaded.
	if err := u.member.Barrier(ctx); err != nil {
		return fmt.Errorf("confirm the leadership: %w", err)
	}
	return u.continueAfter(segments)
}

// continueAfter positions the uploader at the end of the listed segments.
func (u *uploader) continueAfter(segments []backup.Segment) error {
	u.run, u.hasRun = u.repository.NewestRun(segments)
	u.listed = time.Now()
	u.checked = time.Time{}
	u.uploaded = time.Time{}
	u.marked = 0

	revision := u.member.Store.Revision()
	if len(segments) == 0 {
		u.run = emptyRun(revision)
		u.status.Until = time.Time{}
		return nil
	}

	last := segments[len(segments)-1]
	if last.Last > int64(revision) {
		u.fatal = fmt.Errorf("the archive in %s has revision %d, but the cluster has only %d: "+
			"its volumes were rolled back, so revisions are used twice; archive to another prefix",
			u.repository.Store, last.Last, revision)
		return u.fatal
	}

	u.previous = last
	if !u.hasRun { // the recipients have changed
		u.run = emptyRun(kv.Revision(last.Last))
	}
	// A mark in the future is from a leader whose clock was ahead.
	if last.Until != 0 && last.Until <= time.Now().Unix() {
		u.marked = last.Until
		u.status.Until = time.Unix(last.Until, 0).UTC()
	}
	return nil
}

// emptyRun returns a run that begins after a revision.
func emptyRun(after kv.Revision) backup.Run {
	return backup.Run{First: int64(after) + 1, Last: int64(after)}
}

// uploadNext uploads one segment, if there is a reason to. more is true if it could not take all events.
func (u *uploader) uploadNext(ctx context.Context) (more bool, err error) {
	s, err := u.cut()
	if err != nil {
		return false, err
	}

	if u.due(s) {
		if err := u.upload(ctx, s); err != nil {
			return false, err
		}
	}

	if n := len(s.header.Marks); n > 0 {
		u.status.Until = time.Unix(s.header.Marks[n-1].Time, 0).UTC()
	}
	return s.more, nil
}

// due reports whether a segment must be uploaded now.
func (u *uploader) due(s *segment) bool {
	hasEvents := s.last > u.run.Last
	if hasEvents || !u.hasRun {
		return true
	}

	// A segment without events waits for a mark, which orders it after the others that end at the same revision.
	if len(s.header.Marks) == 0 {
		return false
	}
	return s.authChanged || time.Since(u.uploaded) >= idleInterval
}

// upload stores a segment at the end of the run.
func (u *uploader) upload(ctx context.Context, s *segment) error {
	if err := u.checkPrevious(ctx); err != nil {
		return err
	}
	stored, err := u.repository.PutSegment(ctx, u.member.Cluster(), u.run.Last+1, s.last, s.header, s.events.Bytes())
	if err != nil {
		return err
	}

	u.run.Last = s.last
	u.hasRun = true
	u.previous = stored
	u.uploaded = time.Now()
	u.auth = s.auth
	if stored.Until != 0 {
		u.marked = stored.Until
	}
	return nil
}

// checkPrevious returns an error if the end of the run has vanished, as when a volume is unmounted or a bucket is
// emptied. An upload would then succeed, and leave a gap. The next turn lists the archive again.
func (u *uploader) checkPrevious(ctx context.Context) error {
	if !u.hasRun {
		return nil
	}

	found, err := u.repository.HasSegment(ctx, u.previous)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("the archive in %s has lost its segment up to revision %d: "+
			"check that the location is intact, and that no other program deletes from it",
			u.repository.Store, u.previous.Last)
	}
	return nil
}

// segment is the content of the next segment.
type segment struct {
	header backup.SegmentHeader
	events bytes.Buffer
	// last is the revision at the end of the segment.
	last int64
	// more says that the store has events after last.
	more bool
	// auth are the newest users and roles in the header.
	auth *auth.State
	// authChanged says that the header has other users or roles than the previous segment.
	authChanged bool
}

// cut collects the next segment. The view is closed before the upload, which may take long.
func (u *uploader) cut() (*segment, error) {
	marks := u.marks() // before the view, so that it has their revisions
	view := u.member.Store.View()
	defer view.Close()

	if view.Compacted() > kv.Revision(u.run.Last+1) {
		u.member.Log.Info("the archive has a gap, because the history was compacted before it was uploaded",
			"archived", u.run.Last, "compacted", int64(view.Compacted()))
		u.beginRun(view.Revision())
	}

	s := &segment{last: u.run.Last}
	if err := s.addEvents(view); err != nil {
		return nil, err
	}
	if !s.more && s.last != int64(view.Revision()) {
		return nil, fmt.Errorf("the history ends at revision %d, not at %d: %w", s.last, view.Revision(), kv.ErrCorrupt)
	}

	if err := s.addMarks(u.newMarks(marks), u.member.Store.Auth(), u.auth); err != nil {
		return nil, err
	}
	return s, nil
}

// beginRun continues the archive after a gap. The new run needs a backup of its own.
func (u *uploader) beginRun(after kv.Revision) {
	u.run = emptyRun(after)
	u.hasRun = false
	u.checked = time.Time{}
}

// newMarks returns the marks that are not uploaded yet. After the clock was set back, that is all of them.
func (u *uploader) newMarks(marks []mark) []mark {
	clockSetBack := len(marks) > 0 && marks[len(marks)-1].time < u.marked-int64(idleInterval.Seconds())
	if clockSetBack {
		u.marked = 0
	}

	first, _ := slices.BinarySearchFunc(marks, u.marked+1, func(m mark, second int64) int {
		return cmp.Compare(m.time, second)
	})
	return marks[first:]
}

// addEvents adds the events after s.last, and the TTLs of their leases.
func (s *segment) addEvents(view *kv.View) error {
	leases := map[int64]bool{}
	var writeErr error

	err := view.Events(kv.Revision(s.last+1), func(e kv.Event) bool {
		// A segment ends only between two revisions, so that it never has a part of a transaction.
		revision := int64(e.KV.ModRevision)
		if s.events.Len() >= segmentBytes && revision > s.last {
			s.more = true
			return false
		}

		s.last = revision
		if e.KV.Lease != 0 {
			leases[e.KV.Lease] = true
		}
		writeErr = etcdfile.WriteEvent(&s.events, e.KV)
		return writeErr == nil
	})

	if err := errors.Join(err, writeErr); err != nil {
		return err
	}
	return s.addLeases(view, leases)
}

// addLeases adds the TTLs of those leases that have not ended.
func (s *segment) addLeases(view *kv.View, leases map[int64]bool) error {
	if len(leases) == 0 {
		return nil
	}

	s.header.LeaseTTLs = map[int64]int64{}
	return view.Leases(func(l kv.Lease) bool {
		if leases[l.ID] {
			s.header.LeaseTTLs[l.ID] = l.TTL
		}
		return true
	})
}

// addMarks adds the marks that belong to the segment, and the users and roles at its end. Those are the ones of the
// first later mark, or else current. uploaded are the users and roles of the previous segment.
func (s *segment) addMarks(marks []mark, current, uploaded *auth.State) error {
	for _, m := range marks {
		if int64(m.revision) > s.last {
			return s.addAuth(m.auth, uploaded)
		}
		if err := s.addAuth(m.auth, uploaded); err != nil {
			return err
		}
		s.header.Marks = append(s.header.Marks, backup.Mark{
			Time:     m.time,
			Revision: int64(m.revision),
			Auth:     len(s.header.Auth) - 1,
		})
	}
	return s.addAuth(current, uploaded)
}

// addAuth makes state the last users and roles in the header. States are immutable, so pointers can be compared.
func (s *segment) addAuth(state, uploaded *auth.State) error {
	if state == s.auth {
		return nil
	}
	encoded, err := backup.EncodeAuth(state)
	if err != nil {
		return err
	}

	s.header.Auth = append(s.header.Auth, encoded)
	s.auth = state
	if state != uploaded {
		s.authChanged = true
	}
	return nil
}
