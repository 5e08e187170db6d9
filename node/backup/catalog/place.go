package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/kv"
)

// This file decides which branch a writer's backups and deltas belong to. A writer is a member that uploads them.
// Branches are numbered from 1. A Catalog is the listing of one cluster's branches.
//
// The writer continues the newest branch if its own store includes the end of that branch. Otherwise, for example after
// a rollback, it starts a new branch. Histories are compared by digests: the digest at a revision is a hash of all
// writes up to that revision. If the newest branch ends at revision 30:
//
//	the store                                      result
//	is at 40, and has the same digest at 30        continues the branch
//	is at 40, and has another digest at 30         starts a new branch
//	is at 20                                       starts a new branch
//	is at 40, and has purged its history at 30     continues the branch (see Place)
//
// For example, branch 1 ends at revision 30, and the cluster is rolled back to revision 20. The store is now behind
// revision 30, and later has another digest there, so it starts branch 2. The first backup of branch 2 records in
// Manifest.Replaces that branch 1 had ended at revision 30. Branch 2 thereby "replaces" branch 1, and a restore knows
// that branch 2 is the newest.
//
// Manifest.Replaces covers the whole lineage, which is a cluster together with all clusters that were restored or
// recovered from it.

// Head summarizes a store's current state and history, for comparison with the branches in a repository.
type Head struct {
	format.Position
	// AuthVersion is the version of the users and roles, which change without creating a revision.
	AuthVersion uint64 `json:"authVersion"`
	// Earlier holds the store's digests at selected earlier revisions.
	Earlier map[int64]format.Digest `json:"earlier,omitempty"`
	// FirstBranch is the lowest branch number that the store may write to (kv.Standby.Branch).
	FirstBranch int `json:"firstBranch,omitempty"`
}

// HeadOf returns the head of the view. Head.Earlier contains a digest for each revision in earlier that the view's
// history still includes. HeadOf returns an error if the store fails or ctx is done.
func HeadOf(ctx context.Context, view *kv.View, earlier []int64) (Head, error) {
	users, err := view.Auth()
	if err != nil {
		return Head{}, err
	}

	revisions := make([]kv.Revision, len(earlier))
	for i, revision := range earlier {
		revisions[i] = kv.Revision(revision)
	}
	sums, err := view.HistorySums(ctx, revisions)
	if err != nil {
		return Head{}, err
	}

	head := Head{
		Position:    format.PositionAt(view.Revision(), view.HistorySum()),
		AuthVersion: users.Version(),
		Earlier:     make(map[int64]format.Digest, len(sums)),
		FirstBranch: int(view.Standby().Branch),
	}
	for revision, sum := range sums {
		head.Earlier[int64(revision)] = format.PositionAt(revision, sum).Digest
	}
	return head, nil
}

// Includes reports whether p is known to be part of the store's history.
func (h Head) Includes(p format.Position) bool {
	digest, known := h.Earlier[p.Revision]
	return known && digest == p.Digest
}

// contradicts reports whether the store's history is known to differ from p at p's revision.
func (h Head) contradicts(p format.Position) bool {
	digest, known := h.Earlier[p.Revision]
	return known && digest != p.Digest
}

// isBehind reports whether b has writes, users or roles that are newer than the store's.
func (h Head) isBehind(b *Branch) bool {
	return h.Revision < b.End.Revision || h.AuthVersion < b.End.AuthVersion
}

// Placement identifies the branch that a store writes to.
type Placement struct {
	Number int
	// Branch is nil if the branch has no objects yet.
	Branch *Branch
	// Diverged is set if the branch is new because the repository contains a different history of the cluster.
	Diverged bool
}

// Place returns the branch that the store with the given head must write to. The head must have been read linearizably
// after the catalog was listed, and must include the digest at NewestEnd.
//
// If the store has already purged its history at the end of the newest branch, the digests cannot be compared, and the
// store continues that branch. Even if the histories differ, a restore cannot mix them: all new objects start at later
// revisions, so a gap separates them from the earlier objects.
func (c *Catalog) Place(head Head) Placement {
	return head.allow(c.place(func(b *Branch) bool { return !head.isBehind(b) && !head.contradicts(b.End.Position) }))
}

// allow returns p, or a new branch if the cluster was promoted after p's branch. That branch lacks the writes that the
// cluster has followed meanwhile, and another cluster's branch has replaced it.
func (h Head) allow(p Placement) Placement {
	if p.Number < h.FirstBranch || (p.Number == h.FirstBranch && p.Branch == nil) {
		return Placement{Number: h.FirstBranch}
	}
	return p
}

// maxUnverifiedNumber is the highest branch number that a writer adopts from objects whose signatures it cannot verify.
// Without a limit, a forged object could use up all branch numbers.
//
// No real cluster may reach the limit, because the numbering would then restart at 1. A catalog contains only the
// branches with the highest numbers, so a restore would miss the new branch and return an older state.
const maxUnverifiedNumber = 1 << 30

// place continues the highest-numbered branch, or starts a new branch after it. It continues the branch only if all
// other branches have been replaced, and if fits reports that the writer's history matches the branch.
func (c *Catalog) place(fits func(*Branch) bool) Placement {
	// c.unverified is set if the writer's key has not signed any object yet, for example after a key change. It is the
	// same catalog, listed without verifying signatures. Take only the branch number from it, so that the numbering
	// continues, but a forged object can influence nothing else.
	if c.unverified != nil {
		if p := c.unverified.place(fits); p.Number <= maxUnverifiedNumber {
			return Placement{Number: p.Number, Diverged: p.Diverged}
		}
	}
	if len(c.Branches) == 0 {
		return Placement{Number: 1}
	}

	last := c.Branches[len(c.Branches)-1]
	newest := Unreplaced(c.Branches)
	if len(newest) == 1 && newest[0] == last && fits(last) {
		return Placement{Number: last.Number, Branch: last}
	}
	return Placement{Number: last.Number + 1, Diverged: true}
}

// PlaceBackup sets the fields of m that identify its branch and the branches that it replaces. stoppedAt is the time of
// the last write if the backup comes from a stopped member, and zero otherwise. diverged is Placement.Diverged.
// PlaceBackup returns an error if the object store fails.
func (r Repository) PlaceBackup(
	ctx context.Context, c *Catalog, head Head, stoppedAt time.Time, m *format.Manifest,
) (diverged bool, err error) {
	stopped := !stoppedAt.IsZero()
	placement := c.Place(head)
	if stopped {
		placement = head.allow(c.place(func(b *Branch) bool { return head.mayBeIn(b, stoppedAt) }))
	}
	m.Branch = placement.Number

	// Carry over the abandoned clusters from earlier backups. The --abandoned-clusters flag lists only the last few
	// IDs, and a backup of a stopped member has none.
	m.Abandoned = union(m.Abandoned, c.abandoned)
	m.Predecessors = c.predecessors

	// Set m.Replaces, which describes the moment at which the branch started. The branch's first backup computes it,
	// and later backups copy it. OwnBackups omits the backups that the branch has inherited from an earlier branch,
	// because their Replaces describes that earlier branch.
	var earlier []format.Manifest
	if placement.Branch != nil {
		earlier = placement.Branch.OwnBackups()
	}
	switch {
	case len(earlier) > 0:
		previous := earlier[len(earlier)-1]
		m.Replaces = previous.Replaces
		if previous.Version < m.Version {
			err = r.correctEnds(ctx, c, placement.Branch, m)
		}
	case stopped && placement.Diverged:
		// The stopped member's history may be the older history, so it must not replace any branch.
	default:
		err = r.recordLineage(ctx, c, m)
	}
	return placement.Diverged, err
}

// mayBeIn reports whether a stopped member's snapshot is allowed to join b, the newest branch. A stopped member cannot
// read linearizably, so unlike in Place, being behind does not prove a rollback.
//
//	the snapshot                                 allowed
//	is behind the end of b                       yes: the member may just have missed the last writes
//	includes the end of b                        yes
//	has another digest at the end of b           no
//	has no digest at the end of b any more       only if nothing suggests a rollback
//
// In the last case the snapshot would become the newest state without any proof. It is allowed only if the cluster has
// never started a second branch, and the member's last write is later than the end of b.
func (h Head) mayBeIn(b *Branch, stoppedAt time.Time) bool {
	if h.Revision < b.End.Revision || h.Includes(b.End.Position) {
		return true
	}
	return !h.contradicts(b.End.Position) && b.Number == 1 && stoppedAt.After(b.End.Time)
}

// recordLineage sets Predecessors and Replaces in m, the first backup of a branch. It returns an error if the object
// store fails.
func (r Repository) recordLineage(ctx context.Context, own *Catalog, m *format.Manifest) error {
	lineage, err := r.unverifiedLineage(ctx, own, *m)
	if err != nil {
		return err
	}

	// For example, cluster B was restored from A, and m's cluster C was restored from B. m refers directly to C, to the
	// clusters that C was restored or recovered from (Ancestors), and to those that a user has replaced with C
	// (Abandoned). If only B's backups mention A, deleting them would disconnect A from C. m therefore lists such
	// indirectly related clusters as Predecessors.
	direct := union(m.Ancestors, m.Abandoned, []string{m.ClusterID})
	var earlier []string
	for _, c := range lineage {
		if slices.Contains(direct, c.Cluster) {
			earlier = union(earlier, c.earlierClusters())
		}
	}
	earlier = slices.DeleteFunc(earlier, func(id string) bool { return slices.Contains(direct, id) })

	m.Predecessors = earlier[:min(len(earlier), format.MaxReplaced)]
	m.Replaces = endsOfLineage(own, lineage, *m)
	return nil
}

// correctEnds corrects the entries in m.Replaces that a downgrade has recorded too early. m is the first backup of b
// after an upgrade. Without the correction, the order of the branches would be lost with b's earlier backups.
func (r Repository) correctEnds(ctx context.Context, own *Catalog, b *Branch, m *format.Manifest) error {
	lineage, err := r.unverifiedLineage(ctx, own, *m)
	if err != nil {
		return err
	}

	ends := map[string]format.End{}
	maps.Copy(ends, m.Replaces)
	for _, other := range BranchesOf(lineage) {
		if b.isDowngradeOf(other) && len(ends) < format.MaxReplaced {
			other.recordEnd(ends)
		}
	}
	m.Replaces = ends
	return nil
}

// endsOfLineage returns the value of Replaces for m, the first backup of a branch. It contains the ends of the
// cluster's earlier branches, and of all branches of the lineage's other clusters, except for clusters that descend
// from m's cluster.
//
// own is the catalog of m's cluster, whose signatures are verified, so its ends take precedence. The catalogs in
// lineage are not verified, because each cluster may have its own signing key.
func endsOfLineage(own *Catalog, lineage []*Catalog, m format.Manifest) map[string]format.End {
	unverified := unverifiedEnds(lineage, m)

	ends := map[string]format.End{}
	for _, b := range own.Branches {
		if b.Number < m.Branch {
			b.recordEnd(ends)
		}
	}

	// If there are too many ends, omit the oldest. Later backups have already recorded those, whereas only this backup
	// can record the branch that ended last. Without that record, both branches would appear to be the newest.
	newestFirst := slices.SortedFunc(maps.Keys(unverified), func(a, b string) int {
		return cmp.Or(unverified[b].Time.Compare(unverified[a].Time), cmp.Compare(a, b))
	})
	for _, id := range newestFirst {
		if _, verified := ends[id]; verified || len(ends) >= format.MaxReplaced {
			continue
		}

		// Cap the time, because a forged end in the future would hide any further growth of the branch.
		end := unverified[id]
		if end.Time.After(m.Started) {
			end.Time = m.Started
		}
		ends[id] = end
	}
	return ends
}

// unverifiedEnds collects the ends for endsOfLineage from catalogs whose signatures were not verified.
func unverifiedEnds(lineage []*Catalog, m format.Manifest) map[string]format.End {
	ends := map[string]format.End{}
	for _, c := range lineage {
		// A descendant of m's cluster is newer than that cluster, so m must not replace the descendant's branches.
		// After a switchover and back, however, that descendant is an ancestor too.
		isOwnOrDescendant := c.isInLineageOf(m.ClusterID) && !slices.Contains(m.Ancestors, c.Cluster)
		for _, b := range c.Branches {
			isOwnEarlierBranch := c.Cluster == m.ClusterID && b.Number < m.Branch
			if !isOwnOrDescendant || isOwnEarlierBranch {
				b.recordEnd(ends)
			}
		}
	}
	return ends
}

// unverifiedLineage lists the clusters of the lineage that the new backup m will join, without verifying signatures. It
// returns nil if own already contains the whole lineage.
func (r Repository) unverifiedLineage(ctx context.Context, own *Catalog, m format.Manifest) ([]*Catalog, error) {
	if len(m.EarlierClusters()) == 0 && own.untrustedCount() == 0 {
		return nil, nil
	}
	all, err := r.Unverified().RecentCatalogs(ctx)
	if err != nil {
		return nil, err
	}

	// The new backup may connect lineages that were separate. Add a placeholder catalog with its references, let
	// linkLineages label all catalogs, and keep those that get the same label as the placeholder.
	withBackup := &Catalog{Cluster: m.ClusterID, predecessors: m.EarlierClusters()}
	linkLineages(append(slices.Clone(all), withBackup))
	return slices.DeleteFunc(all, func(c *Catalog) bool { return c.lineage != withBackup.lineage }), nil
}
