package catalog

import (
	"context"
	"slices"
)

// FindConflict checks that a restore with default settings would choose the newest branch of own, which must have a
// backup. It returns the ID of another cluster in the location that prevents this, or "" if there is none. It returns
// an error if the object store fails.
//
// It does not verify the signatures of other clusters, because a restore after a disaster may run with their keys, or
// with no keys at all. To save memory, it compares own with one other cluster at a time. This is sufficient, because
// the first backup of a branch records its whole lineage (all related clusters).
func (r Repository) FindConflict(ctx context.Context, own *Catalog) (cluster string, _ error) {
	ids, err := r.Clusters(ctx)
	if err != nil {
		return "", err
	}

	if len(ids) == 1 {
		return "", nil
	}
	owner, err := r.Owner(ctx)
	if err != nil {
		return "", err
	}
	own.setOwner(owner)

	for _, id := range ids {
		if id == own.Cluster || slices.Contains(own.abandoned, id) {
			continue
		}

		other, err := r.Unverified().catalog(ctx, id, RecentDeltas)
		if IsInaccessible(err) {
			other = &Catalog{Cluster: id, ListErr: err}
		} else if err != nil {
			return "", err
		}
		other.setOwner(owner)
		if !r.isDefaultChoice(own, other) {
			return id, nil
		}
	}
	return "", nil
}

// isDefaultChoice reports whether a restore with default settings would choose own if the repository contained only own
// and other.
func (r Repository) isDefaultChoice(own, other *Catalog) bool {
	pair := []*Catalog{own, other}
	linkLineages(pair)
	chosen, err := r.choose(pair, Point{})
	if err != nil || chosen.Cluster != own.Cluster {
		return false
	}

	route := Route{catalog: own, Branch: chosen}
	return route.unreadableIn(other) == nil
}
