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

// The pause after an attempt to take a backup doubles, within these bounds, until the archive has one.
const (
	minBackupPause = 5 * time.Second
	maxBackupPause = 5 * time.Minute
)

// base is the state of the backup on which the archive is replayed.
type base struct {
	// missing says that the deltas which the uploader writes do not lead back to a backup.
	missing bool
	// replay leads from the newest backup to the cursor, unless that backup is missing. Each listing computes it
	// again, so it includes the deltas of earlier leaders, and begins again at a scheduled or manual backup.
	replay catalog.Replay
	// neededToPrune is the result of Policy.needsBackupToPrune.
	neededToPrune bool
	// problem is the error of the last attempt.
	problem error

	// result receives the outcome of the running attempt, and cancel ends it. Both are nil while none runs.
	result chan backupResult
	cancel context.CancelFunc
	// meanwhile are the deltas that were uploaded during the running attempt.
	meanwhile []format.Delta

	pause       time.Duration
	nextAttempt time.Time
}

// backupResult is the outcome of an attempt.
type backupResult struct {
	manifest format.Manifest
	err      error
}

// addDelta counts a delta that the uploader has stored.
func (b *base) addDelta(s format.Delta) {
	b.replay.Add(s)
	if b.result != nil {
		b.meanwhile = append(b.meanwhile, s)
	}
}

func (b *base) forgetAttempts() {
	b.problem = nil
	b.pause = 0
	b.nextAttempt = time.Time{}
}

func (u *uploader) wantsBackup() bool {
	return u.base.missing || u.base.neededToPrune || u.cfg.Policy.isTooLong(u.base.replay)
}

// await waits for the running attempt. It cancels the attempt when ctx ends.
func (b *base) await(ctx context.Context) {
	if b.result == nil {
		return
	}
	defer b.cancel()
	defer context.AfterFunc(ctx, b.cancel)()
	<-b.result
}

// startBackupIfDue begins to take a backup beside the uploads, if the archive needs one. The branch must have a
// delta, so that the backup is placed in it.
func (u *uploader) startBackupIfDue(ctx context.Context) {
	b := &u.base
	// With a rival the backup would begin a branch of its own.
	if !u.wantsBackup() || b.result != nil || time.Now().Before(b.nextAttempt) || u.rivals.problem != nil {
		return
	}

	u.member.Log.Info("taking a base backup for the archive", "branch", u.status.Branch)
	ctx, b.cancel = context.WithCancel(context.WithoutCancel(ctx)) // finish decides when it ends
	result := make(chan backupResult, 1)
	b.result = result
	repository := u.repository
	go func() { result <- u.takeBackup(ctx, repository) }()
}

// pollBackup handles the end of the running attempt, if it has ended.
func (u *uploader) pollBackup() {
	select {
	case result := <-u.base.result:
		u.backupEnded(result)
	default:
	}
}

// backupEnded handles the result of an attempt.
func (u *uploader) backupEnded(result backupResult) {
	b := &u.base
	meanwhile := b.meanwhile
	b.cancel()
	b.cancel = nil
	b.result = nil
	b.meanwhile = nil

	// Under heavy writes this happens every few minutes. A listing of such an archive would hold up the uploads.
	shortensReplay := result.err == nil && !b.missing && result.manifest.Branch == u.branch
	if shortensReplay {
		b.replay = catalog.Replay{Base: result.manifest}
		b.replay.Add(meanwhile...)
		b.neededToPrune = false
		b.forgetAttempts()
		return
	}

	b.pause = min(max(2*b.pause, minBackupPause), maxBackupPause)
	b.nextAttempt = time.Now().Add(b.pause)

	b.problem = nil
	if result.err != nil {
		b.problem = fmt.Errorf("take a base backup for the archive: %w", result.err)
	}
	u.relist() // only a listing shows whether a backup closes a gap
}

// takeBackup backs up the member's own store.
func (a *Archiver) takeBackup(ctx context.Context, repository catalog.Repository) backupResult {
	m := a.member
	sortBytes, release, err := m.Reserve(ctx)
	if err != nil {
		return backupResult{err: fmt.Errorf("reserve its memory: %w", err)}
	}
	defer release()

	// Two leaders may take one in the same second.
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
