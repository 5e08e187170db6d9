package catalog

import (
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/backup/format"
)

// Nothing locks a location, so another process may prune it while this one reads it. This file tells such deletions
// from damage by looking a second time. A backup's manifest is deleted before its snapshot, and its deltas are deleted
// last. An object is thus lost only if a manifest that needs it still exists after the object was found missing.

// maxListings limits how often listBackups starts over, so that a long series of deletions cannot hold it up.
const maxListings = 3

// listBackups returns a new catalog without branches, and the cluster's usable manifests. If a backup is deleted
// meanwhile, it starts over, because the listing may also lack the newer backup that has displaced that one.
func (r Repository) listBackups(ctx context.Context, cluster string) (*Catalog, []format.Manifest, error) {
	for listings := 1; ; listings++ {
		c := &Catalog{Cluster: cluster, keys: r.Keys}
		backups, err := r.listManifests(ctx, c)
		if err != nil {
			return nil, nil, err
		}
		// A snapshot is uploaded before its manifest. List in the opposite order, or a new backup could appear to have
		// no snapshot.
		if err := r.listData(ctx, c, backups); err != nil {
			return nil, nil, err
		}

		remaining, err := r.withoutDeleted(ctx, backups)
		if err != nil {
			return nil, nil, err
		}
		if len(remaining) == len(backups) || listings == maxListings {
			c.noteRecordedDamage(remaining)
			return c, remaining, nil
		}
	}
}

// withoutDeleted returns the backups, except for the suspect ones whose manifest is gone or has been replaced.
func (r Repository) withoutDeleted(ctx context.Context, backups []format.Manifest) ([]format.Manifest, error) {
	var remaining []format.Manifest
	for _, m := range backups {
		if m.Suspect {
			current, err := r.ReadManifest(ctx, m.ClusterID, m.Name)
			if errors.Is(err, ErrMissing) || (err == nil && current.Data != m.Data) {
				continue
			}
			if err != nil && !IsLost(err) && !errors.Is(err, format.ErrUntrusted) {
				return nil, err
			}
		}
		remaining = append(remaining, m)
	}
	return remaining, nil
}

// recheck lists c's cluster again if something seems to be missing from it. It returns c if there is no need for that,
// or if access is denied. unusable holds the errors of the objects that could not be read, by path.
func (r Repository) recheck(ctx context.Context, c *Catalog, unusable map[string]error) (*Catalog, error) {
	isMissing := func(o checkedObject) bool { return errors.Is(unusable[o.path], ErrMissing) }
	if len(c.missingFromListing(r.Now())) == 0 && !slices.ContainsFunc(r.objectsOf(c), isMissing) {
		return c, nil
	}

	later, err := r.Catalog(ctx, c.Cluster)
	if isInaccessible(err) {
		return c, nil
	}
	return later, err
}

// deletedSince returns the paths of the snapshots and deltas in earlier that c neither has nor needs.
func (c *Catalog) deletedSince(earlier *Catalog) map[string]bool {
	// neededAfter holds, for each branch number that still has a backup, the revision after which deltas must exist.
	neededAfter := map[int]int64{}
	for _, b := range c.Branches {
		if len(b.Backups) > 0 {
			neededAfter[b.Number] = b.prunedUpTo()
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
