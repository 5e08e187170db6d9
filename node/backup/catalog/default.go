package catalog

import (
	"context"
	"slices"
)

// FindConflict returns a cluster because of which a restore with default settings would not return the newest branch of
// own; "" if there is none. That branch must have a backup. Errors come from the store.
//
// It does not verify the signatures of other clusters, because a restore after a disaster may have their keys, or no
// key at all. It holds one of their catalogs in memory at a time. Comparing pairs is enough, because the first backup
// of a branch has recorded its whole lineage.
func (r Repository) FindConflict(ctx context.Context, own *Catalog) (cluster string, _ error) {
	ids, err := r.Clusters(ctx)
	if err != nil {
		return "", err
	}

	for _, id := range ids {
		if id == own.Cluster || slices.Contains(own.abandoned, id) {
			continue
		}

		other, err := r.unverified().catalog(ctx, id, RecentDeltas)
		if isInaccessible(err) {
			other = &Catalog{Cluster: id, unlisted: err}
		} else if err != nil {
			return "", err
		}
		if !r.isDefaultBeside(own, other) {
			return id, nil
		}
	}
	return "", nil
}

// isDefaultBeside reports whether a restore with default settings chooses own in a repository of two clusters.
func (r Repository) isDefaultBeside(own, other *Catalog) bool {
	pair := []*Catalog{own, other}
	linkLineages(pair)
	chosen, err := r.choose(pair, Point{})
	if err != nil || chosen.Cluster != own.Cluster {
		return false
	}

	way := Route{catalog: own, Branch: chosen}
	return way.unreadableIn(other) == nil
}
