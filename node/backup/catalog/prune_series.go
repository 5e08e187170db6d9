package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
)

// This file decides which branches a backup schedule may prune. A rollback starts a new branch of the same cluster, and
// a restore starts a new cluster. The schedule then writes only to the new branch, so the old branch's backups would
// never expire unless the schedule pruned them too. The current branch and the old branches that are pruned with it are
// called the series.

// findSeries returns the series, and the catalogs (listings of one cluster each) in which it has looked for old
// branches. The series begins with the branch of the backup newest, followed by the old branches, latest first. It
// records in pruned which replaced clusters it had to leave out.
func (r Repository) findSeries(
	ctx context.Context, owner format.Ownership, newest format.Manifest, pruned *Pruned,
) ([]*Catalog, []*Branch, error) {
	own, err := r.RecentCatalog(ctx, newest.ClusterID)
	if err != nil {
		return nil, nil, err
	}
	isNewest := func(m format.Manifest) bool { return m.Name == newest.Name }
	i := slices.IndexFunc(own.Branches, func(b *Branch) bool { return slices.ContainsFunc(b.OwnBackups(), isNewest) })
	if i < 0 {
		return nil, nil, fmt.Errorf("backup %s is not listed: run `%s`", newest.Name, r.listCommand())
	}
	current := own.Branches[i]

	catalogs := []*Catalog{own}
	if !newest.Scheduled() {
		return catalogs, []*Branch{current}, nil
	}

	// A cluster's first backup prunes no other cluster, so that the user has time to undo the restore.
	previous := slices.DeleteFunc(slices.Clone(current.Backups), func(m format.Manifest) bool {
		return m.Schedule != newest.Schedule || isNewest(m)
	})
	var replaced []string
	if len(previous) > 0 {
		replaced = replacedClusters(newest)
	}

	for _, cluster := range replaced {
		// Do not verify signatures, because the earlier cluster may have had another signing key.
		c, err := r.unverified().RecentCatalog(ctx, cluster)
		switch {
		case isInaccessible(err):
		case err != nil:
			return nil, nil, err
		case !c.isGone(owner, current):
		case c.otherFormatError() != nil: // such objects might depend on the objects that pruning would delete
			pruned.SkippedClusters = append(pruned.SkippedClusters, cluster)
		default:
			catalogs = append(catalogs, c)
		}
	}

	// hasEnded reports whether the current branch has taken the place of b, and b is no longer written to. Members of
	// an abandoned cluster may have kept uploading, so they must have been silent since an earlier backup of the
	// schedule.
	hasEnded := func(b *Branch) bool {
		followsLastUpload := func(m format.Manifest) bool { return m.Stored.After(b.lastStored()) }
		return current.Replaces(b) && (current.follows(b) || slices.ContainsFunc(previous, followsLastUpload))
	}
	ended := slices.DeleteFunc(branchesOf(catalogs), func(b *Branch) bool { return !hasEnded(b) })
	slices.SortStableFunc(ended, func(a, b *Branch) int { return b.End.Time.Compare(a.End.Time) })
	return catalogs, slices.Insert(ended, 0, current), nil
}

// isGone reports whether the owner's branch current may prune the cluster c. A cluster is gone if it has recorded that,
// or if a user has abandoned it. Any other cluster may come back, so it keeps its backups for the longest pause that a
// living cluster could make.
func (c *Catalog) isGone(owner format.Ownership, current *Branch) bool {
	c.setOwner(owner)
	if len(c.Branches) == 0 || c.isGuest {
		return false
	}
	lastStored := c.NewestBranch().lastStored()
	if c.unreadableSince(lastStored) != nil { // the cluster may have written that object after its replacement
		return false
	}

	former, _ := owner.FindFormer(c.Cluster)
	if former.Stopped || current.hasAbandoned(c.Cluster) {
		return true
	}
	silentSince := slices.MaxFunc([]time.Time{lastStored, former.Until}, time.Time.Compare)
	return current.lastStored().Sub(silentSince) > c.longestPause()
}

// replacedClusters returns the IDs of the other clusters that preceded m's cluster. They come from two lists.
// m.Replaces has the related branches that existed when m's branch began, by IDs of the form CLUSTER-NUMBER.
// m.Abandoned has the clusters that a user has explicitly given up for m's cluster.
func replacedClusters(m format.Manifest) []string {
	var clusters []string
	for id := range m.Replaces {
		cluster, _, _ := strings.Cut(id, "-")
		if cluster != m.ClusterID && format.IsClusterID(cluster) {
			clusters = append(clusters, cluster)
		}
	}
	return union(clusters, m.Abandoned)
}
