package catalog

import (
	"context"
	"errors"

	"raftsman.dev/node/backup/format"
)

// Nothing locks a location, so another process may prune it while this one reads it. This file tells such deletions
// from damage by looking a second time. A backup's manifest is deleted before its snapshot, and its deltas are deleted
// last. An object is thus lost only if a manifest that needs it still exists after the object was found missing.

// maxListings limits how often ListBackups starts over, so that a long series of deletions cannot hold it up.
const maxListings = 3

// ListBackups returns a new catalog without branches, and the cluster's usable manifests. If a backup is deleted
// meanwhile, it starts over, because the listing may also lack the newer backup that has displaced that one.
func (r Repository) ListBackups(ctx context.Context, cluster string) (*Catalog, []format.Manifest, error) {
	for listings := 1; ; listings++ {
		c := &Catalog{Cluster: cluster, Keys: r.Keys}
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
