package archive

import (
	"context"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/store/kv"
)

// If all members stop at the same time, there may be no leader that sees the last writes. The old leader transfers its
// leadership while clients are still writing, the new leader may stop before it has listed the backup location, and a
// follower may acknowledge a write that the leader never applies.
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
	if !a.member.Store.OpenToClients() || a.member.Failed() {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()

	hasCursor := last != nil && last.branch != 0 && time.Since(last.ended) < handoverTime
	if hasCursor && last.uploadRest(ctx) == nil {
		return nil
	}
	u := &uploader{Archiver: a}
	if err := u.seekEnd(ctx); err != nil {
		return err
	}
	return u.uploadRest(ctx)
}

// seekEnd positions the uploader at the end of the archive's newest branch. A branch is one history of the cluster in
// the backup location.
//
// If the store has nothing to add, or cannot prove that it includes the end of that branch, seekEnd leaves u.branch at
// 0, and uploadRest then uploads nothing. seekEnd never starts a new branch, because without a read barrier, a lagging
// store cannot be distinguished from a store that was rolled back.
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
	// head summarizes the store's history: its current position, and its digest at the end of the newest branch. Place
	// returns the branch that this history continues, if any.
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
	// A mark records which revision was current at a given time. Skip the marks that are already archived, and those
	// from before the archive's last gap, which could not be restored.
	u.nextMark = u.firstNewMark(u.cursor, kv.Revision(u.repository.RunStart(branch, int64(u.revision))))
	u.branch = branch.Number
	return nil
}
