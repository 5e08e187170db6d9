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

// Head is the newest state of a store, as far as it is needed to place the store among the branches of a repository.
type Head struct {
	format.Position
	// AuthVersion is the version of the users and roles, which change without a revision.
	AuthVersion uint64 `json:"authVersion"`
	// Earlier are the digests at some earlier revisions.
	Earlier map[int64]format.Digest `json:"earlier,omitempty"`
}

// HeadOf returns the head of a view. Earlier has the digests of the revisions that the view's history reaches. Errors
// come from the store and of ctx.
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
	}
	for revision, sum := range sums {
		head.Earlier[int64(revision)] = format.PositionAt(revision, sum).Digest
	}
	return head, nil
}

// Includes reports whether a position is known to be part of the head's history.
func (h Head) Includes(p format.Position) bool {
	digest, known := h.Earlier[p.Revision]
	return known && digest == p.Digest
}

// contradicts reports whether the head is known to have had other writes up to a position.
func (h Head) contradicts(p format.Position) bool {
	digest, known := h.Earlier[p.Revision]
	return known && digest != p.Digest
}

// isBehind reports whether a branch has writes, users or roles that are newer than the head's.
func (h Head) isBehind(b *Branch) bool {
	return h.Revision < b.End.Revision || h.AuthVersion < b.End.AuthVersion
}

// Placement is the branch to which a store writes.
type Placement struct {
	Number int
	// Branch is nil if the branch has no objects yet.
	Branch *Branch
	// Diverged says that the branch is new because the repository has another history of the cluster.
	Diverged bool
}

// Place returns the branch for a store of the cluster. head must have been read linearizably after the listing, with
// the digest at NewestEnd.
//
// If the store has purged the history back to the end of the newest branch, it continues that branch. That is safe: all
// its objects begin at later revisions, so a gap separates them from the earlier objects.
func (c *Catalog) Place(head Head) Placement {
	return c.place(func(b *Branch) bool { return !head.isBehind(b) && !head.contradicts(b.End.Position) })
}

// maxUnverifiedNumber is the highest branch number that a writer takes over from objects that it cannot verify. A
// forged number must leave room for later branches. But no real cluster may reach the limit: its numbers would begin
// again at 1, and a catalog has only the branches with the highest numbers, so a restore would return an older state.
const maxUnverifiedNumber = 1 << 30

// place continues the newest branch if there is only one, and if it fits.
func (c *Catalog) place(fits func(*Branch) bool) Placement {
	// After a change of the signing key the numbers go on. Forged objects can influence nothing else here.
	if c.unverified != nil {
		if p := c.unverified.place(fits); p.Number <= maxUnverifiedNumber {
			return Placement{Number: p.Number, Diverged: p.Diverged}
		}
	}
	if len(c.Branches) == 0 {
		return Placement{Number: 1}
	}

	last := c.Branches[len(c.Branches)-1]
	newest := unreplaced(c.Branches)
	if len(newest) == 1 && newest[0] == last && fits(last) {
		return Placement{Number: last.Number, Branch: last}
	}
	return Placement{Number: last.Number + 1, Diverged: true}
}

// PlaceBackup sets the branch of a backup, and the branches that it replaces. stoppedAt is the time of a stopped
// member's last write, and zero for a running member. Errors come from the store.
func (r Repository) PlaceBackup(
	ctx context.Context, c *Catalog, head Head, stoppedAt time.Time, m *format.Manifest,
) (diverged bool, err error) {
	stopped := !stoppedAt.IsZero()
	placement := c.Place(head)
	if stopped {
		placement = c.place(func(b *Branch) bool { return head.mayBeIn(b, stoppedAt) })
	}
	m.Branch = placement.Number

	// --abandoned-clusters lists only the last few IDs, and a backup of a stopped member has none.
	m.Abandoned = union(m.Abandoned, c.abandoned)
	m.Predecessors = c.predecessors

	var earlier []format.Manifest
	if placement.Branch != nil {
		earlier = placement.Branch.OwnBackups()
	}
	switch {
	case len(earlier) > 0:
		m.Replaces = earlier[len(earlier)-1].Replaces
	case stopped && placement.Diverged:
		// Nothing shows that this history is the later history.
	default:
		err = r.recordLineage(ctx, c, m)
	}
	return placement.Diverged, err
}

// mayBeIn reports whether the snapshot of a stopped member fits the newest branch. It may just have missed the last
// writes. If it is ahead, it would become the newest state, so nothing may suggest that its history was abandoned.
func (h Head) mayBeIn(b *Branch, stoppedAt time.Time) bool {
	if h.Revision < b.End.Revision || h.Includes(b.End.Position) {
		return true
	}
	return !h.contradicts(b.End.Position) && b.Number == 1 && stoppedAt.After(b.End.Time)
}

// recordLineage sets Predecessors and Replaces in the first backup of a branch. Errors come from the store.
func (r Repository) recordLineage(ctx context.Context, own *Catalog, m *format.Manifest) error {
	lineage, err := r.unverifiedLineage(ctx, own, *m)
	if err != nil {
		return err
	}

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

// endsOfLineage returns the ends of the branches that precede the first backup of a branch: the earlier branches of its
// cluster, and the branches of the lineage's other clusters, unless they come from this one.
func endsOfLineage(own *Catalog, lineage []*Catalog, m format.Manifest) map[string]format.End {
	unverified := unverifiedEnds(lineage, m)

	ends := map[string]format.End{}
	for _, b := range own.Branches {
		if b.Number < m.Branch {
			b.recordEnd(ends)
		}
	}

	// If not all ends fit, the oldest are left out. The backups of their successors have recorded them, whereas only
	// this backup can record the branch that has ended last. Without that record both would look like the newest.
	newestFirst := slices.SortedFunc(maps.Keys(unverified), func(a, b string) int {
		return cmp.Or(unverified[b].Time.Compare(unverified[a].Time), cmp.Compare(a, b))
	})
	for _, id := range newestFirst {
		if _, verified := ends[id]; verified || len(ends) >= format.MaxReplaced {
			continue
		}

		// A forged end in the future would hide that the branch goes on.
		end := unverified[id]
		if end.Time.After(m.Started) {
			end.Time = m.Started
		}
		ends[id] = end
	}
	return ends
}

// unverifiedEnds is endsOfLineage for the objects that other keys may have signed.
func unverifiedEnds(lineage []*Catalog, m format.Manifest) map[string]format.End {
	ends := map[string]format.End{}
	for _, c := range lineage {
		for _, b := range c.Branches {
			isEarlier := !c.isInLineageOf(m.ClusterID) || (c.Cluster == m.ClusterID && b.Number < m.Branch)
			if isEarlier {
				b.recordEnd(ends)
			}
		}
	}
	return ends
}

// unverifiedLineage lists the lineage that a new backup will be part of, whichever keys have signed its objects. It
// returns nothing if own is all of it.
func (r Repository) unverifiedLineage(ctx context.Context, own *Catalog, m format.Manifest) ([]*Catalog, error) {
	if len(m.EarlierClusters()) == 0 && own.ignored() == 0 {
		return nil, nil
	}
	all, err := r.unverified().catalogs(ctx, RecentDeltas)
	if err != nil {
		return nil, err
	}

	withBackup := &Catalog{Cluster: m.ClusterID, predecessors: m.EarlierClusters()}
	linkLineages(append(slices.Clone(all), withBackup))
	return slices.DeleteFunc(all, func(c *Catalog) bool { return c.lineage != withBackup.lineage }), nil
}
