package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
)

// The leader archives the cluster's changes by uploading deltas. A restore replays them on a backup, called the base.
// Deltas and backups belong to a branch. A new branch starts if the store's history differs from the archived one, for
// example after a rollback.
//
// The leader lists the backup location after its election, after a failed upload, and periodically. From the listing,
// it determines three things: the branch to write to, the position at which the next delta starts (the cursor), and
// whether the deltas still connect to a base.
//
// A position is a revision together with a checksum of all writes up to it (the history sum). It is "part of the
// store's history" if the store has the same checksum at that revision. The uploader embeds its cursor, so u.previous
// is the delta that ends at the cursor, or nil.
//
// For example, the listing shows a backup at revision 10, and the store is at revision 50:
//
//	deltas          cursor   gapless since (runStart)   base
//	10-20, 20-30    30       10                         the backup at 10
//	10-20, 25-30    30       25                         missing, so the uploader takes a new backup

const (
	pausePerListing = 200
	minListingPause = time.Minute
	maxListingPause = 6 * time.Hour
)

// pauseAfter returns how long to wait before repeating a listing that began at the given time and has just ended. The
// pause grows with the listing's duration, which keeps listing to a small fraction of the time.
func pauseAfter(began time.Time) time.Duration {
	return min(max(pausePerListing*time.Since(began), minListingPause), maxListingPause)
}

// list lists the repository, updates the uploader's branch, cursor and base backup, and schedules the next listing.
func (u *uploader) list(ctx context.Context) error {
	began := time.Now()
	c, err := u.repository.RecentCatalog(ctx, u.member.Cluster())
	if err != nil {
		return err
	}
	u.verdicts.Apply(c, u.repository.Now()) // flags the objects that are known to be damaged
	// Flag unusable objects, so that they do not count as a base or as a place to continue from.
	if err := check.ProbeNewest(ctx, u.repository, c); err != nil {
		return err
	}
	for _, d := range u.distrusted {
		c.Distrust(d)
	}

	// After the barrier, the store has every revision that an earlier leader could have uploaded.
	if err := u.member.Barrier(ctx); err != nil {
		return fmt.Errorf("confirm the leadership: %w", err)
	}
	if err := u.resume(ctx, c); err != nil {
		return err
	}

	pause := pauseAfter(began)
	if u.duplicates.problem != nil {
		// A restore cannot choose the newest state until we notice that the copy has stopped, so check again soon.
		pause = min(pause, duplicateWriterTimeout)
	}
	if checked := u.checkDefaultRestore(ctx, c); !checked {
		pause = minListingPause
	}

	u.nextListing = time.Now().Add(pause)
	return nil
}

// checkDefaultRestore reports in the status whether a restore with default settings would choose the uploader's branch.
// It returns false if it cannot determine that. This is not an error, because a problem with another cluster's
// directory must not stop the uploads.
//
// The check lists every other cluster in the location, so it has a pause of its own. Otherwise a location with many
// former clusters would delay the listings that notice a copy of this cluster, or a lost backup.
func (u *uploader) checkDefaultRestore(ctx context.Context, c *catalog.Catalog) (checked bool) {
	if u.base.missing || u.duplicates.problem != nil || u.status.Ownership.Problem != "" {
		// The status already reports these problems, and another listing will follow.
		u.status.RestoreProblem = ""
		u.nextConflictCheck = time.Time{}
		return true
	}
	began := time.Now()
	if began.Before(u.nextConflictCheck) {
		return true
	}

	other, err := u.repository.FindConflict(ctx, c)
	if err == nil {
		u.nextConflictCheck = time.Now().Add(pauseAfter(began))
	}

	before := u.status.RestoreProblem
	u.status.RestoreProblem = ""
	switch {
	case err != nil:
		u.status.RestoreProblem = fmt.Sprint("a restore may fail, because the other clusters at the archive's "+
			"location cannot be listed: ", err)
	case other != "":
		u.status.RestoreProblem = fmt.Sprintf("a restore returns this cluster's data only if it specifies the branch "+
			"%s, because the location also has cluster %s: stop that cluster if it runs, and then confirm this "+
			"cluster with `kubectl raft take-over` or `raftsman backup owner --take-over`, or move %s elsewhere; "+
			"or give this cluster a location of its own", u.status.Branch, other, u.repository.URL(other))
	}

	if other != "" && u.status.RestoreProblem != before {
		logging.Warn(u.member.Log, "the archive's location has another cluster, so a restore must specify the branch",
			"branch", u.status.Branch, "location", u.repository.URL(other))
	}
	return err == nil
}

// resume chooses the branch to write to, and moves the cursor to the last archived position that is part of the store's
// history.
func (u *uploader) resume(ctx context.Context, c *catalog.Catalog) error {
	view := u.member.Store.View()
	defer view.Close()

	// head holds the store's current position, and its position at the revision where the newest branch ends. Place
	// compares them with that branch, and either continues it or chooses a new branch (placement.Branch is nil).
	head, err := catalog.HeadOf(ctx, view, c.NewestEnd())
	if err != nil {
		return err
	}
	placement := c.Place(head)

	u.duplicates.problem = nil
	// Diverged means that the store cannot continue the newest branch. If our own last delta is still listed, the
	// likely cause is a second writer, a copy of this cluster that has started a newer branch.
	if own := u.ownBranch(c); placement.Diverged && own != nil && u.duplicates.stillActive(c, own) {
		// A copy of this cluster is still writing, so stay in our branch. If both copies started new branches, they
		// would replace each other forever.
		placement = catalog.Placement{Number: own.Number, Branch: own}
	}

	// An existing branch continues from its own objects. A new branch continues from the point where it diverges, which
	// may be in any branch.
	sources := c.Branches
	if placement.Branch != nil {
		sources = []*catalog.Branch{placement.Branch}
	}
	// u.tooLarge is the newest revision that did not fit into a delta. The archive cannot continue before it.
	next, err := findCursor(ctx, view, sources, u.tooLarge)
	if err != nil {
		return err
	}

	if placement.Branch == nil && placement.Number == head.FirstBranch {
		if next, err = cursorAtPromotion(ctx, view); err != nil {
			return err
		}
	}

	u.status.Schedule = c.Schedule()
	u.planPruning(c, placement.Branch)
	u.switchTo(placement, next)
	u.resetEarliest(c, placement.Branch)
	u.resetProof(c, placement.Branch)
	u.verification.start(ctx, u.repository, placement.Branch)
	return nil
}

// ownBranch returns the branch that contains the uploader's last delta. It returns nil if there is no last delta, or if
// that delta is no longer listed.
func (u *uploader) ownBranch(c *catalog.Catalog) *catalog.Branch {
	if u.previous == nil {
		return nil
	}
	for _, b := range c.Branches {
		if slices.ContainsFunc(b.OwnDeltas(), u.previous.Is) {
			return b
		}
	}
	return nil
}

// switchTo makes the uploader continue in the given branch at the cursor next.
func (u *uploader) switchTo(placement catalog.Placement, next cursor) {
	b := placement.Branch
	// runStart is the earliest revision from which deltas lead to the cursor without a gap.
	runStart := int64(next.revision)
	if b != nil {
		runStart = u.repository.RunStart(b, runStart)
	} else {
		next.previous = nil
	}

	// If the listing confirms the uploader's last delta, keep the cursor, which knows which marks have been uploaded.
	unmoved := next.previous != nil && u.previous != nil && next.previous.Is(*u.previous)
	if !unmoved {
		next.nextMark = u.firstNewMark(next, kv.Revision(runStart))
		u.cursor = next
	}

	isNewBranch := placement.Number != u.branch
	u.branch = placement.Number
	u.status.Branch = format.BranchID(u.member.Cluster(), u.branch)
	if placement.Diverged && isNewBranch {
		u.notice("the location has a different history of this cluster, starting a new branch",
			fmt.Sprintf("%s has a different history of this cluster, "+
				"for example because its volumes were rolled back: started branch %s",
				u.repository.Store, u.status.Branch))
	}

	u.checkBase(b, runStart)
}

// checkBase determines whether b has a backup at or after the revision runStart, from which the deltas lead to the
// cursor without a gap. It updates the status accordingly. b is nil for a new branch.
func (u *uploader) checkBase(b *catalog.Branch, runStart int64) {
	wasMissing := u.base.missing
	u.base.missing = b == nil || !u.repository.HasBackupSince(b, runStart)
	// A long replay is a reason for the uploader to take a backup itself (wantsBackup).
	if !u.base.missing {
		u.base.replay = b.Replay()
	}
	if !u.wantsBackup() {
		u.base.forgetAttempts()
	}

	// If the archive had a base both before and after this listing, the uploads have kept the status up to date.
	keptBase := !wasMissing && !u.base.missing
	if keptBase && !u.status.Until.IsZero() {
		return
	}
	u.resetRestorableTime(b)

	// A branch without a backup of its own is just starting, so its missing base is not worth a notice.
	justLostBase := !wasMissing && u.base.missing
	if justLostBase && b != nil && len(b.OwnBackups()) > 0 {
		u.notice("the archive has a gap, taking a new backup",
			fmt.Sprintf("the archive of branch %s before revision %d has a gap, different encryption recipients, "+
				"or no readable backup: later states need a new backup", b.ID, runStart))
	}
}

// resetRestorableTime recomputes from the listing up to which time b can be restored, and stores that in the status.
// While the base is missing, that time lies before the gap. b is nil for a new branch, which has nothing to restore.
func (u *uploader) resetRestorableTime(b *catalog.Branch) {
	u.status.Until = time.Time{}
	u.status.untilRecorded = time.Time{}
	u.status.RestorableTime = time.Time{}
	u.status.RestorableRevision = 0
	if b == nil {
		return
	}

	// Each range is a period that can be restored.
	if ranges := b.Ranges(); len(ranges) > 0 {
		newest := ranges[len(ranges)-1]
		u.status.Until = newest.Until.Truncate(time.Second)
		u.status.RestorableTime = b.LastMark(newest)
	}
}

// notice logs a problem that the uploader recovers from by itself, and adds it to the status.
func (u *uploader) notice(message, details string) {
	u.member.Log.Error(errors.New(details), message, "branch", u.status.Branch)
	u.status.Notice = details
}

// firstNewMark returns the number of the first mark to upload when continuing at c. A mark is a time and the revision
// at that time, and the uploader numbers its marks consecutively. firstNewMark skips marks that are already archived,
// and marks before the revision runStart, which could not be restored.
func (u *uploader) firstNewMark(c cursor, runStart kv.Revision) int {
	lastArchivedTime := int64(0)
	if c.previous != nil {
		lastArchivedTime = c.previous.Until
	}

	next := 0 // if no mark is new, continue with the mark that will be created next
	for _, m := range u.marks.from(0) {
		// A mark after the cursor is new even if its time is earlier than the archived times. It lets a restore detect
		// that one of the clocks was wrong.
		afterCursor := m.revision > c.revision
		restorable := m.revision >= runStart
		if afterCursor || (restorable && m.time > lastArchivedTime) {
			return m.number
		}
		next = m.number + 1
	}
	return next
}

// findCursor returns the position from which to continue the archive. It prefers the newest delta in branches whose end
// is part of the view's retained history, then the newest such backup, and finally the view's current position. It
// ignores positions before the revision oldest.
func findCursor(ctx context.Context, view *kv.View, branches []*catalog.Branch, oldest kv.Revision) (cursor, error) {
	var deltas, backups []candidate
	for _, b := range branches {
		for i, d := range b.Deltas {
			if d.Intact() && d.End.Revision >= int64(oldest) {
				deltas = append(deltas, candidate{position: d.End, delta: &b.Deltas[i]})
			}
		}
		for _, m := range b.Backups {
			if m.Intact() && m.Position.Revision >= int64(oldest) {
				backups = append(backups, candidate{position: m.Position})
			}
		}
	}

	// Try the last delta on its own first, because it nearly always matches, and checking it reads little history.
	lastDelta := deltas[max(len(deltas)-1, 0):] // empty if there are no deltas
	for _, candidates := range [][]candidate{lastDelta, deltas, backups} {
		found, ok, err := newestInHistory(ctx, view, candidates)
		if err != nil || ok {
			return found, err
		}
	}
	return cursor{revision: view.Revision(), historySum: view.HistorySum()}, nil
}

// cursorAtPromotion returns the position at which the cluster was promoted, or the current position if the history
// since then is purged. The former owner follows from there, and any other standby does too.
func cursorAtPromotion(ctx context.Context, view *kv.View) (cursor, error) {
	at := view.Standby().Adopted
	sums, err := view.HistorySums(ctx, []kv.Revision{at})
	if sum, isKnown := sums[at]; isKnown {
		return cursor{revision: at, historySum: sum}, err
	}
	return cursor{revision: view.Revision(), historySum: view.HistorySum()}, err
}

// candidate is the position of a backup, or the end of a delta.
type candidate struct {
	position format.Position
	delta    *format.Delta
}

// newestInHistory returns a cursor at the newest candidate that is part of the view's retained history. If several
// candidates have that position, it chooses the last.
func newestInHistory(ctx context.Context, view *kv.View, candidates []candidate) (newest cursor, ok bool, _ error) {
	revisions := make([]kv.Revision, len(candidates))
	for i, c := range candidates {
		revisions[i] = kv.Revision(c.position.Revision)
	}
	sums, err := view.HistorySums(ctx, revisions)
	if err != nil {
		return cursor{}, false, err
	}

	for i, c := range candidates {
		sum, known := sums[revisions[i]]
		if known && format.PositionAt(revisions[i], sum) == c.position && revisions[i] >= newest.revision {
			newest = cursor{revision: revisions[i], historySum: sum, previous: c.delta}
			ok = true
		}
	}
	return newest, ok, nil
}

// duplicateWriterTimeout is how long the other branches must remain unchanged before their writer counts as stopped.
// Even an idle writer uploads a delta every idleInterval.
const duplicateWriterTimeout = 3 * idleInterval

// duplicateWriters detects a running copy of this cluster, which has the same ID and archives to the same location.
type duplicateWriters struct {
	// ends holds the ends of the other branches, and changed is the time at which they were last seen to change.
	ends    []format.End
	changed time.Time
	// problem is set while the other branches are growing.
	problem error
}

// stillActive records the current ends of all branches other than own, and reports whether their writer may still be
// running. That is the case until the ends have stayed the same for duplicateWriterTimeout, counted from the first call
// that saw them. If it returns true, it also sets w.problem.
func (w *duplicateWriters) stillActive(c *catalog.Catalog, own *catalog.Branch) bool {
	var ends []format.End
	for _, b := range c.Branches {
		if b != own {
			ends = append(ends, b.End)
		}
	}

	if !slices.EqualFunc(ends, w.ends, format.End.Equal) {
		w.ends = ends
		w.changed = time.Now()
	}
	if time.Since(w.changed) >= duplicateWriterTimeout {
		return false
	}

	w.problem = fmt.Errorf("a copy of cluster %s writes to the same location, so a restore needs the branch %s: "+
		"stop the copy, or give it an ID of its own with `raftsman new-cluster`", c.Cluster, own.ID)
	return true
}
