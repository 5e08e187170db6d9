package catalog

import (
	"fmt"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// Unused describes the data of the lineage that is or may be newer than the restored state, which has a time and a
// version of its users and roles.
func (way *Route) Unused(restored time.Time, authVersion uint64) []string {
	notes := way.alternativesToSalvage()
	end := way.Branch.End
	switch {
	case end.Revision > way.Revision:
		notes = append(notes, fmt.Sprintf("branch %s continues up to revision %d of %s",
			way.Branch.ID, end.Revision, format.Time(end.Time)))
	case end.AuthVersion > authVersion:
		notes = append(notes,
			fmt.Sprintf("branch %s has newer users and roles, as of %s", way.Branch.ID, format.Time(end.Time)))
	}

	// A writer that cannot read the newest backup does not notice a rollback, and continues the branch. The time alone
	// does not show that: the last writes of a delta follow its last mark, and a backup may begin between the two.
	deltas := way.Branch.OwnDeltas()
	isLater := func(m format.Manifest) bool {
		storedLater := func(s format.Delta) bool { return s.Stored.After(m.Stored) }
		return m.Revision < way.Revision && m.Started.After(end.Time) && !slices.ContainsFunc(deltas, storedLater)
	}
	if i := slices.IndexFunc(way.Branch.Backups, isLater); i >= 0 {
		m := way.Branch.Backups[i]
		notes = append(notes, fmt.Sprintf("backup %s was taken at %s, but has the lower revision %d, "+
			"for example after a rollback",
			m.Name, format.Time(m.Started), m.Revision))
	}

	for _, b := range way.lineage() {
		if note := way.describeOther(b); note != "" && !way.isGivenUp(b, restored) {
			notes = append(notes, note)
		}
	}

	for _, c := range way.all {
		if c.lineage == way.catalog.lineage {
			notes = append(notes, c.unusable(restored)...)
			continue
		}
		if len(c.Branches) == 0 { // it may be the cluster that was meant, however old it is
			notes = append(notes, c.unusable(time.Time{})...)
			continue
		}

		// A snapshot file does not name its cluster.
		if revision, began := c.Branches[0].Beginning(); revision >= way.Revision && began.After(end.Time) {
			notes = append(notes, fmt.Sprintf("cluster %s began at %s, perhaps from a snapshot file of this cluster",
				c.Cluster, format.Time(began)))
		}
	}
	return notes
}

// alternativesToSalvage describes the branches that may be a better choice than a salvaged backup: those of the damaged
// cluster and its successors that reach a higher revision, or all of them if the salvaged state may never have existed.
// They are in another lineage, so nothing else reports them. A person must know about them before a restore in place,
// because they expire like any other replaced branch afterwards.
func (way *Route) alternativesToSalvage() (notes []string) {
	salvage := way.Branch.Salvage()
	if salvage == nil {
		return nil
	}

	related := slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.lineage == way.catalog.lineage || !c.isInLineageOf(salvage.Cluster)
	})
	for _, b := range unreplaced(branchesOf(related)) {
		if salvage.Inconsistent || b.End.Revision > way.Revision {
			notes = append(notes, fmt.Sprintf("%v, and may have data that the salvaged backup lacks", b))
		}
	}
	return notes
}

// isGivenUp reports whether a person has already decided to do without a branch of another cluster. Every restore in
// place leaves such a branch. It matters again only if it got writes afterwards, and is newer than the restored state.
func (way *Route) isGivenUp(b *Branch, restored time.Time) bool {
	if b.Cluster == way.Branch.Cluster {
		return false
	}
	if isAbandoned(b.Cluster, way.all) && !b.End.Time.After(restored) {
		return true
	}

	givesUp := func(m format.Manifest) bool {
		end := m.Replaces[format.BranchID(b.Cluster, b.Number)]
		return m.ClusterID != b.Cluster && len(m.Abandoned) > 0 && end.Revision >= b.End.Revision
	}
	return slices.ContainsFunc(way.lineage(), func(other *Branch) bool {
		return slices.ContainsFunc(other.Backups, givesUp)
	})
}

// describeOther describes a branch of the lineage; "" if it is the route's, or if the route's continues all its writes.
//
// A successor continues the end of a branch, or an earlier state, or a later state that only a survivor had:
//
//	branch A-1 ends at  B began from  the restore of B reports
//	100                 100 or 105    nothing
//	100                 10            A-1
func (way *Route) describeOther(b *Branch) string {
	if b == way.Branch {
		return ""
	}
	end := fmt.Sprintf("up to revision %d of %s", b.End.Revision, format.Time(b.End.Time))
	if !way.descendsFrom(b.Cluster) || !way.Branch.Replaces(b) {
		return fmt.Sprintf("branch %s has another history, %s", b.ID, end)
	}

	successor, inherited := way.successorOf(b.Cluster)
	siblings := slices.DeleteFunc(way.lineage(), func(other *Branch) bool {
		return other.Cluster != b.Cluster || other == b
	})
	endsAlike := func(other *Branch) bool { return other.End.Revision == inherited }
	fitsBetter := func(other *Branch) bool { return other.End.Revision >= inherited || other.Number > b.Number }

	switch {
	case inherited == 0:
		return fmt.Sprintf("branch %s may have writes that are missing from cluster %s, %s", b.ID, successor, end)
	case b.End.Revision == inherited && !slices.ContainsFunc(siblings, endsAlike):
		return ""
	case b.End.Revision < inherited && !slices.ContainsFunc(siblings, fitsBetter):
		return ""
	}
	return fmt.Sprintf("branch %s has writes %s, but cluster %s began from revision %d of that cluster",
		b.ID, end, successor, inherited)
}

// successorOf returns the next cluster after one of the route's ancestors, and its Manifest.Inherited. That is 0 if the
// successor has no usable backup.
func (way *Route) successorOf(ancestor string) (successor string, inherited int64) {
	lineage := slices.Concat([]string{way.catalog.Cluster}, way.catalog.ancestors)
	successor = lineage[slices.Index(way.catalog.ancestors, ancestor)]

	for _, b := range branchesOf(way.all) {
		if b.Cluster == successor && len(b.Backups) > 0 {
			return successor, b.Backups[0].Inherited
		}
	}
	return successor, 0
}

// unusable describes the objects that may have a state after a time, but cannot be read or trusted.
func (c *Catalog) unusable(after time.Time) []string {
	var notes []string
	if c.ignored() > 0 {
		notes = append(notes, fmt.Sprintf("%d backups and %d deltas of cluster %s are not signed by the given keys",
			len(c.untrusted), c.untrustedDeltas, c.Cluster))
	}

	if c.unlisted != nil {
		notes = append(notes, fmt.Sprintf("cluster %s cannot be listed: %v", c.Cluster, c.unlisted))
	}

	after = after.Truncate(time.Second) // the clock of the store may have whole seconds
	for _, u := range c.unreadable {
		if !u.stored.Before(after) {
			notes = append(notes, fmt.Sprintf("backup %s of cluster %s cannot be read: %v", u.name, c.Cluster, u.err))
		}
	}
	if c.unknownDelta.Name != "" && !c.unknownDelta.Modified.Before(after) {
		notes = append(notes, c.describeUnknownDelta())
	}

	for _, o := range c.orphans {
		if format.IsSnapshot(o.Name) && !o.Modified.Before(after) {
			notes = append(notes, fmt.Sprintf("snapshot %s of cluster %s has no manifest", o.Name, c.Cluster))
		}
	}

	return notes
}
