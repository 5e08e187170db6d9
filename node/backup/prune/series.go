package prune

import (
	"context"
	"fmt"
	"slices"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// This file decides which branches a backup schedule may prune. A rollback starts a new branch of the same cluster, and
// a restore starts a new cluster. The schedule then writes only to the new branch, so the old branch's backups would
// never expire unless the schedule pruned them too. The current branch and the old branches that are pruned with it are
// called the series.

// findSeries returns the series, and the catalogs (listings of one cluster each) in which it has looked for old
// branches. The series begins with the branch of the backup newest, followed by the old branches, latest first. It
// records in pruned which replaced clusters it had to leave out.
func findSeries(
	ctx context.Context, r catalog.Repository, owner format.Ownership, newest format.Manifest, pruned *Result,
) ([]*catalog.Catalog, []*catalog.Branch, error) {
	own, err := r.RecentCatalog(ctx, newest.ClusterID)
	if err != nil {
		return nil, nil, err
	}
	isNewest := func(m format.Manifest) bool { return m.Name == newest.Name }
	i := slices.IndexFunc(own.Branches, func(b *catalog.Branch) bool {
		return slices.ContainsFunc(b.OwnBackups(), isNewest)
	})
	if i < 0 {
		return nil, nil, fmt.Errorf("backup %s is not listed: run `%s`", newest.Name, r.ListCommand())
	}
	current := own.Branches[i]

	catalogs := []*catalog.Catalog{own}
	if !newest.Scheduled() {
		return catalogs, []*catalog.Branch{current}, nil
	}

	// A cluster's first backup prunes no other cluster, so that the user has time to undo the restore.
	previous := slices.DeleteFunc(slices.Clone(current.Backups), func(m format.Manifest) bool {
		return m.Schedule != newest.Schedule || isNewest(m)
	})
	var replaced []string
	if len(previous) > 0 {
		replaced = catalog.ReplacedClusters(newest)
	}

	for _, cluster := range replaced {
		// Do not verify signatures, because the earlier cluster may have had another signing key.
		c, err := r.Unverified().RecentCatalog(ctx, cluster)
		switch {
		case catalog.IsInaccessible(err):
		case err != nil:
			return nil, nil, err
		case !c.IsGone(owner, current):
		case c.OtherFormatError() != nil: // such objects might depend on the objects that pruning would delete
			pruned.SkippedClusters = append(pruned.SkippedClusters, cluster)
		default:
			catalogs = append(catalogs, c)
		}
	}

	// hasEnded reports whether the current branch has taken the place of b, and b is no longer written to. Members of
	// an abandoned cluster may have kept uploading, so they must have been silent since an earlier backup of the
	// schedule.
	hasEnded := func(b *catalog.Branch) bool {
		followsLastUpload := func(m format.Manifest) bool { return m.Stored.After(b.LastStored()) }
		return current.Replaces(b) && (current.Follows(b) || slices.ContainsFunc(previous, followsLastUpload))
	}
	ended := slices.DeleteFunc(catalog.BranchesOf(catalogs), func(b *catalog.Branch) bool { return !hasEnded(b) })
	slices.SortStableFunc(ended, func(a, b *catalog.Branch) int { return b.End.Time.Compare(a.End.Time) })
	return catalogs, slices.Insert(ended, 0, current), nil
}
