package archive

import (
	"context"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/wait"
)

// After a quorum loss, the operator may recover the cluster from one surviving member, which discards all writes that
// this member lacks. The last leader may have archived such writes, and may still be archiving on the other side of a
// partition. A member without a leader therefore reads the end of the archive, so that the operator can compare it with
// the member's revision.

const (
	// leaderlessInterval is how often the member checks whether it has a leader. A normal election is much shorter, so
	// it rarely triggers a listing.
	leaderlessInterval = 500 * time.Millisecond
	// minReadEndPause is the minimum pause between two listings.
	minReadEndPause = time.Second
	// readEndTimeout is the time limit for one listing, so that an unresponsive location is reported.
	readEndTimeout = time.Minute
	// readEndPauseFactor extends the pause by this multiple of the last listing's duration. Listing a long archive
	// takes many requests, and a quorum loss may last for days.
	readEndPauseFactor = 4
)

// End returns the end of the archive. It returns nil if the member has a leader, or has not tried to read the archive
// yet.
func (a *Archiver) End() *admin.ArchiveEnd {
	if a == nil || a.member.HasLeader() {
		return nil
	}
	return a.end.Load()
}

// readEndWhileLeaderless keeps the result of End up to date until ctx is done.
func (a *Archiver) readEndWhileLeaderless(ctx context.Context) {
	var nextRead time.Time
	for wait.Sleep(ctx, leaderlessInterval) == nil {
		switch {
		case a.member.HasLeader() || !a.archives():
			a.end.Store(nil)
			nextRead = time.Time{}
		case time.Now().After(nextRead):
			began := time.Now()
			a.end.Store(a.readEnd(ctx))
			nextRead = time.Now().Add(minReadEndPause + readEndPauseFactor*time.Since(began))
		}
	}
}

// readEnd lists the cluster's archive, and returns the end of its newest branch.
func (a *Archiver) readEnd(ctx context.Context) *admin.ArchiveEnd {
	ctx, cancel := context.WithTimeout(ctx, readEndTimeout)
	defer cancel()

	repository, err := a.openRepository()
	if err != nil {
		return &admin.ArchiveEnd{Problem: err.Error()}
	}
	c, err := repository.RecentCatalog(ctx, a.member.Cluster())
	if err != nil {
		return &admin.ArchiveEnd{Problem: err.Error()}
	}

	b := c.NewestBranch()
	if b == nil {
		return &admin.ArchiveEnd{}
	}

	return &admin.ArchiveEnd{
		Revision:     b.End.Revision,
		HasLaterAuth: b.End.AuthVersion > a.member.Store.Auth().Version(),
	}
}
