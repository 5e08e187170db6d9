package prune

import (
	"context"
	"path"
	"strings"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// A backup's manifest is deleted before its snapshot, so that no backup ever lacks its data. Between the two steps, and
// for days if the process crashes there, the location looks as if the manifest had been lost. A deletion therefore
// first stores an empty object beside the snapshot, called its tombstone:
//
//	manifest  snapshot  tombstone  meaning
//	yes       yes       either     an ordinary backup
//	no        yes       yes        a deletion is running or was interrupted
//	no        yes       no         the manifest is lost, unless the backup is still running
//	no        no        yes        a leftover, which pruning deletes like any old temporary file
//
// A tombstone only changes what a check reports. It never causes a deletion, and never hides a backup from a restore.

func isTombstone(o objectstore.Object) bool {
	return strings.HasSuffix(o.Name, catalog.TombstoneSuffix)
}

// removeBackup deletes the named backup's manifest, and then the given objects of the data directory. It stops at the
// first error. removed reports whether the manifest was deleted.
func removeBackup(
	ctx context.Context, r catalog.Repository, cluster, name string, data ...string,
) (removed bool, _ error) {
	dataPath := func(object string) string { return path.Join(cluster, format.DataDir, object) }
	for _, object := range data {
		putTombstone(ctx, r, dataPath(object+catalog.TombstoneSuffix))
	}

	err := r.Store.Delete(ctx, format.ManifestPath(cluster, name))
	// After a denial, the backup stays. After any other error, the store may have deleted the manifest nevertheless.
	if catalog.IsInaccessible(err) {
		for _, object := range data {
			removeTombstone(ctx, r, dataPath(object+catalog.TombstoneSuffix))
		}
	}
	if err != nil {
		return false, err
	}

	for _, object := range data {
		if err := r.Store.Delete(ctx, dataPath(object)); err != nil {
			return true, err
		}
		removeTombstone(ctx, r, dataPath(object+catalog.TombstoneSuffix))
	}
	return true, nil
}

// putTombstone tries to store a tombstone. A failure is no error, because only a deletion makes room in a full
// location.
func putTombstone(ctx context.Context, r catalog.Repository, tombstone string) {
	// Credentials that may only add objects would leave the tombstone forever, beside a backup that stays. Such
	// credentials cannot delete even a name that does not exist.
	if r.Store.Delete(ctx, tombstone) == nil {
		_ = r.Store.PutIfAbsent(ctx, tombstone, nil)
	}
}

// removeTombstone tries to delete a tombstone. A failure is no error, because a bucket's retention policy may protect
// the new tombstone long after it has released the backup. Later pruning tries again.
func removeTombstone(ctx context.Context, r catalog.Repository, tombstone string) {
	_ = r.Store.Delete(ctx, tombstone)
}
