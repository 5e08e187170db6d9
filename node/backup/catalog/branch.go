package catalog

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/version"
)

// Branch is a set of backups and deltas within which each revision identifies exactly one state. A backup, described by
// its manifest, is a full copy of the data. The marks in a delta are (time, revision) pairs. An object is intact unless
// it is Suspect, that is, known to be damaged.
//
// A cluster starts a new branch when its history diverges from the stored history. In this example, the cluster's
// volumes were rolled back from revision 30 to 20, so revision 25 means a different state in each branch:
//
//	branch 1    backup at 10, delta 11-20, delta 21-30
//	branch 2    (inherits up to 20)        backup at 22, delta 23-27
//
// A branch's "own" objects are the objects that were written to it. It also inherits the objects of earlier branches
// from before the histories diverged. A restore can use both kinds. Only the own objects show when the branch began and
// ended.
type Branch struct {
	// ID is unique within the repository.
	ID      string
	Cluster string
	Number  int
	// Backups and Deltas are sorted by revision, and include the inherited objects.
	Backups []format.Manifest
	Deltas  []format.Delta
	// End is the newest state that the branch's own objects record.
	End format.End

	summary    summary
	firstMarks firstMarks
	// firstDelta is the oldest own delta, even if the catalog omits it. It is zero if there is none.
	firstDelta format.Delta
}

// summary holds the facts about a branch that Replaces needs. Choosing a branch compares every pair of branches, and
// each branch may have inherited nearly all objects of the cluster, so a comparison must not visit those objects.
type summary struct {
	// key identifies the branch in Manifest.Replaces. Unlike Branch.ID, it never has a suffix.
	key string
	// ownBackups points into Branch.Backups.
	ownBackups []*format.Manifest
	// abandoned is the set of clusters that any own or inherited backup lists as abandoned.
	abandoned map[string]bool
	// lastVersion is the highest cluster version of any own or inherited object.
	lastVersion version.Version
	// began is the time that Beginning returns. lastActive is the time of the end, or of a later own backup.
	began, lastActive time.Time
	// isGuest is Catalog.isGuest. takenOver is Ownership.Ends if the branch's cluster is the owner.
	isGuest   bool
	takenOver map[string]format.End
}

// summarize computes the summary of a branch whose other fields are complete.
func (b *Branch) summarize() summary {
	s := summary{
		key:        format.BranchID(b.Cluster, b.Number),
		abandoned:  map[string]bool{},
		lastActive: b.End.Time,
	}
	_, s.began = b.Beginning()

	for i := range b.Backups {
		m := &b.Backups[i]
		s.lastVersion = max(s.lastVersion, m.Version)
		for _, cluster := range m.Abandoned {
			s.abandoned[cluster] = true
		}
		if m.Branch != b.Number {
			continue
		}

		s.ownBackups = append(s.ownBackups, m)
		if m.Started.After(s.lastActive) {
			s.lastActive = m.Started
		}
	}

	for _, d := range b.Deltas {
		s.lastVersion = max(s.lastVersion, d.Version)
	}
	return s
}

// findEnd computes End from the branch's own objects. The deltas are sorted, so the last delta gives the end, unless a
// backup is newer. A delta without marks has no time, and keeps the time of the delta before it.
func (b *Branch) findEnd() format.End {
	var end format.End
	for _, d := range b.OwnDeltas() {
		earlier := end.Time
		end = d.BranchEnd()
		if end.Time.IsZero() {
			end.Time = earlier
		}
	}

	for _, m := range b.OwnBackups() {
		if m.BranchEnd().Exceeds(end) {
			end = m.BranchEnd()
		}
	}
	return end
}

// hasBorrowedTime reports whether the time of End may belong to another history than its revision. That is the case if
// the last delta has no marks, and an earlier delta was stored after it, for example by a copy of the cluster.
func (b *Branch) hasBorrowedTime() bool {
	deltas := b.OwnDeltas()
	if len(deltas) == 0 {
		return false
	}

	last := deltas[len(deltas)-1]
	isStoredLater := func(d format.Delta) bool { return d.Stored.After(last.Stored) }
	return last.Until == 0 && slices.ContainsFunc(deltas, isStoredLater)
}

// OwnBackups returns the backups that were taken in this branch, without the inherited backups.
func (b *Branch) OwnBackups() []format.Manifest {
	return filter(b.Backups, func(m *format.Manifest) bool { return m.Branch == b.Number })
}

// OwnDeltas returns the deltas that were written to this branch, without the inherited deltas.
func (b *Branch) OwnDeltas() []format.Delta {
	return filter(b.Deltas, func(d *format.Delta) bool { return d.Branch == b.Number })
}

// filter returns a copy of the elements that match. It allocates no room for the other elements.
func filter[T any](all []T, matches func(*T) bool) []T {
	count := 0
	for i := range all {
		if matches(&all[i]) {
			count++
		}
	}

	matching := make([]T, 0, count)
	for i := range all {
		if matches(&all[i]) {
			matching = append(matching, all[i])
		}
	}
	return matching
}

// Beginning returns the earliest revision and the earliest time that the branch's own objects record.
func (b *Branch) Beginning() (revision int64, began time.Time) {
	revision, began = b.End.Revision, b.End.Time
	for _, m := range b.OwnBackups() {
		revision = min(revision, m.Revision)
		if m.Started.Before(began) {
			began = m.Started
		}
	}

	for _, d := range b.OwnDeltas() {
		revision = min(revision, d.Start.Revision)
		if d.From != 0 && format.Second(d.From).Before(began) {
			began = format.Second(d.From)
		}
	}

	return revision, began
}

// LastStored returns when the branch's newest object was written, according to the object store's clock.
func (b *Branch) LastStored() time.Time {
	var times []time.Time
	for _, m := range b.OwnBackups() {
		times = append(times, m.Stored)
	}
	for _, d := range b.OwnDeltas() {
		times = append(times, d.Stored)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// Replaces reports whether b supersedes other as the source of the newest state.
//
// Comparing the two ends is not enough. In the example at Branch, branch 2 is the newer one although it ends at a lower
// revision. The first backup of each branch therefore records where all related branches ended at that time
// (Manifest.Replaces). The result depends on what happened to other afterwards:
//
//	other has not grown since    b replaces other
//	other has grown              neither replaces the other: both were live, so the user must choose
//
// A user can override that rule with an in-place restore, which "abandons" the old cluster for the new one. The new
// cluster then replaces the old cluster even if the old cluster uploads later. If each cluster has abandoned the other,
// the normal rule applies.
//
// A guest replaces no cluster that has owned the location. If neither branch replaces the other, a takeover decides.
func (b *Branch) Replaces(other *Branch) bool {
	if b.summary.isGuest && !other.summary.isGuest {
		return false
	}

	abandoned, wasAbandoned := b.hasAbandoned(other.Cluster), other.hasAbandoned(b.Cluster)
	if abandoned != wasAbandoned { // exactly one of the two has abandoned the other, and that one wins
		return abandoned
	}
	return b.Follows(other) || (b.hasTakenOver(other) && !other.Follows(b))
}

// hasAbandoned reports whether a user replaced the given cluster with b's cluster.
func (b *Branch) hasAbandoned(cluster string) bool { return b.summary.abandoned[cluster] }

// Follows reports whether b started after other had ended.
func (b *Branch) Follows(other *Branch) bool {
	backups := b.summary.ownBackups
	if len(backups) == 0 { // b's first backup is still in progress, so only the branch numbers give an order
		return b.Cluster == other.Cluster && b.Number > other.Number
	}

	return slices.ContainsFunc(backups, other.isReplacedBy) || b.isDowngradeOf(other)
}

// isDowngradeOf reports whether b began after other had ended, at an earlier cluster version. This happens if a user
// undoes a finalized upgrade by restoring a backup with the previous release. That release cannot read the last objects
// of other, so it has recorded too early an end, and only the clocks can tell the order.
func (b *Branch) isDowngradeOf(other *Branch) bool {
	backups := b.summary.ownBackups
	if len(backups) == 0 || other.summary.lastVersion <= backups[0].Version {
		return false
	}
	return other.End.Time.Before(b.summary.began)
}

// isReplacedBy reports whether the backup m recorded the end of b, and b has not grown since.
func (b *Branch) isReplacedBy(m *format.Manifest) bool {
	end, recorded := m.Replaces[b.summary.key]

	if !recorded && b.wasHiddenFrom(m) {
		return !b.End.Time.After(m.Started) // there is no recorded end, so rely on the clocks
	}

	grown := b.hasGrownSince(end)
	return recorded && !grown
}

// wasHiddenFrom reports whether b was too old for the backup m to record its end.
//
// A catalog contains only a cluster's last MaxBranches branches. For example, the first backup of branch 300 records
// only the branches 44 to 299. After those are pruned, the branches 1 to 43 become visible again. No backup has
// recorded the end of branch 43, but it must not be mistaken for the newest branch.
func (b *Branch) wasHiddenFrom(m *format.Manifest) bool {
	return b.Cluster == m.ClusterID && b.Number < m.Branch-MaxBranches && len(m.Replaces) >= MaxBranches
}

// hasGrownSince reports whether b has a later revision, later users, a later time or a later backup than end.
func (b *Branch) hasGrownSince(end format.End) bool {
	return b.End.Exceeds(end) || b.summary.lastActive.After(end.Time)
}

// recordEnd adds b's end to ends, which becomes Manifest.Replaces. Pruning must never make a branch appear to have
// grown beyond its recorded end. That leads to two choices:
//
//   - The entry gets the latest time of any own object, not only of the last object, which may be pruned.
//   - Histories with the same branch number share one entry, with the latest of their ends. Their IDs differ in a
//     suffix, but that suffix changes when objects are pruned.
func (b *Branch) recordEnd(ends map[string]format.End) {
	end := ends[b.summary.key]
	times := []time.Time{end.Time}
	for _, m := range b.OwnBackups() {
		times = append(times, m.Started)
	}
	for _, d := range b.OwnDeltas() {
		times = append(times, d.BranchEnd().Time)
	}

	if b.End.Exceeds(end) {
		end = b.End
	}
	end.Time = slices.MaxFunc(times, time.Time.Compare)
	ends[b.summary.key] = end
}

// Replay measures the work that remains for a restore after it has loaded the backup Base.
type Replay struct {
	Base format.Manifest
	// Deltas is the number of deltas that contain anything newer than Base.
	Deltas int
	// Bytes is the uncompressed size of the events that the restore reads.
	Bytes int64

	// reached is the last revision that Bytes includes.
	reached int64
}

// Add counts the next deltas of Base's branch. Like Chain, it skips the events of a delta that does not extend beyond
// the earlier deltas.
func (r *Replay) Add(deltas ...format.Delta) {
	for _, d := range deltas {
		if !d.Precedes(r.Base) {
			r.Deltas++
		}
		if d.End.Revision > max(r.Base.Revision, r.reached) {
			r.Bytes += int64(d.EventBytes)
			r.reached = d.End.Revision
		}
	}
}

// Replay measures the replay from the newest intact backup to the end of the branch. It does not check for gaps.
func (b *Branch) Replay() Replay {
	var r Replay
	for _, m := range b.Backups {
		if m.Intact() {
			r.Base = m
		}
	}

	r.Add(b.Deltas...)
	return r
}

// replacementOf returns the first of the branches that replaces b, or nil if there is none.
func replacementOf(b *Branch, branches []*Branch) *Branch {
	for _, other := range branches {
		if other != b && other.Replaces(b) {
			return other
		}
	}
	return nil
}

// Unreplaced returns the branches that none of the others replaces.
func Unreplaced(branches []*Branch) []*Branch {
	return slices.DeleteFunc(slices.Clone(branches), func(b *Branch) bool { return replacementOf(b, branches) != nil })
}

// Chain returns the deltas to replay, in order, to get from revision from to revision to. deltas must be sorted. They
// can overlap, because a new leader may upload the same revisions again. reached is the last revision in the chain. It
// is less than to if the archive has a gap or ends too early.
func Chain(deltas []format.Delta, from, to int64) (chain []format.Delta, reached int64) {
	reached = from
	for _, d := range deltas {
		continues := d.Start.Revision <= reached && d.End.Revision > reached
		if continues && reached < to {
			chain = append(chain, d)
			reached = d.End.Revision
		}
	}
	return chain, reached
}

// intactDeltas returns the deltas that have no known damage.
func (b *Branch) intactDeltas() []format.Delta {
	return slices.DeleteFunc(slices.Clone(b.Deltas), func(d format.Delta) bool { return !d.Intact() })
}

// Range is a contiguous range of restorable states: a backup, and the deltas that continue it without a gap.
type Range struct {
	First, Last int64
	// From is the time of the backup, and Until is the time of the last state.
	From, Until time.Time
	// FirstMark is the first time after From that the branch has marked, or zero if there is none.
	FirstMark time.Time
}

// Ranges returns the ranges that are restorable according to the listing, oldest first. Each gap in the archive ends a
// range, and the next backup starts a new range. For example, with backups at 10, 15 and 40, and the deltas 11-20 and
// 31-50, the ranges are 10 to 20 and 40 to 50.
func (b *Branch) Ranges() []Range {
	deltas := b.intactDeltas()

	var ranges []Range
	for _, m := range b.Backups {
		if m.Suspect {
			continue
		}
		if n := len(ranges); n == 0 || m.Revision > ranges[n-1].Last {
			r := rangeFrom(m, deltas)
			r.FirstMark = b.firstMarks.after(m, b.Number)
			ranges = append(ranges, r)
		}

		// A backup at the range's last revision shows that this state was still current at a later time.
		current := &ranges[len(ranges)-1]
		if m.Revision == current.Last && m.Started.After(current.Until) {
			current.Until = m.Started
		}
	}
	return ranges
}

// LastMark returns the latest time in r that a point-in-time restore accepts, or zero if the listing shows no such
// time. It can differ from r.Until, which may be the time of a backup rather than a mark.
func (b *Branch) LastMark(r Range) time.Time {
	for _, d := range slices.Backward(b.OwnDeltas()) {
		isInRange := r.First <= d.Start.Revision && d.End.Revision <= r.Last
		if isInRange && d.Intact() && format.Second(d.Until).After(r.From) {
			return format.Second(d.Until)
		}
	}
	return time.Time{}
}

// minUnmarked is the shortest period that Unmarked reports. An election leaves a few seconds unmarked.
const minUnmarked = 10 * time.Second

// Unmarked returns the periods within r that have no marks, for example because the cluster was stopped. Each is given
// by the marks before and after it. Their states can be restored by revision, but not reliably by time.
func (b *Branch) Unmarked(r Range) (periods [][2]time.Time) {
	last := r.FirstMark
	for _, d := range b.OwnDeltas() {
		from, until := format.Second(d.From), format.Second(d.Until)
		if d.From == 0 || last.IsZero() || !until.After(last) || from.After(r.Until) {
			continue
		}

		if from.Sub(last) >= minUnmarked {
			periods = append(periods, [2]time.Time{last, from})
		}
		last = until
	}
	return periods
}

// rangeFrom returns the range that starts at the backup m.
func rangeFrom(m format.Manifest, deltas []format.Delta) Range {
	r := Range{First: m.Revision, Last: m.Revision, From: m.Started, Until: m.Started}
	for _, d := range deltas {
		if !d.Covers(r.Last) {
			continue
		}
		r.Last = d.End.Revision

		// A delta that ends at the backup's revision may be older than the backup.
		isLater := r.Last > m.Revision || format.Second(d.Until).After(m.Started)
		// d.Until is the time of the delta's last mark, or 0 if it has none.
		if d.Until != 0 && isLater {
			r.Until = format.Second(d.Until)
		}
	}
	return r
}

// String describes the restorable revisions and times in one line.
func (b *Branch) String() string {
	ranges := b.Ranges()
	if len(ranges) == 0 {
		return fmt.Sprintf("branch %s has no usable backup", b.ID)
	}

	const maxShown = 2
	var texts []string
	if hidden := len(ranges) - maxShown; hidden > 0 {
		texts = append(texts, fmt.Sprintf("older backups (%d)", hidden))
		ranges = ranges[hidden:]
	}
	for _, r := range ranges {
		texts = append(texts, r.String())
	}

	text := fmt.Sprintf("branch %s has %s", b.ID, strings.Join(texts, " and ")) + b.describeDamagedTimes()
	if salvage := b.Salvage(); salvage != nil {
		text += ", salvaged with " + salvage.Summary()
	}
	return text
}

// Salvage returns the loss report if the branch consists of a salvaged backup, and nil otherwise. A salvaged backup has
// a cluster ID that no member uses, so its branch contains no other objects.
func (b *Branch) Salvage() *format.Salvage {
	if len(b.Backups) == 0 {
		return nil
	}
	return b.Backups[0].Salvage
}

// String describes the range's revisions and times.
func (r Range) String() string {
	if r.First == r.Last && format.Time(r.From) == format.Time(r.Until) {
		return fmt.Sprintf("revision %d (a backup of %s)", r.First, format.Time(r.From))
	}

	p := r.Period()
	return fmt.Sprintf("revisions %d to %d (%s to %s)", p.First, p.Last, format.Time(p.From), format.Time(p.Until))
}

// Period returns the range from its first restorable time on, or from its backup if it has no such time.
func (r Range) Period() format.Period {
	p := format.Period{First: r.First, Last: r.Last, From: r.From, Until: r.Until}
	if !r.FirstMark.IsZero() && !r.FirstMark.After(r.Until) {
		p.From = r.FirstMark
	}
	return p
}

// RunStart returns the earliest revision from which the archive leads to the revision to without a gap. It considers
// only intact deltas that are encrypted to the repository's current recipients.
func (r Repository) RunStart(b *Branch, to int64) int64 {
	recipients := format.RecipientsSum(r.Keys.Recipients)
	start := to
	for _, d := range slices.Backward(b.intactDeltas()) {
		if d.Covers(start) && d.RecipientsSum == recipients {
			start = d.Start.Revision
		}
	}
	return start
}

// HasBackupSince reports whether b has an intact own backup at or after the given revision that each of the
// repository's recipients can decrypt.
func (r Repository) HasBackupSince(b *Branch, revision int64) bool {
	return slices.ContainsFunc(b.OwnBackups(), func(m format.Manifest) bool {
		return m.Revision >= revision && !m.Suspect && m.ReadableBy(r.Keys.Recipients)
	})
}
