package archive

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// Deltas can only be restored by replaying them on top of a backup, which is called the base. This file takes base
// backups on the leader, in the background. The archive needs a new backup in three cases:
//
//	newest backup    deltas           problem                                            field of baseState
//	revision 50      80 to 100        revisions 51 to 79 cannot be replayed              missing
//	revision 50      51 to 9000000    the replay would take too long                     replay
//	very old         all since then   old deltas cannot expire, as the base needs them   neededToPrune
//
// The uploader is the leader's loop that stores deltas. It owns baseState, and learns what the backup location holds by
// listing its objects (a "listing").

// The pause between backup attempts doubles within these limits, until the archive has the backup that it needs.
const (
	minBackupPause = 5 * time.Second
	maxBackupPause = 5 * time.Minute
)

// baseState tracks the archive's base backup, and the attempts to take a new one.
type baseState struct {
	// missing is set if the uploader's deltas do not connect to any backup.
	missing bool
	// replay measures the deltas between the newest backup and the upload position. It is only valid if missing is
	// false. Each listing recomputes it, so it includes the deltas of earlier leaders, and restarts at a scheduled or
	// manual backup.
	replay catalog.Replay
	// neededToPrune is set if the last automatic backup is so old that pruning cannot advance without a newer backup.
	neededToPrune bool
	// problem is the error from the last backup attempt.
	problem error

	// result receives the outcome of the running attempt, and cancel aborts the attempt. Both are nil if no attempt is
	// running.
	result chan backupResult
	cancel context.CancelFunc
	// meanwhile holds the deltas that were uploaded during the running attempt. If the attempt succeeds, replay is
	// recomputed from the new backup and these deltas.
	meanwhile []format.Delta

	// pause is the current delay between attempts, and nextAttempt is when it ends.
	pause       time.Duration
	nextAttempt time.Time
}

// backupResult is the outcome of a backup attempt.
type backupResult struct {
	manifest format.Manifest
	err      error
}

// addDelta accounts for a delta that the uploader has stored.
func (b *baseState) addDelta(d format.Delta) {
	b.replay.Add(d)
	if b.result != nil {
		b.meanwhile = append(b.meanwhile, d)
	}
}

// forgetAttempts clears the error and the retry delay.
func (b *baseState) forgetAttempts() {
	b.problem = nil
	b.pause = 0
	b.nextAttempt = time.Time{}
}

func (u *uploader) wantsBackup() bool {
	return u.base.missing || u.base.neededToPrune || u.cfg.Policy.isTooLong(u.base.replay)
}

// abort cancels the running attempt, if any, and waits for it.
func (b *baseState) abort() {
	if b.result == nil {
		return
	}

	b.cancel()
	<-b.result
	b.cancel = nil
	b.result = nil
	b.meanwhile = nil
}

// await waits for the running attempt, if any. It cancels the attempt when ctx is done.
func (b *baseState) await(ctx context.Context) {
	if b.result == nil {
		return
	}
	defer b.cancel()
	defer context.AfterFunc(ctx, b.cancel)()
	<-b.result
}

// startBackupIfDue starts a backup in the background if the archive needs one. The uploader's branch must already have
// a delta, so that the backup is assigned to that branch.
func (u *uploader) startBackupIfDue(ctx context.Context) {
	b := &u.base
	// duplicates.problem is set if a copy of this cluster is archiving to the same location. A backup would then start
	// a new branch, so none is taken.
	if !u.wantsBackup() || b.result != nil || time.Now().Before(b.nextAttempt) || u.duplicates.problem != nil {
		return
	}

	u.member.Log.Info("taking a base backup for the archive", "branch", u.status.Branch)
	ctx, b.cancel = context.WithCancel(context.WithoutCancel(ctx)) // finish cancels it, after a grace period
	result := make(chan backupResult, 1)
	b.result = result
	repository := u.repository
	go func() { result <- u.takeBackup(ctx, repository) }()
}

// pollBackup handles the result of the running attempt if it has finished. It does not block.
func (u *uploader) pollBackup() {
	select {
	case result := <-u.base.result:
		u.backupEnded(result)
	default:
	}
}

// backupEnded updates the state with the result of a backup attempt.
func (u *uploader) backupEnded(result backupResult) {
	b := &u.base
	meanwhile := b.meanwhile
	b.cancel()
	b.cancel = nil
	b.result = nil
	b.meanwhile = nil

	// The common case: the deltas already connected to a backup, and the new backup is on the same branch. It only
	// shortens the replay, so update the state without a listing. Under heavy writes this happens every few minutes,
	// and listing such a large archive would delay the uploads.
	shortensReplay := result.err == nil && !b.missing && result.manifest.Branch == u.branch
	if shortensReplay {
		b.replay = catalog.Replay{Base: result.manifest}
		b.replay.Add(meanwhile...)
		b.neededToPrune = false
		if u.status.pruneFrom != nil {
			u.status.pruneFrom = &result.manifest
		}
		b.forgetAttempts()
		return
	}

	// The backup has failed, or it is not known yet whether the deltas connect to it. Delay the next attempt even after
	// a success, because backups that never connect would otherwise be taken without a pause.
	b.pause = min(max(2*b.pause, minBackupPause), maxBackupPause)
	b.nextAttempt = time.Now().Add(b.pause)

	b.problem = nil
	if result.err != nil {
		b.problem = fmt.Errorf("take a base backup for the archive: %w", result.err)
	}
	u.relist() // only a listing shows whether the deltas now connect to a backup
}

// takeBackup backs up the member's own store.
func (a *Archiver) takeBackup(ctx context.Context, repository catalog.Repository) backupResult {
	m := a.member
	sortBytes, release, err := m.Reserve(ctx)
	if err != nil {
		return backupResult{err: fmt.Errorf("reserve its memory: %w", err)}
	}
	defer release()

	// Add a random suffix, because two leaders may start a backup in the same second.
	random := strings.ToLower(rand.Text()[:4])
	name := format.ArchiveBackupPrefix + m.Clock().UTC().Format("20060102150405") + "-" + random
	created, err := backup.Create(ctx, repository, backup.Request{
		Source: backup.StoreSource{
			Store:     &a.boundary,
			Cluster:   m.Cluster(),
			Member:    m.Name,
			Abandoned: m.Abandoned,
			SortBytes: sortBytes,
			Scratch:   m.Scratch,
			Barrier:   m.Barrier,
		},
		Name:     name,
		Schedule: format.AnySchedule,
		Program:  m.Program,
	})
	if err != nil {
		return backupResult{err: err}
	}

	m.Log.Info("backup complete", "backup", name, "branch", created.BranchID(), "revision", created.Revision)
	return backupResult{manifest: created.Manifest}
}
