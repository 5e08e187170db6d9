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
	all, err := r.RecentCatalogs(ctx)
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

	if err := r.checkNotLast(ctx, all, c, name); err != nil {
		return "", err
	}
	return c.Cluster, r.deleteNamed(ctx, c.Cluster, name)
}

// checkNotLast returns an error if the named backup of c belongs to a branch that is not replaced, and no other backup
// of that branch passes verification. It also returns an error if the object store fails.
//
// The named backup itself is not read. It thus stays protected while it is in cold storage, from which it may return.
// Only a backup whose damage already shows in the listing can be deleted without a substitute.
func (r Repository) checkNotLast(ctx context.Context, all []*Catalog, c *Catalog, name string) error {
	isNamed := func(m format.Manifest) bool { return m.Name == name }
	current := unreplaced(branchesOf(all))
	i := slices.IndexFunc(current, func(b *Branch) bool {
		return b.Cluster == c.Cluster && slices.ContainsFunc(b.intactBackups(), isNamed)
	})
	if i < 0 {
		return nil
	}

	others := slices.DeleteFunc(current[i].intactBackups(), isNamed)
	for _, m := range slices.Backward(others) { // newest first
		if usable, err := r.verifyBackup(ctx, c, m); usable || err != nil {
			return err
		}
	}
	return fmt.Errorf("cannot delete backup %s, because branch %s has no other intact backup: "+
		"take another backup first", name, current[i].ID)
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
	objects, err := r.Store.List(ctx, path.Join(cluster, format.DataDir))
	if err != nil {
		return err
	}

	var data []string
	for _, o := range objects {
		if format.BackupOfData(o.Name) == name {
			data = append(data, o.Name)
		}
	}
	_, err = r.removeBackup(ctx, cluster, name, data...)
	return err
}
