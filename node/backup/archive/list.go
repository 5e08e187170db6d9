package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
)

// The pause between two listings is long enough that listing takes a small part of the time, within these bounds.
const (
	pausePerListing = 200
	minListingPause = time.Minute
	maxListingPause = 6 * time.Hour
)

// list opens and lists the repository. It finds the branch to write, the position from which to continue, and whether a
// backup is needed.
func (u *uploader) list(ctx context.Context) (err error) {
	began := time.Now()
	repository, err := u.openRepository()
	if err != nil {
		return err
	}
	u.repository = repository
	u.repository.Verdicts = &u.verdicts

	c, err := u.repository.RecentCatalog(ctx, u.member.Cluster())
	if err != nil {
		return err
	}
	u.verdicts.Apply(c, u.repository.Now())
	if err := u.repository.ProbeNewest(ctx, c); err != nil {
		return err
	}
	for _, s := range u.distrusted {
		c.Distrust(s)
	}

	// After the barrier the store has every revision that an earlier leader can have uploaded.
	if err := u.member.Barrier(ctx); err != nil {
		return fmt.Errorf("confirm the leadership: %w", err)
	}
	if err := u.resume(ctx, c); err != nil {
		return err
	}
	checked := u.checkDefaultRestore(ctx, c)

	pause := min(max(pausePerListing*time.Since(began), minListingPause), maxListingPause)
	if u.rivals.problem != nil {
		// The newest state cannot be chosen until the copy is known to have stopped, so that must not wait long.
		pause = min(pause, rivalTimeout)
	}
	if !checked {
		pause = minListingPause
	}

	u.nextListing = time.Now().Add(pause)
	return nil
}

// checkDefaultRestore finds out whether a restore with default settings would choose the uploader's branch. It returns
// false if it cannot tell. That is no error, because another cluster's directory must not stop the uploads.
func (u *uploader) checkDefaultRestore(ctx context.Context, c *catalog.Catalog) (checked bool) {
	before := u.status.RestoreProblem
	u.status.RestoreProblem = ""
	if u.base.missing || u.rivals.problem != nil { // the status says so, and another listing follows
		return true
	}

	other, err := u.repository.FindConflict(ctx, c)
	switch {
	case err != nil:
		u.status.RestoreProblem = fmt.Sprint("a restore may fail, because the other clusters at the archive's "+
			"location cannot be listed: ", err)
	case other != "":
		u.status.RestoreProblem = fmt.Sprintf("a restore returns this cluster's data only if it specifies the branch "+
			"%s, because the location also has cluster %s: stop that cluster if it runs, and move %s elsewhere, "+
			"or give this cluster a location of its own", u.status.Branch, other, u.repository.URL(other))
	}

	if other != "" && u.status.RestoreProblem != before {
		logging.Warn(u.member.Log, "the archive's location has another cluster, so a restore must specify the branch",
			"branch", u.status.Branch, "location", u.repository.URL(other))
	}
	return err == nil
}

// resume places the store in the catalog, and moves the cursor to the end of what the catalog has of its history.
func (u *uploader) resume(ctx context.Context, c *catalog.Catalog) error {
	view := u.member.Store.View()
	defer view.Close()

	head, err := catalog.HeadOf(ctx, view, c.NewestEnd())
	if err != nil {
		return err
	}
	placement := c.Place(head)

	u.rivals.problem = nil
	if own := u.ownBranch(c); placement.Diverged && own != nil && u.rivals.stillWrite(c, own) {
		// If both copies began new branches, each would replace the other forever.
		placement = catalog.Placement{Number: own.Number, Branch: own}
	}

	sources := c.Branches
	if placement.Branch != nil {
		sources = []*catalog.Branch{placement.Branch}
	}
	next, err := findCursor(ctx, view, sources, u.tooLarge)
	if err != nil {
		return err
	}

	u.status.Schedule = c.Schedule()
	u.enter(placement, next)
	u.verification.start(ctx, u.repository, placement.Branch)
	return nil
}

// ownBranch returns the branch to which this uploader has written; nil if it has not, or if its last delta is gone.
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

// enter continues in a branch at a cursor.
func (u *uploader) enter(placement catalog.Placement, next cursor) {
	b := placement.Branch
	runStart := int64(next.revision)
	if b != nil {
		runStart = u.repository.RunStart(b, runStart)
	} else {
		next.previous = nil
	}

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

// checkBase finds out whether the deltas from a revision on continue a backup. b is nil for a new branch.
func (u *uploader) checkBase(b *catalog.Branch, runStart int64) {
	wasMissing := u.base.missing
	u.base.missing = b == nil || !u.repository.HasBackupSince(b, runStart)
	if !u.base.missing {
		u.base.replay = b.Replay()
		u.base.neededToPrune = u.status.Schedule == "" && u.cfg.Policy.needsBackupToPrune(b, u.member.Clock())
	}
	if !u.wantsBackup() {
		u.base.forgetAttempts()
	}

	if !u.base.missing && !u.status.Until.IsZero() && !wasMissing {
		return
	}

	// Without a backup, only an earlier state can be restored.
	u.status.Until = time.Time{}
	u.status.untilRecorded = time.Time{}
	u.status.RestorableTime = time.Time{}
	u.status.RestorableRevision = 0
	if b == nil {
		return
	}
	if ranges := b.Ranges(); len(ranges) > 0 {
		u.status.Until = ranges[len(ranges)-1].Until.Truncate(time.Second)
		u.status.RestorableTime = b.LastMark(ranges[len(ranges)-1])
	}

	if u.base.missing && !wasMissing && len(b.OwnBackups()) > 0 {
		u.notice("the archive has a gap, taking a new backup",
			fmt.Sprintf("the archive of branch %s before revision %d has a gap, different encryption recipients, "+
				"or no readable backup: later states need a new backup", b.ID, runStart))
	}
}

// notice logs an error that the uploader deals with by itself, and puts it into the status.
func (u *uploader) notice(message, details string) {
	u.member.Log.Error(errors.New(details), message, "branch", u.status.Branch)
	u.status.Notice = details
}

// firstNewMark returns the number of the first mark that the archive lacks at a cursor, and that a run from a revision
// on can restore.
func (u *uploader) firstNewMark(c cursor, runStart kv.Revision) int {
	marked := int64(0)
	if c.previous != nil {
		marked = c.previous.Until
	}

	// A later revision at an earlier time is new too. It shows a restore that one of the clocks was wrong.
	number := 0
	for _, m := range u.marks.from(0) {
		if m.revision > c.revision || (m.revision >= runStart && m.time > marked) {
			return m.number
		}
		number = m.number + 1
	}
	return number
}

// findCursor returns the newest end of a delta in some branches that is part of a view's retained history. Without
// one it returns the newest such backup, or else the view's own position. It ignores positions before the revision
// oldest.
func findCursor(ctx context.Context, view *kv.View, branches []*catalog.Branch, oldest kv.Revision) (cursor, error) {
	var deltas, backups []candidate
	for _, b := range branches {
		for i, s := range b.Deltas {
			if s.Intact() && s.End.Revision >= int64(oldest) {
				deltas = append(deltas, candidate{position: s.End, delta: &b.Deltas[i]})
			}
		}
		for _, m := range b.Backups {
			if m.Intact() && m.Position.Revision >= int64(oldest) {
				backups = append(backups, candidate{position: m.Position})
			}
		}
	}

	// The last delta nearly always fits, and trying it alone reads little history.
	for _, candidates := range [][]candidate{deltas[max(len(deltas)-1, 0):], deltas, backups} {
		found, ok, err := newestInHistory(ctx, view, candidates)
		if err != nil || ok {
			return found, err
		}
	}
	return cursor{revision: view.Revision(), historySum: view.HistorySum()}, nil
}

// candidate is the position of a backup, or the end of a delta.
type candidate struct {
	position format.Position
	delta    *format.Delta
}

// newestInHistory returns the cursor at the newest candidate that is part of a view's retained history. Of equal ones
// it takes the last.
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

// rivalTimeout is how long other branches must not grow before their writer counts as stopped. An idle one writes a
// delta every idleInterval.
const rivalTimeout = 3 * idleInterval

// rivals watches the branches of a copy of the cluster, which has the same ID and writes to the same location.
type rivals struct {
	ends    []format.End
	changed time.Time
	// problem is set while they grow.
	problem error
}

// stillWrite reports whether a branch other than own has grown recently, or may have.
func (r *rivals) stillWrite(c *catalog.Catalog, own *catalog.Branch) bool {
	var ends []format.End
	for _, b := range c.Branches {
		if b != own {
			ends = append(ends, b.End)
		}
	}

	if !slices.EqualFunc(ends, r.ends, format.End.Equal) {
		r.ends = ends
		r.changed = time.Now()
	}
	if time.Since(r.changed) >= rivalTimeout {
		return false
	}

	r.problem = fmt.Errorf("a copy of cluster %s writes to the same location, so a restore needs the branch %s: "+
		"stop the copy, or give it an ID of its own with `raftsman new-cluster`", c.Cluster, own.ID)
	return true
}
