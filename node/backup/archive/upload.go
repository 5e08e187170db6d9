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
	// checkInterval is the time between two checks that a backup is still there, and listInterval that between two listings of the
	// archive, which find segments that others have deleted.
	checkInterval = 5 * time.Minute
	listInterval  = 6 * time.Hour
	// finishTimeout bounds the last upload of a term, which delays the stop of a member.
	finishTimeout = 3 * time.Second
)

// uploader uploads segments during one term of leadership.
type uploader struct {
	*Archiver
	term uint64

	repository      backup.Repository
	listed, checked time.Time // listed is zero if the repository must be opened and listed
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
	fatal  error
}

// turn uploads all changes so far, and returns the state of the archive.
func (u *uploader) turn(ctx context.Context) admin.Archive {
	u.status.Problem = ""
	if err := u.catchUp(ctx); err != nil {
		u.listed, u.status.Problem = time.Time{}, err.Error()
	}
	return u.status
}

func (u *uploader) catchUp(ctx context.Context) error {
	if u.fatal != nil {
		return u.fatal
	}
	if time.Since(u.listed) > listInterval {
		if err := u.list(ctx); err != nil {
			return err
		}
	}
	for more := true; more && u.member.LeaderTerm() == u.term; {
		var err error
		if more, err = u.uploadNext(ctx); err != nil {
			return err
		}
		u.status.Revision = u.run.Last
		u.report(u.term, u.status) // the writes may never pause
	}
	if !u.status.NeedsBackup && time.Since(u.checked) < checkInterval {
		return nil
	}
	backups, err := u.repository.Backups(ctx, u.member.Cluster())
	if err == nil {
		u.checked, u.status.NeedsBackup = time.Now(), !u.repository.Continues(backups, u.run)
	}
	return err
}

// finish uploads the rest of the store's changes, even if ctx has ended. They are committed, so this needs no leadership. The next
// leader may upload the same revisions.
func (u *uploader) finish(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	for more := u.hasRun && u.fatal == nil; more && err == nil; err = cmp.Or(err, ctx.Err()) {
		more, err = u.uploadNext(ctx)
	}
	return err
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
	if err := u.member.Barrier(ctx); err != nil {
		return fmt.Errorf("confirm the leadership: %w", err)
	}
	u.run, u.hasRun = u.repository.NewestRun(segments)
	u.listed, u.checked, u.uploaded, u.marked = time.Now(), time.Time{}, time.Time{}, 0
	if len(segments) == 0 {
		u.run, u.status.Until = emptyRun(u.member.Store.Revision()), time.Time{}
		return nil
	}
	last := segments[len(segments)-1]
	if revision := u.member.Store.Revision(); last.Last > int64(revision) {
		u.fatal = fmt.Errorf("the archive in %s has revision %d, but the cluster has only %d: its volumes were rolled back, so revisions are used twice; archive to another prefix", store, last.Last, revision)
		return u.fatal
	}
	if u.previous = last; !u.hasRun { // the recipients have changed
		u.run = emptyRun(kv.Revision(last.Last))
	}
	if last.Until != 0 && last.Until <= time.Now().Unix() { // otherwise the clock of an earlier leader was ahead
		u.marked, u.status.Until = last.Until, time.Unix(last.Until, 0).UTC()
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
	// A segment without events waits for a mark, which orders it after the others that end at the same revision.
	if s.last > u.run.Last || !u.hasRun || len(s.header.Marks) > 0 && (s.authChanged || time.Since(u.uploaded) >= idleInterval) {
		if err := u.checkPrevious(ctx); err != nil {
			return false, err
		}
		stored, err := u.repository.PutSegment(ctx, u.member.Cluster(), u.run.Last+1, s.last, s.header, s.events.Bytes())
		if err != nil {
			return false, err
		}
		u.run.Last, u.hasRun, u.previous, u.uploaded, u.auth = s.last, true, stored, time.Now(), s.auth
		if stored.Until != 0 {
			u.marked = stored.Until
		}
	}
	if n := len(s.header.Marks); n > 0 {
		u.status.Until = time.Unix(s.header.Marks[n-1].Time, 0).UTC()
	}
	return s.more, nil
}

// checkPrevious returns an error if the end of the run has vanished, as when a volume is unmounted or a bucket is emptied. An
// upload would then succeed, and leave a gap. The next turn lists the archive again.
func (u *uploader) checkPrevious(ctx context.Context) error {
	if !u.hasRun {
		return nil
	}
	found, err := u.repository.HasSegment(ctx, u.previous)
	if err == nil && !found {
		err = fmt.Errorf("the archive in %s has lost its segment up to revision %d: check that the location is intact, and that no other program deletes from it", u.repository.Store, u.previous.Last)
	}
	return err
}

// segment is the content of the next segment.
type segment struct {
	header backup.SegmentHeader
	events bytes.Buffer
	last   int64
	more   bool
	// auth are the newest users and roles in the header. authChanged says that the header has others than the previous segment.
	auth        *auth.State
	authChanged bool
}

// cut collects the next segment. The view is closed before the upload, which may take long.
func (u *uploader) cut() (*segment, error) {
	marks := u.marks() // before the view, so that it has their revisions
	view := u.member.Store.View()
	defer view.Close()
	if view.Compacted() > kv.Revision(u.run.Last+1) {
		u.member.Log.Info("the archive has a gap, because the history was compacted before it was uploaded", "archived", u.run.Last, "compacted", int64(view.Compacted()))
		u.beginRun(view.Revision())
	}
	s := &segment{last: u.run.Last}
	if err := s.addEvents(view); err != nil {
		return nil, err
	}
	if !s.more && s.last != int64(view.Revision()) {
		return nil, fmt.Errorf("the history ends at revision %d, not at %d: %w", s.last, view.Revision(), kv.ErrCorrupt)
	}
	return s, s.addMarks(u, marks)
}

func (u *uploader) beginRun(after kv.Revision) {
	u.run, u.hasRun, u.checked = emptyRun(after), false, time.Time{}
}

// addEvents adds the events after s.last, and the TTLs of their leases.
func (s *segment) addEvents(view *kv.View) error {
	leases := map[int64]bool{}
	var writeErr error
	err := view.Events(kv.Revision(s.last+1), func(e kv.Event) bool {
		if s.more = s.events.Len() >= segmentBytes && int64(e.KV.ModRevision) > s.last; s.more {
			return false
		}
		if s.last = int64(e.KV.ModRevision); e.KV.Lease != 0 {
			leases[e.KV.Lease] = true
		}
		writeErr = etcdfile.WriteEvent(&s.events, e.KV)
		return writeErr == nil
	})
	if err := errors.Join(err, writeErr); err != nil || len(leases) == 0 {
		return err
	}
	s.header.LeaseTTLs = map[int64]int64{}
	return view.Leases(func(l kv.Lease) bool {
		if leases[l.ID] {
			s.header.LeaseTTLs[l.ID] = l.TTL
		}
		return true
	})
}

// addMarks adds the marks that are not uploaded yet and belong to the segment, and the users and roles at its end.
func (s *segment) addMarks(u *uploader, marks []mark) error {
	if n := len(marks); n > 0 && marks[n-1].time < u.marked-int64(idleInterval.Seconds()) { // the clock was set back
		u.marked = 0
	}
	first, _ := slices.BinarySearchFunc(marks, u.marked+1, func(m mark, time int64) int { return int(m.time - time) })
	end := u.member.Store.Auth()
	for _, m := range marks[first:] {
		if int64(m.revision) > s.last {
			end = m.auth
			break
		}
		if err := s.addAuth(u, m.auth); err != nil {
			return err
		}
		s.header.Marks = append(s.header.Marks, backup.Mark{Time: m.time, Revision: int64(m.revision), Auth: len(s.header.Auth) - 1})
	}
	return s.addAuth(u, end)
}

func (s *segment) addAuth(u *uploader, state *auth.State) error {
	if state == s.auth {
		return nil
	}
	encoded, err := backup.EncodeAuth(state)
	s.auth, s.authChanged, s.header.Auth = state, s.authChanged || state != u.auth, append(s.header.Auth, encoded)
	return err
}
