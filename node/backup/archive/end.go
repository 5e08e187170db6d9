package archive

import (
	"context"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/replication/wait"
)

// A member without a leader may become the survivor of a recovery, which discards all later writes. The last leader may
// have archived such writes, and may still be doing so beyond a partition. So the member reads the end of the archive,
// and the operator compares it with the member's revision.

const (
	// leaderlessInterval is the time between two checks for a leader. An ordinary election is so much shorter that it
	// rarely causes a listing.
	leaderlessInterval = 500 * time.Millisecond
	// minReadEndPause is the least time between two listings.
	minReadEndPause = time.Second
	// readEndTimeout bounds one listing, so that a location that hangs is reported.
	readEndTimeout = time.Minute
	// readEndPauseFactor lengthens that pause by a multiple of the listing's duration. The listing of a long archive
	// takes many requests, and a quorum may be lost for days.
	readEndPauseFactor = 4
)

// End returns the end of the archive. It is nil unless the member has no leader, and has tried to read the archive.
func (a *Archiver) End() *admin.ArchiveEnd {
	if a == nil || a.member.HasLeader() {
		return nil
	}
	return a.end.Load()
}

// readEndWhileLeaderless keeps the result of End up to date until ctx ends.
func (a *Archiver) readEndWhileLeaderless(ctx context.Context) {
	var nextRead time.Time
	for wait.Sleep(ctx, leaderlessInterval) == nil {
		switch {
		case a.member.HasLeader() || !a.member.Store.OpenToClients():
			a.end.Store(nil)
			nextRead = time.Time{}
		case time.Now().After(nextRead):
			began := time.Now()
			a.end.Store(a.readEnd(ctx))
			nextRead = time.Now().Add(minReadEndPause + readEndPauseFactor*time.Since(began))
		}
	}
}

// readEnd lists the archive of the member's cluster.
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
