package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
)

const (
	// idleInterval is the time between two deltas that have only marks.
	idleInterval = time.Minute
	// stallTime is how long a step, or catching up with the writes, may take before the archive counts as failing.
	stallTime = 30 * time.Second
	// finishTimeout bounds the last upload of a term, which delays the stop of a member.
	finishTimeout = 3 * time.Second
)

// uploader uploads deltas during one term of leadership.
type uploader struct {
	*Archiver
	term uint64
	// ended is when the uploader has begun to finish.
	ended time.Time

	repository catalog.Repository
	// nextListing is when the repository must be opened and listed again.
	nextListing time.Time
	// distrusted are deltas that this uploader has found damaged.
	distrusted []format.Delta
	// readsBack says that the last check of a delta has failed, so that the next one is checked at once.
	readsBack    bool
	rivals       rivals
	verification verification

	// branch is the number of the branch that it writes; 0 before the first listing.
	branch int
	cursor
	base base
	// tooLarge is the newest revision that did not fit in a delta, or 0. The archive continues after it.
	tooLarge kv.Revision

	status archiveState
}

// cursor is where the next delta begins.
type cursor struct {
	revision   kv.Revision
	historySum uint64
	// previous is the delta that ends there; nil if the next one begins a run.
	previous *format.Delta
	// nextMark is the number of the first mark that is not uploaded.
	nextMark int
	// uploaded is when this uploader has stored previous; zero if another one has.
	uploaded time.Time
}

// leads reports whether the member still leads in the uploader's term.
func (u *uploader) leads() bool { return u.member.LeaderTerm() == u.term }

// iterate uploads all changes so far, and reports the state of the archive.
func (u *uploader) iterate(ctx context.Context) {
	err := u.catchUp(ctx)
	hasGap := errors.Is(err, kv.ErrCompacted) || errors.Is(err, errTooLarge) || errors.Is(err, errLostDelta)
	if hasGap { // the listing shows how to go on
		u.relist()
		err = u.catchUp(ctx)
	}
	if err != nil {
		u.relist()
	}
	u.reportStatus(err)
}

func (u *uploader) relist() { u.nextListing = time.Time{} }

// reportStatus publishes the state of the archive. uploadErr is the error of the last upload.
func (u *uploader) reportStatus(uploadErr error) {
	u.status.NeedsBackup = u.base.missing
	u.status.ReplayBytes = nil
	if u.branch != 0 && !u.base.missing {
		u.status.ReplayBytes = new(u.base.replay.Bytes)
	}

	u.status.Problem = ""
	if err := cmp.Or(uploadErr, u.rivals.problem, u.base.problem, u.verification.problem); err != nil {
		u.status.Problem = err.Error()
	}
	u.publish(u.term, u.status)
}

// errBehind is the problem of an archive whose uploads succeed, but have not caught up within stallTime.
var errBehind = errors.New("the archive has fallen behind the writes: " +
	"if it does not catch up, check the bandwidth to its location and the leader's CPU")

// catchUp uploads deltas until the archive has all changes, or the leadership has ended.
func (u *uploader) catchUp(ctx context.Context) error {
	began := time.Now()
	for u.leads() {
		more, err := u.step(ctx)
		if err != nil || !more {
			return err
		}

		var problem error
		if time.Since(began) >= stallTime {
			problem = errBehind
		}
		u.reportStatus(problem)
	}
	return nil
}

// step uploads one delta. Under constant writes an iteration may never end, so each step also does what else is due.
func (u *uploader) step(ctx context.Context) (more bool, err error) {
	// A location that hangs returns an error only after minutes.
	stalled := u.status
	stalled.Problem = fmt.Sprintf("a request to the archive's location has not finished for %v: "+
		"check that it is reachable, and that its server runs", stallTime)
	defer time.AfterFunc(stallTime, func() { u.publish(u.term, stalled) }).Stop()

	u.pollBackup()
	u.pollVerification()
	if time.Now().After(u.nextListing) {
		if err := u.list(ctx); err != nil {
			return false, err
		}
	}

	more, err = u.uploadNext(ctx)
	if err == nil {
		u.startBackupIfDue(ctx)
	}
	return more, err
}

// finish uploads the rest of the store's changes, and waits briefly for a running backup, even if ctx has ended. The
// changes are committed, so this needs no leadership. The next leader may upload the same revisions.
func (u *uploader) finish(ctx context.Context) error {
	u.ended = time.Now()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()

	err := u.uploadRest(ctx)
	u.base.await(ctx)
	return err
}

func (u *uploader) uploadRest(ctx context.Context) error {
	u.uploaded = time.Time{} // the last marks are due too
	for u.branch != 0 {
		more, err := u.uploadNext(ctx)
		if errors.Is(err, errLostDelta) { // a gap makes a restore refuse, but a missing end would go unnoticed
			u.previous = nil
			more, err = u.uploadNext(ctx)
		}
		if err != nil || !more || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return nil
}

// uploadNext uploads one delta, if there is a reason to. more is true if it could not take all events.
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

	if s.beforeGap {
		u.tooLarge = u.revision + 1
		logging.Warn(u.member.Log, "a revision deletes too many keys for the archive, continuing from a new backup",
			"revision", int64(u.tooLarge))
	}

	u.status.Revision = int64(u.revision)
	u.retention.setArchived(u.revision)

	// The marks count even if they wait for the next delta: the archive has their state.
	if n := len(s.marks); n > 0 && !u.base.missing {
		u.status.Until = time.Unix(s.marks[n-1].time, 0).UTC()
		u.status.untilRecorded = s.marks[n-1].recorded
	}
	return s.more, nil
}

// due reports whether a delta must be uploaded now.
func (u *uploader) due(s *delta) bool {
	if u.previous == nil {
		return true
	}

	last, _ := s.End()
	hasChanges := last > u.revision || s.AuthVersion() != u.previous.AuthVersion
	marksAreDue := len(s.marks) > 0 && (s.beforeGap || time.Since(u.uploaded) >= idleInterval)
	return hasChanges || marksAreDue || u.lastMarkedRevision(s) > u.status.RestorableRevision
}

// lastMarkedRevision returns the revision of a delta's last mark; 0 if it has none that follows the backup. The first
// mark after a write is uploaded at once, so that the latest restorable time of an idle cluster includes every write.
func (u *uploader) lastMarkedRevision(s *delta) int64 {
	n := len(s.marks)
	if n == 0 || u.base.missing || int64(s.marks[n-1].revision) < u.base.replay.Base.Revision {
		return 0
	}
	return int64(s.marks[n-1].revision)
}

// upload stores a delta, and moves the cursor to its end.
func (u *uploader) upload(ctx context.Context, s *delta) error {
	if err := u.checkDelta(ctx, u.previous); err != nil {
		return err
	}
	stored, err := u.repository.PutDelta(ctx, u.member.Cluster(), u.branch, u.previous, s.Draft)
	if err == nil && u.readsBack { // a location that returns nothing new must not pass for a healthy one
		err = u.checkDelta(ctx, &stored)
		u.readsBack = err != nil
	}
	if err != nil {
		return err
	}

	u.revision, u.historySum = s.End()
	u.previous = &stored
	u.base.addDelta(stored)
	u.uploaded = time.Now()
	if n := len(s.marks); n > 0 {
		u.nextMark = s.marks[n-1].number + 1
	}
	if revision := u.lastMarkedRevision(s); revision != 0 {
		u.status.RestorableTime = format.Second(s.marks[len(s.marks)-1].time)
		u.status.RestorableRevision = revision
	}
	return nil
}

// errLostDelta matches the error of checkDelta.
var errLostDelta = errors.New("check that the location is intact, and that no other program changes it")

// maxDistrusted bounds the number of damaged deltas that an uploader remembers.
const maxDistrusted = 100

// checkDelta reads a delta back, unless it is nil. It may be damaged, inaccessible, or gone, as when a volume is
// unmounted or a bucket is emptied. The next upload would then succeed, and leave a gap.
func (u *uploader) checkDelta(ctx context.Context, s *format.Delta) error {
	if s == nil {
		return nil
	}

	lost, err := u.repository.CheckDelta(ctx, *s)
	if lost == nil {
		return err
	}

	u.distrusted = append(u.distrusted[max(len(u.distrusted)+1-maxDistrusted, 0):], *s)
	u.readsBack = true
	err = fmt.Errorf("the archive in %s has lost its delta up to revision %d: %w: %w",
		u.repository.Store, s.End.Revision, errLostDelta, lost)
	u.member.Log.Error(err, "a delta of the archive is missing or damaged")
	return err
}
