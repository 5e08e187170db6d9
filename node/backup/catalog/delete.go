package catalog

import (
	"context"
	"fmt"
	"path"
	"slices"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// Delete deletes the named backup, even if it is damaged, unreadable or untrusted, and returns the ID of its cluster.
// cluster may be "" if only one cluster has a backup with that name.
//
// It returns an error if the name does not match exactly one backup, or if the object store fails. It also rejects
// deleting the last intact backup of a current branch, which is a history that no later branch has replaced.
func (r Repository) Delete(ctx context.Context, cluster, name string) (string, error) {
	all, err := r.catalogs(ctx, RecentDeltas)
	if err != nil {
		return "", err
	}
	owners := slices.DeleteFunc(slices.Clone(all), func(c *Catalog) bool {
		return (cluster != "" && c.Cluster != cluster) || !c.hasBackup(name)
	})
	switch {
	case len(owners) == 0:
		return "", fmt.Errorf("%s has no backup %s: run `%s`", r.Store, name, r.listCommand())
	case len(owners) > 1:
		return "", fmt.Errorf("clusters %s and %s both have a backup %s: set the cluster ID (--from-cluster)",
			owners[0].Cluster, owners[1].Cluster, name)
	}
	c := owners[0]

	// Check twice. The first check uses only the listing, so it protects the only backup even if that backup is in cold
	// storage and cannot be read. probeSnapshots and verifyAnother then flag unusable backups as Suspect in c, which is
	// an element of all. The second check no longer counts those as intact, so it protects the only backup that can
	// actually be restored.
	if err := checkNotLast(all, c.Cluster, name); err != nil {
		return "", err
	}
	if err := r.probeSnapshots(ctx, c); err != nil {
		return "", err
	}
	if err := r.verifyAnother(ctx, c, name); err != nil {
		return "", err
	}
	if err := checkNotLast(all, c.Cluster, name); err != nil {
		return "", err
	}

	return c.Cluster, r.deleteNamed(ctx, c.Cluster, name)
}

// verifyAnother verifies the other backups in the named backup's branch, newest first, until it finds a usable backup.
// Unusable backups are flagged as Suspect. It returns an error if the object store fails.
func (r Repository) verifyAnother(ctx context.Context, c *Catalog, name string) error {
	isNamed := func(m format.Manifest) bool { return m.Name == name }
	for _, b := range unreplaced(c.Branches) {
		intact := b.intactBackups()
		if !slices.ContainsFunc(intact, isNamed) {
			continue
		}

		for _, m := range slices.Backward(slices.DeleteFunc(intact, isNamed)) {
			usable, err := r.verifyBackup(ctx, c, m)
			if err != nil {
				return err
			}
			if usable {
				break
			}
		}
	}
	return nil
}

// checkNotLast returns an error if the named backup is the last intact backup of a branch that is not replaced.
func checkNotLast(all []*Catalog, cluster, name string) error {
	for _, b := range unreplaced(branchesOf(all)) {
		intact := b.intactBackups()
		if b.Cluster == cluster && len(intact) == 1 && intact[0].Name == name {
			// The backup itself may not have been verified, so the message must not call it intact.
			return fmt.Errorf("cannot delete backup %s, because branch %s has no other intact backup: "+
				"take another backup first", name, b.ID)
		}
	}
	return nil
}

// hasBackup reports whether the catalog contains a manifest or a snapshot of the named backup, whether usable or not.
func (c *Catalog) hasBackup(name string) bool {
	isNamed := func(m format.Manifest) bool { return m.Name == name }
	isItsData := func(o objectstore.Object) bool { return format.BackupOfData(o.Name) == name }
	return slices.ContainsFunc(c.untrusted, isNamed) ||
		slices.ContainsFunc(c.orphans, isItsData) ||
		slices.ContainsFunc(c.unreadable, func(u unreadableBackup) bool { return u.name == name }) ||
		slices.ContainsFunc(c.Branches, func(b *Branch) bool { return slices.ContainsFunc(b.Backups, isNamed) })
}

// deleteNamed deletes the named backup's manifest, and then all of its objects in the data directory.
func (r Repository) deleteNamed(ctx context.Context, cluster, name string) error {
	if err := r.Store.Delete(ctx, format.ManifestPath(cluster, name)); err != nil {
		return err
	}

	objects, err := r.Store.List(ctx, path.Join(cluster, format.DataDir))
	if err != nil {
		return err
	}
	for _, o := range objects {
		if format.BackupOfData(o.Name) != name {
			continue
		}
		if err := r.Store.Delete(ctx, path.Join(cluster, format.DataDir, o.Name)); err != nil {
			return err
		}
	}
	return nil
}
