package catalog

import (
	"context"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
)

// This file decides which branches a backup schedule may prune. A branch is one history of a cluster in a backup
// location. A rollback starts a new branch of the same cluster, and a restore starts a new cluster. The schedule then
// writes only to the new branch, so the old branch's backups would never expire unless the schedule pruned them too.
// The current branch and the old branches that are pruned with it are called the series.
//
// The danger is that a test restore looks like a real restore, although the original cluster is still in use. For
// example, cluster A takes hourly backups, the last two at 1:00 and 2:00. Cluster B is restored from A at 2:10, and
// takes backups every 30 minutes under the same schedule name:
//
//	B's backup   is A's branch in B's series?
//	2:15         no: B has only one backup
//	2:45, 3:15   no: A's next backup is not overdue yet
//	3:45         yes, unless A has uploaded anything since B's first backup
//
// An old branch must therefore pass two checks. If it belongs to another cluster, that cluster must have missed a
// backup (stoppedPredecessors). In any case, the branch itself must have ended (hasEnded in findSeries).
//
// All times that are compared here come from the object store's clock, because the clusters' clocks may differ.

// findSeries returns the series, and the catalogs (listings of one cluster each) in which it has looked for old
// branches. newest is the backup that the schedule has just taken. The series begins with the branch of newest,
// followed by the old branches, latest first. findSeries returns nothing if newest is not listed.
func (r Repository) findSeries(ctx context.Context, newest format.Manifest) ([]*Catalog, []*Branch, error) {
	own, err := r.RecentCatalog(ctx, newest.ClusterID)
	if err != nil {
		return nil, nil, err
	}
	isNewest := func(m format.Manifest) bool { return m.Name == newest.Name }
	i := slices.IndexFunc(own.Branches, func(b *Branch) bool { return slices.ContainsFunc(b.OwnBackups(), isNewest) })
	if i < 0 {
		return nil, nil, nil
	}
	current := own.Branches[i]

	// Include earlier clusters only from the schedule's second backup on, and only if they have evidently stopped. The
	// current cluster may be a test restore of a cluster that is still in use.
	catalogs := []*Catalog{own}
	hasRunBefore := func(m format.Manifest) bool { return m.Schedule == newest.Schedule && !isNewest(m) }
	if slices.ContainsFunc(current.Backups, hasRunBefore) {
		for _, cluster := range replacedClusters(newest) {
			// Do not verify signatures, because the earlier cluster may have had another signing key.
			c, err := r.unverified().RecentCatalog(ctx, cluster)
			if isInaccessible(err) {
				continue
			}
			if err != nil {
				return nil, nil, err
			}
			// Also leave a cluster alone if it has objects that only a later release can read.
			hasStopped := c.hasMissedBackup(newest.Schedule, current.lastStored()) && !c.mayHaveGrown()
			if hasStopped && c.laterReleaseError() == nil {
				catalogs = append(catalogs, c)
			}
		}
	}

	// A replaced branch b is pruned only if it has evidently ended. Normally current.follows(b) shows that: the current
	// branch started after b's end.
	//
	// After an in-place restore, however, the old cluster counts as replaced even if it kept uploading for a while. Its
	// branch has ended once a backup of the schedule other than newest is later than b's last object, because b has
	// then been silent for a whole period of the schedule.
	hasEnded := func(b *Branch) bool {
		isLater := func(m format.Manifest) bool { return hasRunBefore(m) && m.Stored.After(b.lastStored()) }
		return current.Replaces(b) && (current.follows(b) || slices.ContainsFunc(current.Backups, isLater))
	}
	replaced := slices.DeleteFunc(branchesOf(catalogs), func(b *Branch) bool { return !hasEnded(b) })
	slices.SortStableFunc(replaced, func(a, b *Branch) int { return b.End.Time.Compare(a.End.Time) })
	return catalogs, slices.Insert(replaced, 0, current), nil
}

// mayHaveGrown reports whether the cluster has an unreadable object that is newer than its last branch, which could
// mean that the cluster is still running.
func (c *Catalog) mayHaveGrown() bool {
	return len(c.Branches) > 0 && c.unreadableSince(c.Branches[len(c.Branches)-1].lastStored()) != nil
}

// hasMissedBackup reports whether the cluster's next scheduled backup is overdue at the time now. The period is
// inferred from the last two backups. For example, after backups at 1:00 and 2:00, the next backup counts as missed
// from 3:30.
//
// With fewer than two backups, the period is unknown, and the result is true. A stopped cluster never takes another
// backup, so false would exempt it from pruning forever. If the cluster is in fact running, hasEnded still protects its
// branch once it uploads anything.
func (c *Catalog) hasMissedBackup(schedule string, now time.Time) bool {
	var times []time.Time
	for _, b := range c.Branches {
		for _, m := range b.OwnBackups() {
			if m.Schedule == schedule {
				times = append(times, m.Stored)
			}
		}
	}
	if len(times) < 2 {
		return true
	}

	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	period := times[0].Sub(times[1])
	grace := period / 2 // allows for a backup that takes longer than the previous backup
	return now.Sub(times[0]) > period+grace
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
