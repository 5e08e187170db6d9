package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
)

const (
	// idleInterval is the time between uploads if there are no writes. Such deltas contain only marks.
	idleInterval = time.Minute
	// stallTime is how long one step, or catching up with the writes, may take before the status reports a problem.
	stallTime = 30 * time.Second
	// finishTimeout is the time limit for the last upload of a term, which delays the member's shutdown.
	finishTimeout = 3 * time.Second
)

// uploader uploads the store's changes during one term as leader. Each upload is a delta, which contains the events
// since the previous delta, and the marks (the revision at each second) that were recorded meanwhile.
//
// A restore loads a full backup, called the base, and replays the deltas after it. The uploader takes a new base when
// one is missing or due.
//
// Before each upload, the uploader reads the previous delta back to detect data loss in the location (the bucket or
// directory). After any failure, it lists the location again to find out where to continue (list.go).
type uploader struct {
	*Archiver
	term uint64
	// adopted is the kv.Standby.Adopted at the start.
	adopted kv.Revision
	// ended is the time at which finish was called.
	ended time.Time

	repository catalog.Repository
	// nextListing is when the repository must be opened and listed again.
	nextListing time.Time
	// nextConflictCheck is the earliest time at which a listing also lists the location's other clusters.
	nextConflictCheck time.Time
	// nextClaim is when the location must be claimed again, and owner is the last record.
	nextClaim time.Time
	owner     format.Ownership
	// requests is the kv.Standby.Requests at the last claim.
	requests uint64
	// distrusted holds the deltas that this uploader found to be missing or damaged.
	distrusted []format.Delta
	// readsBack is set after a delta could not be read back. New deltas are then verified immediately after their
	// upload, until one succeeds.
	readsBack    bool
	duplicates   duplicateWriters // detects a copy of this cluster that writes to the same location
	verification verification

	// branch is the number of the branch that the uploader writes to, or 0 before the first listing.
	branch   int
	cursor   // provides revision, previous, nextMark and uploaded
	base     baseState
	earliest earliestState
	proof    proofState
	// tooLarge is the newest revision that did not fit in a delta, or 0. The archive continues after that revision.
	tooLarge kv.Revision

	status archiveState
}

// cursor is the position at which the next delta starts.
type cursor struct {
	revision   kv.Revision // the last archived revision
	historySum uint64      // the checksum of the history up to that revision
	// previous is the delta that ends at this position, or nil if the next delta does not continue an earlier delta.
	previous *format.Delta
	// nextMark is the number of the first mark that has not been uploaded.
	nextMark int
	// uploaded is the time at which this uploader stored previous, or zero if another uploader stored it.
	uploaded time.Time
}

// leads reports whether the member is still the leader in the uploader's term, and has something to archive. A
// promotion needs a new uploader, because it begins a new branch.
func (u *uploader) leads() bool {
	return u.member.LeaderTerm() == u.term && u.archives() && u.member.Store.Standby().Adopted == u.adopted
}

// iterate uploads all pending changes, and publishes the archive status.
func (u *uploader) iterate(ctx context.Context) {
	err := u.catchUp(ctx)
	hasGap := errors.Is(err, kv.ErrCompacted) || errors.Is(err, errTooLarge) || errors.Is(err, errLostDelta)
	if hasGap { // list the location to find out where to continue
		u.relist()
		err = u.catchUp(ctx)
	}
	if errors.Is(err, errFollows) {
		return
	}
	if err != nil {
		u.relist()
	}
	u.reportStatus(err)
}

// relist makes the next step list the whole location again.
func (u *uploader) relist() {
	u.nextListing = time.Time{}
	u.nextConflictCheck = time.Time{}
}

// reportStatus publishes the archive status. uploadErr is the error from the last upload.
func (u *uploader) reportStatus(uploadErr error) {
	u.status.NeedsBackup = u.base.missing
	u.status.EarliestTime = u.earliestTime()
	u.status.ReplayBytes = nil
	if u.branch != 0 && !u.base.missing {
		u.status.ReplayBytes = new(u.base.replay.Bytes)
	}

	u.status.Problem = ""
	if err := cmp.Or(uploadErr, u.duplicates.problem, u.base.problem, u.verification.problem); err != nil {
		u.status.Problem = err.Error()
	}
	u.publish(u.term, u.status)
}

// errBehind is reported if uploads succeed, but have not caught up with the writes within stallTime.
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

// step uploads one delta. Under constant writes, catchUp may never return, so each step also handles listings,
// verification and backups.
func (u *uploader) step(ctx context.Context) (more bool, err error) {
	// A request to an unresponsive location only fails after minutes, so report the stall from a timer.
	stalled := u.status
	stalled.Problem = fmt.Sprintf("a request to the archive's location has not finished for %v: "+
		"check that it is reachable, and that its server runs", stallTime)
	defer time.AfterFunc(stallTime, func() { u.publish(u.term, stalled) }).Stop()

	u.pollBackup()
	u.pollVerification()
	u.checkEarliestIfDue(ctx)
	u.checkProofIfDue(ctx)

	standby := u.member.Store.Standby()
	if standby.Requests != u.requests { // the record may have changed since the last switchover
		u.requests = standby.Requests
		u.nextClaim = time.Time{}
	}
	if err := u.refresh(ctx); err != nil {
		return false, err
	}

	// Even a mark would make this cluster's history appear to have continued beside its successor's.
	if former, _ := u.owner.FindFormer(u.member.Cluster()); former.Released && isHandingOver(standby) {
		return false, u.handOver(ctx, standby)
	}

	more, err = u.uploadNext(ctx)
	if err == nil && !more && isHandingOver(standby) {
		err = u.handOver(ctx, standby)
	}
	if err == nil && u.leads() && (u.base.missing || !isHandingOver(standby)) {
		u.startBackupIfDue(ctx)
	}
	return more, err
}

// refresh claims and lists the location if that is due. It reopens the location before a listing.
func (u *uploader) refresh(ctx context.Context) error {
	if time.Now().After(u.nextListing) {
		repository, err := u.openRepository()
		if err != nil {
			return err
		}
		u.repository = repository
		u.repository.Verdicts = &u.verdicts
	}
	if err := u.claimIfDue(ctx); err != nil || !time.Now().After(u.nextListing) {
		return err
	}
	return u.list(ctx)
}

// finish uploads the remaining changes, and waits briefly for a running backup, even if ctx is done. It does not
// require leadership, because the changes are committed. The next leader may upload the same revisions again.
func (u *uploader) finish(ctx context.Context) error {
	u.ended = time.Now()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()

	// A standby's store may have moved on to another cluster's writes.
	if !u.archives() || u.member.Store.Standby().Adopted != u.adopted {
		u.branch = 0
		u.base.abort()
	}
	err := u.uploadRest(ctx)
	u.base.await(ctx)
	return err
}

// uploadRest uploads all remaining changes and marks. It does nothing if no branch has been chosen.
func (u *uploader) uploadRest(ctx context.Context) error {
	u.uploaded = time.Time{} // forces the upload of the remaining marks
	for u.branch != 0 {
		more, err := u.uploadNext(ctx)
		if errors.Is(err, errLostDelta) {
			// Upload anyway. A restore detects a gap and fails, but it would not notice that the last changes are
			// missing.
			u.previous = nil
			more, err = u.uploadNext(ctx)
		}
		if err != nil || !more || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return nil
}

// uploadNext builds the next delta, and uploads it if it is due. It then lets the store purge the archived history, and
// updates u.status. more is true if further events remain.
func (u *uploader) uploadNext(ctx context.Context) (more bool, err error) {
	d, err := u.cut() // collects the events and marks after the cursor
	if err != nil {
		return false, err
	}

	if u.due(d) {
		if err := u.upload(ctx, d); err != nil {
			return false, err
		}
	}

	// The delta stops before a revision that is too large for any delta. The next cut then fails with errTooLarge, and
	// iterate makes the archive continue after that gap.
	if d.beforeGap {
		u.tooLarge = u.revision + 1
		logging.Warn(u.member.Log, "a revision deletes too many keys for the archive, continuing from a new backup",
			"revision", int64(u.tooLarge))
	}

	u.status.Revision = int64(u.revision)
	u.retention.setArchived(u.revision)

	// Until is the time up to which all writes are archived, so it advances even if the delta was not due. In contrast,
	// RestorableTime is the newest time that a restore accepts, so it advances only when a mark is uploaded.
	if n := len(d.marks); n > 0 && !u.base.missing {
		u.status.Until = time.Unix(d.marks[n-1].time, 0).UTC()
		u.status.untilRecorded = d.marks[n-1].recorded
	}
	return d.more, nil
}

// due reports whether the delta must be uploaded now. A write is uploaded at once, but an idle cluster uploads its
// marks only once per idleInterval. A delta that is not due is dropped, and the next delta includes its marks again.
func (u *uploader) due(d *pendingDelta) bool {
	if u.previous == nil {
		return true // the delta starts a new sequence of deltas
	}

	last, _ := d.End()
	hasChanges := last > u.revision || d.AuthVersion() != u.previous.AuthVersion
	if hasChanges {
		return true
	}

	// The delta holds at most marks. Before a gap, this is the last chance to upload them.
	if len(d.marks) > 0 && (d.beforeGap || time.Since(u.uploaded) >= idleInterval) {
		return true
	}

	// Upload the first mark after a write at once. For example, revision 8 is written at 10:00:00.3, and is uploaded
	// before the mark of 10:00:01 exists. Until that mark is uploaded too, no restorable time includes revision 8.
	return u.lastMarkedRevision(d) > u.status.RestorableRevision
}

// lastMarkedRevision returns the revision of the delta's last mark. It returns 0 if there is no mark, or if a restore
// cannot reach the mark because no base backup precedes it.
func (u *uploader) lastMarkedRevision(d *pendingDelta) int64 {
	n := len(d.marks)
	if n == 0 || u.base.missing || int64(d.marks[n-1].revision) < u.base.replay.Base.Revision {
		return 0
	}
	return int64(d.marks[n-1].revision)
}

// upload stores the delta, and advances the cursor to its end.
func (u *uploader) upload(ctx context.Context, d *pendingDelta) error {
	if err := u.checkDelta(ctx, u.previous); err != nil {
		return err
	}
	stored, err := u.repository.PutDelta(ctx, u.member.Cluster(), u.branch, u.previous, d.Draft)
	if err == nil && u.readsBack { // A location that accepts writes but cannot return them must not appear healthy.
		err = u.checkDelta(ctx, &stored)
		u.readsBack = err != nil
	}
	if err != nil {
		return err
	}

	u.revision, u.historySum = d.End()
	u.previous = &stored
	u.base.addDelta(stored)
	u.uploaded = time.Now()
	if n := len(d.marks); n > 0 {
		u.nextMark = d.marks[n-1].number + 1
	}
	if revision := u.lastMarkedRevision(d); revision != 0 {
		u.status.RestorableTime = format.Second(d.marks[len(d.marks)-1].time)
		u.status.RestorableRevision = revision
	}
	return nil
}

// errLostDelta is wrapped by the error that checkDelta returns for an unusable delta. Its text is the advice in that
// error.
var errLostDelta = errors.New("check that the location is intact, and that no other program changes it")

// maxDistrusted limits the number of damaged deltas that an uploader remembers.
const maxDistrusted = 100

// checkDelta reads an uploaded delta back, and does nothing for nil. The delta may be damaged, inaccessible or missing,
// for example because a volume was unmounted or the bucket was emptied. Without this check, the next upload would
// succeed and silently leave a gap.
func (u *uploader) checkDelta(ctx context.Context, d *format.Delta) error {
	if d == nil {
		return nil
	}

	lost, err := check.Delta(ctx, u.repository, *d)
	if lost == nil {
		return err
	}

	dropped := max(len(u.distrusted)+1-maxDistrusted, 0) // the oldest deltas make room for d
	u.distrusted = append(u.distrusted[dropped:], *d)
	u.readsBack = true
	err = fmt.Errorf("the archive in %s has lost its delta up to revision %d: %w: %w",
		u.repository.Store, d.End.Revision, errLostDelta, lost)
	u.member.Log.Error(err, "a delta of the archive is missing or damaged")
	return err
}
