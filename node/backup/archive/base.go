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

// maxReplay is the number of segments after the newest backup from which the leader takes another one. It bounds the
// time of a restore and the memory of a listing. With the default interval, a daily backup prevents it.
const maxReplay = 20_000

// base is the state of the backup on which the archive is replayed.
type base struct {
	// missing says that the segments which the uploader writes do not lead back to a backup.
	missing bool
	// outdated says that they do, but that there are more than maxReplay.
	outdated bool
	// problem is the error of the last attempt.
	problem error

	// result receives the outcome of the running attempt, and cancel ends it. Both are nil while none runs.
	result chan error
	cancel context.CancelFunc

	pause       time.Duration
	nextAttempt time.Time
}

func (b *base) wanted() bool { return b.missing || b.outdated }

func (b *base) setState(missing, outdated bool) {
	b.missing = missing
	b.outdated = outdated
	if !b.wanted() {
		b.problem = nil
		b.pause = 0
		b.nextAttempt = time.Time{}
	}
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
// segment, so that the backup is placed in it.
func (u *uploader) startBackupIfDue(ctx context.Context) {
	b := &u.base
	// With a rival the backup would begin a branch of its own.
	if !b.wanted() || b.result != nil || time.Now().Before(b.nextAttempt) || u.rivals.problem != nil {
		return
	}

	u.member.Log.Info("taking a backup on which the archive can be replayed", "branch", u.status.Branch)
	ctx, b.cancel = context.WithCancel(context.WithoutCancel(ctx)) // finish decides when it ends
	result := make(chan error, 1)
	b.result = result
	repository := u.repository
	go func() { result <- u.takeBackup(ctx, repository) }()
}

// pollBackup handles the end of the running attempt, if it has ended.
func (u *uploader) pollBackup() {
	select {
	case err := <-u.base.result:
		u.backupEnded(err)
	default:
	}
}

// backupEnded handles the result of an attempt. Only the next listing shows whether the backup is enough.
func (u *uploader) backupEnded(err error) {
	b := &u.base
	b.cancel()
	b.cancel = nil
	b.result = nil
	b.pause = min(max(2*b.pause, minBackupPause), maxBackupPause)
	b.nextAttempt = time.Now().Add(b.pause)

	b.problem = nil
	if err != nil {
		b.problem = fmt.Errorf("take the backup that the archive needs: %w", err)
	}
	u.relist()
}

// takeBackup backs up the member's own store.
func (a *Archiver) takeBackup(ctx context.Context, repository catalog.Repository) error {
	m := a.member
	sortBytes, release, err := m.Reserve(ctx)
	if err != nil {
		return fmt.Errorf("reserve its memory: %w", err)
	}
	defer release()

	// Two leaders may take one in the same second.
	name := fmt.Sprintf("archive-%s-%s", m.Clock().UTC().Format("20060102150405"), strings.ToLower(rand.Text()[:4]))
	created, err := backup.Create(ctx, repository, backup.Request{
		Source: backup.StoreSource{
			Store:     m.Store,
			Cluster:   m.Cluster(),
			Member:    m.Name,
			SortBytes: sortBytes,
			Scratch:   m.Scratch,
			Barrier:   m.Barrier,
		},
		Name:     name,
		Schedule: format.AnySchedule,
		Program:  m.Program,
	})
	if err != nil {
		return err
	}

	m.Log.Info("backup complete", "backup", name, "branch", created.BranchID(), "revision", created.Revision)
	return nil
}
