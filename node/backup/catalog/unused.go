package catalog

import (
	"fmt"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// A restore can succeed even though the location contains newer data. This file produces the warnings about such data,
// so that the user notices if the restore has returned less than it could have.
//
// A lineage is a cluster together with the clusters that were restored or recovered from it. A Route is the plan for
// one restore: it restores route.Revision of route.Branch. route.catalog lists the objects of that branch's cluster,
// and route.all holds the catalogs of all clusters.
//
// For example, a restore of revision 100 of branch A-1 (the first branch of cluster A) warns in these cases:
//
//	the location also holds                                              reported by
//	deltas of A-1 up to revision 120                                     laterStateNotes
//	a more recent backup of A-1 with revision 40                         rollbackNotes
//	branch A-2, or branch B-1 of a cluster that was restored from A      otherBranchNotes
//	a more recent backup that cannot be read                             describeUnusable
//	an unrelated cluster that began after A-1 ended, at revision 100     otherClusterNotes

// Unused returns a warning for each piece of data that the restore does not use, and that is or may be newer than the
// restored state. restored and authVersion are the time of that state and the version of its users and roles.
func (route *Route) Unused(restored time.Time, authVersion uint64) []string {
	return slices.Concat(
		route.alternativesToSalvage(),
		route.laterStateNotes(authVersion),
		route.rollbackNotes(),
		route.otherBranchNotes(restored),
		route.otherClusterNotes(restored),
	)
}

// laterStateNotes warns if the restored branch continues after the restored state. A change of users or roles does not
// create a revision, so it is checked separately.
func (route *Route) laterStateNotes(authVersion uint64) []string {
	end := route.Branch.End
	switch {
	case end.Revision > route.Revision:
		return []string{fmt.Sprintf("branch %s continues up to revision %d of %s",
			route.Branch.ID, end.Revision, format.Time(end.Time))}
	case end.AuthVersion > authVersion:
		return []string{
			fmt.Sprintf("branch %s has newer users and roles, as of %s", route.Branch.ID, format.Time(end.Time)),
		}
	}
	return nil
}

// rollbackNotes warns about a backup of the restored branch that is more recent than the branch's end, but has a lower
// revision. A rollback normally starts a new branch. However, a writer that cannot read the newest backup does not
// notice the rollback, and continues the old branch.
func (route *Route) rollbackNotes() []string {
	deltas := route.Branch.OwnDeltas()
	for _, m := range route.Branch.Backups {
		if m.Revision >= route.Revision || !m.Started.After(route.Branch.End.Time) {
			continue
		}

		// End.Time is only the time of the last mark, and a delta can hold writes after its last mark. If a delta was
		// stored after the backup, those writes explain the higher revision without a rollback.
		if slices.ContainsFunc(deltas, func(d format.Delta) bool { return d.Stored.After(m.Stored) }) {
			continue
		}

		return []string{fmt.Sprintf("backup %s was taken at %s, but has the lower revision %d, "+
			"for example after a rollback",
			m.Name, format.Time(m.Started), m.Revision)}
	}
	return nil
}

// otherBranchNotes warns about the other branches of the restored lineage.
func (route *Route) otherBranchNotes(restored time.Time) (notes []string) {
	successors := route.traceSources()
	for _, b := range route.lineage() {
		note, isKnown := route.describeSource(b, successors[b])
		if !isKnown {
			note = route.describeOther(b)
		}
		if note != "" && !route.wasDiscarded(b, restored) {
			notes = append(notes, note)
		}
	}
	return notes
}

// traceSources follows the restored data back through the branches that it has come from, as far as they are
// unambiguous. It maps each of them to the branch that began from it. Every promotion of a standby starts a branch, so
// after switchovers the data has passed through A-1, B-1, A-2, B-2 and so on.
func (route *Route) traceSources() (successors map[*Branch]*Branch) {
	lineage := route.lineage()
	successors = map[*Branch]*Branch{}
	for queue := []*Branch{route.Branch}; len(queue) > 0; queue = queue[1:] {
		for _, source := range queue[0].sourcesAmong(lineage) {
			if source != route.Branch && successors[source] == nil {
				successors[source] = queue[0]
				queue = append(queue, source)
			}
		}
	}
	return successors
}

// sourcesAmong returns the branches that b's cluster took its data from, or nil if that is ambiguous. There are several
// only if they end with the same writes, for example after switchovers of an idle cluster.
func (b *Branch) sourcesAmong(branches []*Branch) (sources []*Branch) {
	m := b.firstOwnBackup()
	if len(m.Ancestors) == 0 || m.Inherited == 0 {
		return nil
	}

	for _, other := range branches {
		_, existed := m.Replaces[other.summary.key]
		hadRevision := other.firstOwnBackup().Inherited <= m.Inherited && m.Inherited <= other.End.Revision
		if other.Cluster != m.Ancestors[0] || !existed || !hadRevision {
			continue
		}
		if len(sources) > 0 && sources[0].End.Position != other.End.Position {
			return nil
		}
		sources = append(sources, other)
	}
	return sources
}

// firstOwnBackup returns the first backup that was taken in b, or an empty manifest.
func (b *Branch) firstOwnBackup() *format.Manifest {
	if len(b.summary.ownBackups) == 0 {
		return &format.Manifest{}
	}
	return b.summary.ownBackups[0]
}

// describeSource is like describeOther for a branch b that successor began from. isKnown is false if successor is nil,
// or if its beginning does not settle whether the restore has all of b.
func (route *Route) describeSource(b, successor *Branch) (note string, isKnown bool) {
	if successor == nil || b.summary.isGuest || !successor.Replaces(b) {
		return "", false
	}

	m := successor.firstOwnBackup()
	if b.End.Revision > m.Inherited {
		return describeLostWrites(b, successor.Cluster, m.Inherited), true
	}
	return "", b.End.Revision <= route.Revision && b.End.AuthVersion <= m.AuthVersion
}

// describeLostWrites returns the warning about a branch whose successor may not have begun from its end.
func describeLostWrites(b *Branch, successor string, inherited int64) string {
	return fmt.Sprintf("branch %s has writes up to revision %d of %s, "+
		"but cluster %s began from revision %d of that cluster",
		b.ID, b.End.Revision, format.Time(b.End.Time), successor, inherited)
}

// otherClusterNotes checks every cluster in the location for data that has no known place in the restored lineage.
func (route *Route) otherClusterNotes(restored time.Time) (notes []string) {
	for _, c := range route.all {
		// Within the lineage, an unusable object matters only if it could be newer than the restored state.
		if c.lineage == route.catalog.lineage {
			notes = append(notes, c.describeUnusable(restored)...)
			continue
		}

		// A cluster without any usable object could be the one that the user meant, no matter how old it is.
		if len(c.Branches) == 0 {
			notes = append(notes, c.describeUnusable(time.Time{})...)
			continue
		}

		if c.isGuest {
			notes = append(notes, route.describeOther(c.NewestBranch()))
			continue
		}

		// A cluster that looks unrelated could be a successor that was imported from a snapshot file. Such a file
		// contains no cluster ID, so no ancestor is recorded.
		revision, began := c.Branches[0].Beginning()
		if revision >= route.Revision && began.After(route.Branch.End.Time) {
			notes = append(notes, fmt.Sprintf("cluster %s began at %s, perhaps from a snapshot file of this cluster",
				c.Cluster, format.Time(began)))
		}
	}
	return notes
}

// alternativesToSalvage applies if the restore uses a backup that was salvaged from a damaged member. It describes the
// branches of the damaged cluster and its successors that may be a better choice, because they reach a higher revision.
// If the salvaged state may never have existed (Inconsistent), it describes all of their branches.
//
// Those branches are in a different lineage, so no other check reports them. The user must learn about them before an
// in-place restore, because afterwards they expire like any other replaced branch.
func (route *Route) alternativesToSalvage() (notes []string) {
	salvage := route.Branch.Salvage()
	if salvage == nil {
		return nil
	}

	related := slices.DeleteFunc(slices.Clone(route.all), func(c *Catalog) bool {
		return c.lineage == route.catalog.lineage || !c.isInLineageOf(salvage.Cluster)
	})
	for _, b := range Unreplaced(BranchesOf(related)) {
		if salvage.Inconsistent || b.End.Revision > route.Revision {
			notes = append(notes, fmt.Sprintf("%v, and may have data that the salvaged backup lacks", b))
		}
	}
	return notes
}

// wasDiscarded reports whether the user has already chosen to discard the data of branch b, so that b needs no warning.
// That choice is an in-place restore, which "abandons" the old cluster and replaces it with a new cluster. A branch of
// an abandoned cluster counts as discarded in two cases:
//
//  1. It ended no later than the restored state.
//  2. It has received no writes since the in-place restore.
func (route *Route) wasDiscarded(b *Branch, restored time.Time) bool {
	if b.Cluster == route.Branch.Cluster {
		return false
	}
	if isAbandoned(b.Cluster, route.all) && !b.End.Time.After(restored) {
		return true
	}

	// Case 2. The new cluster's backups list the abandoned clusters in Abandoned. They also record in Replaces where
	// each old branch ended at the time.
	discards := func(m format.Manifest) bool {
		end := m.Replaces[format.BranchID(b.Cluster, b.Number)]
		return m.ClusterID != b.Cluster && len(m.Abandoned) > 0 && end.Revision >= b.End.Revision
	}
	return slices.ContainsFunc(route.lineage(), func(other *Branch) bool {
		return slices.ContainsFunc(other.Backups, discards)
	})
}

// describeOther returns a warning about b, which is a branch of the route's lineage. It returns "" if b is the route's
// own branch, or if the route's branch includes all of b's writes.
//
// The hard case is a branch of an ancestor. Suppose that cluster B succeeded cluster A. B's manifests record the
// revision of A that B started from, but not the branch. If A has several branches (siblings), B's source has to be
// inferred from their ends. A restore of B treats branch A-1, which ends at revision 100, as follows:
//
//	B started from  A-2 ends at     warning about A-1
//	100             no A-2          no: B continues A-1
//	105             no A-2          no: B was recovered from a member that had more than the archive
//	10              no A-2          yes: B lacks revisions 11 to 100
//	100             100             yes: B's source could be either branch
//	105             any revision    yes: A-2 is the later branch, and so the more likely source
//	unknown         any revision    yes
func (route *Route) describeOther(b *Branch) string {
	if b == route.Branch {
		return ""
	}
	end := fmt.Sprintf("up to revision %d of %s", b.End.Revision, format.Time(b.End.Time))
	if b.summary.isGuest {
		return fmt.Sprintf("branch %s has another history, %s, but its cluster has never owned the location", b.ID, end)
	}
	if !route.descendsFrom(b.Cluster) || !route.Branch.Replaces(b) {
		return fmt.Sprintf("branch %s has another history, %s", b.ID, end)
	}

	// b belongs to an ancestor. inherited is the column "B started from" in the table.
	successor, inherited := route.successorOf(b.Cluster)
	siblings := slices.DeleteFunc(route.lineage(), func(other *Branch) bool {
		return other.Cluster != b.Cluster || other == b
	})
	endsAtSameRevision := func(other *Branch) bool { return other.End.Revision == inherited }
	fitsBetter := func(other *Branch) bool { return other.End.Revision >= inherited || other.Number > b.Number }

	switch {
	case inherited == 0:
		return fmt.Sprintf("branch %s may have writes that are missing from cluster %s, %s", b.ID, successor, end)
	case b.End.Revision == inherited && !slices.ContainsFunc(siblings, endsAtSameRevision):
		return ""
	case b.End.Revision < inherited && !slices.ContainsFunc(siblings, fitsBetter):
		return ""
	}
	return describeLostWrites(b, successor, inherited)
}

// successorOf returns the cluster that directly followed the given ancestor of the route's cluster, and the revision
// that it started from (Manifest.Inherited). The revision is 0 if the successor has no usable backup.
func (route *Route) successorOf(ancestor string) (successor string, inherited int64) {
	// For cluster C with the ancestors [B A], the list is [C B A]. An ancestor's index in [B A] is therefore the index
	// of its successor in the list.
	lineage := slices.Concat([]string{route.catalog.Cluster}, route.catalog.ancestors)
	successor = lineage[slices.Index(route.catalog.ancestors, ancestor)]

	// A cluster that was promoted several times has inherited another revision in each branch.
	if m := route.Branch.firstOwnBackup(); m.ClusterID == successor {
		return successor, m.Inherited
	}
	for _, b := range BranchesOf(route.all) {
		if b.Cluster == successor && len(b.Backups) > 0 {
			return successor, b.Backups[0].Inherited
		}
	}
	return successor, 0
}

// describeUnusable describes the objects that cannot be read or trusted, and that may hold a state later than after.
func (c *Catalog) describeUnusable(after time.Time) []string {
	var notes []string
	if c.untrustedCount() > 0 {
		notes = append(notes, fmt.Sprintf("%d backups and %d deltas of cluster %s are not signed by the given keys",
			len(c.Untrusted), c.untrustedDeltas, c.Cluster))
	}

	if c.ListErr != nil {
		notes = append(notes, fmt.Sprintf("cluster %s cannot be listed: %v", c.Cluster, c.ListErr))
	}

	after = after.Truncate(time.Second) // the object store's times may be whole seconds
	for _, u := range c.Unreadable {
		if !u.Stored.Before(after) {
			notes = append(notes, fmt.Sprintf("backup %s of cluster %s cannot be read: %v", u.Name, c.Cluster, u.Err))
		}
	}
	notes = append(notes, c.describeUnknown(after)...)

	for _, o := range c.Orphans {
		if format.IsSnapshot(o.Name) && !o.Modified.Before(after) {
			notes = append(notes, fmt.Sprintf("snapshot %s of cluster %s has no manifest", o.Name, c.Cluster))
		}
	}

	return notes
}
