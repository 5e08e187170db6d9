package prune

import (
	"context"
	"fmt"
	"path"
	"slices"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
)

// DeleteBackup deletes the named backup, even if it is damaged, unreadable or untrusted, and returns the ID of its
// cluster. cluster may be "" if only one cluster has a backup with that name.
//
// It returns an error if the name does not match exactly one backup, or if the object store fails. It also rejects
// deleting the last intact backup of a current branch, which is a history that no later branch has replaced.
func DeleteBackup(ctx context.Context, r catalog.Repository, cluster, name string) (string, error) {
	all, err := r.RecentCatalogs(ctx)
	if err != nil {
		return "", err
	}
	owners := slices.DeleteFunc(slices.Clone(all), func(c *catalog.Catalog) bool {
		return (cluster != "" && c.Cluster != cluster) || !c.HasBackup(name)
	})
	switch {
	case len(owners) == 0:
		return "", fmt.Errorf("%s has no backup %s: run `%s`", r.Store, name, r.ListCommand())
	case len(owners) > 1:
		return "", fmt.Errorf("clusters %s and %s both have a backup %s: set the cluster ID (--from-cluster)",
			owners[0].Cluster, owners[1].Cluster, name)
	}
	c := owners[0]

	if err := checkNotLast(ctx, r, all, c, name); err != nil {
		return "", err
	}
	return c.Cluster, deleteNamed(ctx, r, c.Cluster, name)
}

// checkNotLast returns an error if the named backup of c belongs to a branch that is not replaced, and no other backup
// of that branch passes verification. It also returns an error if the object store fails.
//
// The named backup itself is not read. It thus stays protected while it is in cold storage, from which it may return.
// Only a backup whose damage already shows in the listing can be deleted without a substitute.
func checkNotLast(
	ctx context.Context, r catalog.Repository, all []*catalog.Catalog, c *catalog.Catalog, name string,
) error {
	isNamed := func(m format.Manifest) bool { return m.Name == name }
	current := catalog.Unreplaced(catalog.BranchesOf(all))
	i := slices.IndexFunc(current, func(b *catalog.Branch) bool {
		return b.Cluster == c.Cluster && slices.ContainsFunc(b.IntactBackups(), isNamed)
	})
	if i < 0 {
		return nil
	}

	others := slices.DeleteFunc(current[i].IntactBackups(), isNamed)
	for _, m := range slices.Backward(others) { // newest first
		if usable, err := check.VerifyBackup(ctx, r, c, m); usable || err != nil {
			return err
		}
	}
	return fmt.Errorf("cannot delete backup %s, because branch %s has no other intact backup: "+
		"take another backup first", name, current[i].ID)
}

// deleteNamed deletes the named backup's manifest, and then all of its objects in the data directory.
func deleteNamed(ctx context.Context, r catalog.Repository, cluster, name string) error {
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
	_, err = removeBackup(ctx, r, cluster, name, data...)
	return err
}
