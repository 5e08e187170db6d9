package check

import (
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/backup/catalog"
)

// recheck lists c's cluster again if something seems to be missing from it. It returns c if there is no need for that,
// or if access is denied. unusable holds the errors of the objects that could not be read, by path.
func recheck(
	ctx context.Context, r catalog.Repository, c *catalog.Catalog, unusable map[string]error,
) (*catalog.Catalog, error) {
	isMissing := func(o checkedObject) bool { return errors.Is(unusable[o.path], catalog.ErrMissing) }
	if len(missingFromListing(c, r.Now())) == 0 && !slices.ContainsFunc(objectsOf(r, c), isMissing) {
		return c, nil
	}

	later, err := r.Catalog(ctx, c.Cluster)
	if catalog.IsInaccessible(err) {
		return c, nil
	}
	return later, err
}

// deletedSince returns the paths of the snapshots and deltas in earlier that c neither has nor needs.
func deletedSince(c, earlier *catalog.Catalog) map[string]bool {
	// neededAfter holds, for each branch number that still has a backup, the revision after which deltas must exist.
	neededAfter := map[int]int64{}
	for _, b := range c.Branches {
		if len(b.Backups) > 0 {
			neededAfter[b.Number] = b.PrunedUpTo()
		}
	}

	deleted := map[string]bool{}
	for _, b := range earlier.Branches {
		for _, m := range b.Backups {
			deleted[m.DataPath()] = true
		}
		for _, d := range b.Deltas {
			if revision, found := neededAfter[d.Branch]; !found || d.End.Revision <= revision {
				deleted[d.Path] = true
			}
		}
	}
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			delete(deleted, m.DataPath())
		}
		for _, d := range b.Deltas {
			delete(deleted, d.Path)
		}
	}
	return deleted
}
