package catalog

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
)

// Branch is one history of a cluster. Within it, a revision identifies a state.
type Branch struct {
	// ID is unique in the repository.
	ID      string
	Cluster string
	Number  int
	// Backups and Deltas are sorted by revision. They include the objects of earlier branches from before this one
	// diverged.
	Backups []format.Manifest
	Deltas  []format.Delta
	End     format.End
}

// findEnd returns the end of the branch's own objects.
func (b *Branch) findEnd() format.End {
	var end format.End
	for _, s := range b.OwnDeltas() {
		earlier := end.Time
		end = s.BranchEnd()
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

// OwnBackups returns the backups that were taken in this branch.
func (b *Branch) OwnBackups() []format.Manifest {
	return slices.DeleteFunc(slices.Clone(b.Backups), func(m format.Manifest) bool { return m.Branch != b.Number })
}

// OwnDeltas returns the deltas that were written in this branch.
func (b *Branch) OwnDeltas() []format.Delta {
	return slices.DeleteFunc(slices.Clone(b.Deltas), func(s format.Delta) bool { return s.Branch != b.Number })
}

// Beginning returns the first revision that the branch itself has recorded, and its first time.
func (b *Branch) Beginning() (revision int64, began time.Time) {
	revision, began = b.End.Revision, b.End.Time
	for _, m := range b.OwnBackups() {
		revision = min(revision, m.Revision)
		if m.Started.Before(began) {
			began = m.Started
		}
	}

	for _, s := range b.OwnDeltas() {
		revision = min(revision, s.Start.Revision)
		if s.From != 0 && format.Second(s.From).Before(began) {
			began = format.Second(s.From)
		}
	}

	return revision, began
}

// lastStored returns when the branch's newest object was stored, by the clock of the store.
func (b *Branch) lastStored() time.Time {
	var times []time.Time
	for _, m := range b.OwnBackups() {
		times = append(times, m.Stored)
	}
	for _, s := range b.OwnDeltas() {
		times = append(times, s.Stored)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// Replaces reports whether this branch has taken the place of another one. A person's decision takes precedence over
// the order of the uploads, unless each cluster was abandoned for the other.
func (b *Branch) Replaces(other *Branch) bool {
	if abandoned := b.hasAbandoned(other.Cluster); abandoned != other.hasAbandoned(b.Cluster) {
		return abandoned
	}
	return b.follows(other)
}

// hasAbandoned reports whether a cluster was given up for the cluster of this branch.
func (b *Branch) hasAbandoned(cluster string) bool {
	return slices.ContainsFunc(b.Backups, func(m format.Manifest) bool { return slices.Contains(m.Abandoned, cluster) })
}

// follows reports whether this branch began after another one had ended.
func (b *Branch) follows(other *Branch) bool {
	backups := b.OwnBackups()
	if len(backups) == 0 { // its first backup is still being taken
		return b.Cluster == other.Cluster && b.Number > other.Number
	}

	return slices.ContainsFunc(backups, func(m format.Manifest) bool { return other.isReplacedBy(m) })
}

// isReplacedBy reports whether a backup has recorded the end of the branch, and the branch has not grown since.
func (b *Branch) isReplacedBy(m format.Manifest) bool {
	end, recorded := m.Replaces[format.BranchID(b.Cluster, b.Number)]

	// A catalog has only maxBranches branches of a cluster. So the first backup of branch 300 records 44 to 299. Once
	// those are pruned, 1 to 43 appear again. Nothing records the end of 43 then, but it must not look like the newest.
	wasHidden := b.Cluster == m.ClusterID && b.Number < m.Branch-maxBranches && len(m.Replaces) >= maxBranches
	if !recorded && wasHidden {
		return !b.End.Time.After(m.Started)
	}

	isLater := func(backup format.Manifest) bool { return backup.Branch == b.Number && backup.Started.After(end.Time) }
	grown := b.End.Exceeds(end) || b.End.Time.After(end.Time) || slices.ContainsFunc(b.Backups, isLater)
	return recorded && !grown
}

// recordEnd adds the branch to Manifest.Replaces. Histories with the same number share an entry, because their suffixes
// change when they are pruned. It has the latest time of any object, so that pruning never looks like growth.
func (b *Branch) recordEnd(ends map[string]format.End) {
	id := format.BranchID(b.Cluster, b.Number)
	end := ends[id]
	times := []time.Time{end.Time}
	for _, m := range b.OwnBackups() {
		times = append(times, m.Started)
	}
	for _, s := range b.OwnDeltas() {
		times = append(times, s.BranchEnd().Time)
	}

	if b.End.Exceeds(end) {
		end = b.End
	}
	end.Time = slices.MaxFunc(times, time.Time.Compare)
	ends[id] = end
}

// Replay is the work of a restore after it has loaded a backup.
type Replay struct {
	Base format.Manifest
	// Deltas is the number of deltas that the backup does not make unnecessary.
	Deltas int
	// Bytes is the size of the events that the restore reads, without compression.
	Bytes int64

	reached int64
}

// Add counts the next deltas of the backup's branch. Like Chain, it skips the events of a delta that ends no later
// than an earlier delta.
func (r *Replay) Add(deltas ...format.Delta) {
	for _, s := range deltas {
		if !s.Precedes(r.Base) {
			r.Deltas++
		}
		if s.End.Revision > max(r.Base.Revision, r.reached) {
			r.Bytes += int64(s.EventBytes)
			r.reached = s.End.Revision
		}
	}
}

// Replay returns the replay from the newest intact backup to the end of the branch. It does not look for gaps.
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

// replacementOf returns the first of some branches that replaces b; nil if none does.
func replacementOf(b *Branch, branches []*Branch) *Branch {
	for _, other := range branches {
		if other != b && other.Replaces(b) {
			return other
		}
	}
	return nil
}

// unreplaced returns the branches that none of the others replaces.
func unreplaced(branches []*Branch) []*Branch {
	return slices.DeleteFunc(slices.Clone(branches), func(b *Branch) bool { return replacementOf(b, branches) != nil })
}

// Chain returns the deltas that lead from one revision toward another, and the last revision in them.
func Chain(deltas []format.Delta, from, to int64) (chain []format.Delta, reached int64) {
	reached = from
	for _, s := range deltas {
		continues := s.Start.Revision <= reached && s.End.Revision > reached
		if continues && reached < to {
			chain = append(chain, s)
			reached = s.End.Revision
		}
	}
	return chain, reached
}

// intactDeltas returns those with which the listing shows nothing wrong.
func (b *Branch) intactDeltas() []format.Delta {
	return slices.DeleteFunc(slices.Clone(b.Deltas), func(s format.Delta) bool { return s.Suspect })
}

// Range is a range of states that can be restored: a backup, and the archive that continues it.
type Range struct {
	First, Last int64
	// From is the time of the backup, and Until the time of the last state.
	From, Until time.Time
}

// Ranges returns what can be restored as far as the listing shows, the oldest first. Gaps in the archive separate them.
func (b *Branch) Ranges() []Range {
	deltas := b.intactDeltas()

	var ranges []Range
	for _, m := range b.Backups {
		if m.Suspect {
			continue
		}
		if n := len(ranges); n == 0 || m.Revision > ranges[n-1].Last {
			ranges = append(ranges, rangeFrom(m, deltas))
		}

		current := &ranges[len(ranges)-1]
		if m.Revision == current.Last && m.Started.After(current.Until) {
			current.Until = m.Started
		}
	}
	return ranges
}

// LastMark returns the latest time in one of the branch's ranges that a Point can name; zero if the listing shows none.
// Range.Until may instead be the time of a backup.
func (b *Branch) LastMark(r Range) time.Time {
	for _, s := range slices.Backward(b.OwnDeltas()) {
		isInRange := r.First <= s.Start.Revision && s.End.Revision <= r.Last
		if isInRange && s.Intact() && format.Second(s.Until).After(r.From) {
			return format.Second(s.Until)
		}
	}
	return time.Time{}
}

// rangeFrom returns the range that begins with a backup.
func rangeFrom(m format.Manifest, deltas []format.Delta) Range {
	r := Range{First: m.Revision, Last: m.Revision, From: m.Started, Until: m.Started}
	for _, s := range deltas {
		if !s.Covers(r.Last) {
			continue
		}
		r.Last = s.End.Revision

		// A delta that ends at the backup may be older than the backup.
		isLater := r.Last > m.Revision || format.Second(s.Until).After(m.Started)
		if s.Until != 0 && isLater {
			r.Until = format.Second(s.Until)
		}
	}
	return r
}

// String says in one line which revisions and times can be restored.
func (b *Branch) String() string {
	ranges := b.Ranges()
	if len(ranges) == 0 {
		return fmt.Sprintf("branch %s has no usable backup", b.ID)
	}

	const maxShown = 2
	var texts []string
	if hidden := len(ranges) - maxShown; hidden > 0 {
		texts = append(texts, fmt.Sprintf("%d older backups", hidden))
		ranges = ranges[hidden:]
	}
	for _, r := range ranges {
		texts = append(texts, r.String())
	}

	text := fmt.Sprintf("branch %s has %s", b.ID, strings.Join(texts, " and "))
	if s := b.Salvage(); s != nil {
		text += ", salvaged with " + s.Summary()
	}
	return text
}

// Salvage returns what the branch lacks if it consists of a salvaged backup, and otherwise nil. A salvaged backup has a
// cluster ID that no member uses, so its branch has no other objects.
func (b *Branch) Salvage() *format.Salvage {
	if len(b.Backups) == 0 {
		return nil
	}
	return b.Backups[0].Salvage
}

// String names the revisions and the times.
func (r Range) String() string {
	if r.First == r.Last && format.Time(r.From) == format.Time(r.Until) {
		return fmt.Sprintf("revision %d (%s)", r.First, format.Time(r.From))
	}
	return fmt.Sprintf("revisions %d to %d (%s to %s)", r.First, r.Last, format.Time(r.From), format.Time(r.Until))
}

// RunStart returns the earliest revision from which the archive leads to another one without a gap, with deltas that
// are encrypted to the repository's recipients.
func (r Repository) RunStart(b *Branch, to int64) int64 {
	recipients := format.RecipientsSum(r.Keys.Recipients)
	start := to
	for _, s := range slices.Backward(b.intactDeltas()) {
		if s.Covers(start) && s.RecipientsSum == recipients {
			start = s.Start.Revision
		}
	}
	return start
}

// HasBackupSince reports whether a branch has an intact backup of its own at or after a revision, which the private key
// of any of the repository's recipients can read.
func (r Repository) HasBackupSince(b *Branch, revision int64) bool {
	return slices.ContainsFunc(b.OwnBackups(), func(m format.Manifest) bool {
		return m.Revision >= revision && !m.Suspect && m.ReadableBy(r.Keys.Recipients)
	})
}
