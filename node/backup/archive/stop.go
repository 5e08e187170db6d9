package archive

import (
	"context"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/store/kv"
)

// When all members stop at once, no leader is sure to see the last writes. The old leader hands over while clients
// still write, its successor may stop before it has listed the location, and a follower may acknowledge a write that
// the leader never applies. However, each acknowledged write is in the store of the member that has acknowledged it.
// So every member that stops uploads what the archive lacks of its own store.

const (
	// handoverTime is how long a member still counts as a leader after its term, because its stop may have ended it.
	handoverTime = 15 * time.Second
	// stopTimeout bounds the upload at a stop. It is about what the default drain timeout and finishTimeout leave of a
	// Pod's default grace period.
	stopTimeout = 15 * time.Second
)

// uploadAtStop uploads the store's last changes after ctx has ended. last is the uploader of the member's last term, or
// nil.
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

// seekEnd enters the newest branch at its end, if the store provably continues it with further changes. It never begins
// a branch: without a barrier, a store that only lags cannot be told from one that was rolled back.
func (u *uploader) seekEnd(ctx context.Context) (err error) {
	if u.repository, err = u.openRepository(); err != nil {
		return err
	}
	c, err := u.repository.RecentCatalog(ctx, u.member.Cluster())
	if err != nil {
		return err
	}

	view := u.member.Store.View()
	defer view.Close()
	head, err := catalog.HeadOf(ctx, view, c.NewestEnd())
	if err != nil {
		return err
	}
	b := c.Place(head).Branch
	if b == nil || !head.Includes(b.End.Position) {
		return nil
	}
	if head.Position == b.End.Position && head.AuthVersion == b.End.AuthVersion {
		return nil
	}

	if u.cursor, err = findCursor(ctx, view, []*catalog.Branch{b}, 0); err != nil {
		return err
	}
	u.nextMark = u.firstNewMark(u.cursor, kv.Revision(u.repository.RunStart(b, int64(u.revision))))
	u.branch = b.Number
	return nil
}
