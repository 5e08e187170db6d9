package archive

import (
	"context"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/store/kv"
)

// The archive is the continuous backup of all changes. Normally only the leader uploads to it, and remembers in a
// cursor how far it has come. That is not enough if all members stop at the same time. For example, leader A stops and
// transfers its leadership to B. B commits a few more writes, but stops before it has listed the backup location, and
// so never uploads them. A follower may even acknowledge a write that no leader has applied.
//
// However, every acknowledged write is in the store of the member that acknowledged it. Each member therefore uploads
// any changes from its own store that the archive lacks when it stops.

const (
	// handoverTime is how long after its term a former leader may continue from its last upload position. The shutdown
	// itself may have ended the term.
	handoverTime = 15 * time.Second
	// stopTimeout is the time limit for the upload at shutdown. It is roughly a Pod's default grace period, minus the
	// default drain timeout and finishTimeout.
	stopTimeout = 15 * time.Second
)

// uploadAtStop uploads the store's last changes after ctx is done. last is the uploader from the member's last term as
// leader, or nil.
func (a *Archiver) uploadAtStop(ctx context.Context, last *uploader) error {
	if !a.archives() || a.member.Store.IsStandby() || a.member.Failed() {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()

	// A member that was the leader until a moment ago knows where the archive ends, and saves the time for a listing.
	// Branch 0 means that the uploader has not been positioned.
	hasCursor := last != nil && last.branch != 0 && time.Since(last.ended) < handoverTime
	if hasCursor && last.uploadRest(ctx) == nil {
		return nil
	}
	// Any other member, or a former leader whose upload has failed, must first look up the end of the archive.
	u := &uploader{Archiver: a}
	if err := u.seekEnd(ctx); err != nil {
		return err
	}
	return u.uploadRest(ctx)
}

// seekEnd positions the uploader at the end of the archive's newest branch.
//
// If the store has nothing to add, or cannot prove that it includes the end of that branch, seekEnd leaves u.branch at
// 0, and uploadRest then uploads nothing.
//
// A leader starts a new branch if its store was rolled back. seekEnd never does that. A stopping member cannot rely on
// a linearizable read, so it cannot tell a rollback from merely lagging behind the archive.
func (u *uploader) seekEnd(ctx context.Context) (err error) {
	if u.repository, err = u.openRepository(); err != nil {
		return err
	}
	listing, err := u.repository.RecentCatalog(ctx, u.member.Cluster())
	if err != nil {
		return err
	}

	view := u.member.Store.View()
	defer view.Close()
	// Check that the store continues the archive. head holds the store's current position, and the checksum that its
	// history had at the end of the newest branch. Place compares head with the listing, and returns the branch that
	// the store continues, if any.
	head, err := catalog.HeadOf(ctx, view, listing.NewestEnd())
	if err != nil {
		return err
	}
	branch := listing.Place(head).Branch
	if branch == nil || !head.Includes(branch.End.Position) {
		return nil
	}
	// Changes to users and roles create no revision, so compare their version too.
	if head.Position == branch.End.Position && head.AuthVersion == branch.End.AuthVersion {
		return nil
	}

	if u.cursor, err = findCursor(ctx, view, []*catalog.Branch{branch}, 0); err != nil {
		return err
	}
	// Besides the changes, the uploader sends marks, which record the revision at a given time. It skips the marks that
	// are already archived. It also skips those from before the archive's last gap, which could not be restored.
	// RunStart returns the revision at which that gap ends.
	u.nextMark = u.firstNewMark(u.cursor, kv.Revision(u.repository.RunStart(branch, int64(u.revision))))
	u.branch = branch.Number
	return nil
}
