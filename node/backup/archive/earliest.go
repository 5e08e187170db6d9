package archive

import (
	"context"
	"time"

	"raftsman.dev/node/backup/catalog"
)

// The status reports the earliest restorable time, which each listing determines. However, a large archive is listed
// only every few hours, and a backup schedule prunes it without telling the leader. Between listings, the uploader
// therefore checks that the archive still starts with the same objects.

// earlyListings is how many times sooner than usual the location is listed after its oldest objects were deleted.
const earlyListings = 10

// earliestState tracks the start of the restorable period.
type earliestState struct {
	start catalog.Start
	// moved is set if start is outdated. The earliest time is then unknown until the next listing.
	moved bool
	// listed and checked are the times of the last listing, and of the last check or listing.
	listed, checked time.Time
}

// resetEarliest determines the start of the branch b, which is nil for a new branch, from a listing.
func (u *uploader) resetEarliest(c *catalog.Catalog, b *catalog.Branch) {
	u.earliest = earliestState{listed: time.Now(), checked: time.Now()}
	if b != nil {
		u.earliest.start = c.StartOf(b)
	}
}

// checkEarliestIfDue notices that the oldest objects were deleted, and then brings the next listing forward.
func (u *uploader) checkEarliestIfDue(ctx context.Context) {
	e := &u.earliest
	listsSoon := time.Until(u.nextListing) < minListingPause
	if e.moved || listsSoon || time.Since(e.checked) < minListingPause {
		return
	}

	e.checked = time.Now()
	e.moved = u.repository.HasMoved(ctx, e.start)
	if e.moved {
		u.nextListing = e.listed.Add(u.nextListing.Sub(e.listed) / earlyListings)
	}
}

// earliestTime returns the earliest restorable time, or zero if it is unknown.
func (u *uploader) earliestTime() time.Time {
	e, latest := &u.earliest, u.status.RestorableTime
	switch {
	case e.moved || latest.IsZero():
		return time.Time{}
	// The listing has preceded the branch's first restorable mark, or the second after its first backup.
	case e.start.Time.IsZero() || e.start.Time.After(latest):
		e.start.Time = latest
	}
	return e.start.Time
}
