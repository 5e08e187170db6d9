package catalog

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
)

// This file applies a backup schedule's retention policy. Pruning must never delete an object that a retained state
// needs, so it builds a complete plan before it deletes anything:
//
//  1. findSeries (prune_series.go) finds the branches (histories) to prune: the current branch, and the branches that it has
//     replaced.
//  2. planPrune (prune_plan.go) decides which backups have expired, and where each branch's archive of deltas must start.
//  3. keepBridges (prune_bridge.go) keeps expired backups that are needed after a gap in the archive.
//  4. verifyAnchors (prune_verify.go) verifies the backups that the plan relies on, and keeps substitutes for damaged
//     backups.
//  5. pruner.run deletes the expired backups, then the orphaned snapshots, and then the deltas.

// Keep is a schedule's retention policy. A zero field means no limit. The newest backup is always kept.
type Keep struct {
	// Count is the maximum number of backups.
	Count int
	// MaxAge is measured from the newest backup, using the object store's clock. As a result, nothing expires while
	// backups are failing.
	MaxAge time.Duration
}

// expires reports whether a backup of the given age exceeds the limits. newer is the number of newer backups that are
// kept.
func (k Keep) expires(newer int, age time.Duration) bool {
	tooMany := k.Count > 0 && newer >= k.Count
	tooOld := k.MaxAge > 0 && age > k.MaxAge
	return tooMany || tooOld
}

// orphanAge is the age after which a snapshot without a manifest cannot belong to a running backup, and is deleted.
const orphanAge = 7 * 24 * time.Hour

// Pruned is the result of Prune.
type Pruned struct {
	// Backups are the names of the deleted backups.
	Backups []string
	// Deltas is the number of deleted deltas.
	Deltas int
	// Locked is the number of backups that are kept only because of Object Lock.
	Locked int
	// Unreadable lists the backups that are kept because their manifests are currently inaccessible. The archives of
	// their clusters are kept too.
	Unreadable []string
	// Damaged lists the backups whose snapshots failed verification.
	Damaged []string
}

// Describe summarizes what was deleted and what was kept. r and err are the receiver and the error of the Prune call.
func (p Pruned) Describe(r Repository, err error) string {
	text := fmt.Sprintf("deleted %d older backups and %d deltas of the archive", len(p.Backups), p.Deltas)
	if p.Locked > 0 {
		text += fmt.Sprintf("; %d backups are still protected by Object Lock", p.Locked)
	}
	if n := len(p.Unreadable); n > 0 {
		text += fmt.Sprintf("; kept %d backups whose manifests cannot be read, such as %.128s, and the archive that "+
			"they may need: run `%s`, and make them readable or delete them", n, p.Unreadable[0], r.listCommand())
	}
	if n := len(p.Damaged); n > 0 {
		text += fmt.Sprintf("; %d backups are damaged, such as %.128s: check the backup storage",
			n, p.Damaged[0])
	}
	if err != nil {
		text += fmt.Sprintf("; the rest could not be deleted: %.500v", err)
	}
	return text
}

// Prune applies the retention policy keep to the schedule that took the backup newest. It deletes the schedule's
// expired backups, the leftovers of failed backups, and the deltas that precede the oldest remaining backup of any
// schedule. It deletes each manifest before its snapshot, so that an interruption never leaves an incomplete backup.
//
// Branches that newest's branch has replaced are pruned as if they were its older part. This includes earlier clusters
// of the lineage, but only after the current cluster has two backups of the schedule and the earlier cluster has missed
// one. By then, an earlier cluster that is still running has uploaded new data, and no longer counts as replaced.
//
// Prune is conservative about objects that it cannot read:
//   - It first verifies newest, and the backups that take over from deleted objects (see verifyAnchors).
//   - A backup with an unreadable snapshot never displaces a readable backup.
//   - A backup with an unreadable manifest is kept, because it may be manual or belong to another schedule.
//   - Nothing is deleted from a cluster that has objects from a later release, because those may depend on any other
//     object. For newest's own cluster, Prune returns a version.UnsupportedError in that case.
//
// If the object store fails, Prune returns the error along with the deletions so far. If the store denies the deletion
// of one object, Prune still deletes the other objects.
func (r Repository) Prune(ctx context.Context, newest format.Manifest, keep Keep) (Pruned, error) {
	catalogs, series, err := r.findSeries(ctx, newest)
	if err != nil || len(series) == 0 || newest.Schedule == "" {
		return Pruned{}, err
	}
	if err := catalogs[0].laterReleaseError(); err != nil {
		return Pruned{}, err
	}
	for _, c := range catalogs {
		if err := r.probeSnapshots(ctx, c); err != nil {
			return Pruned{}, err
		}
	}

	plan, err := r.planVerified(ctx, catalogs, series, newest, keep)
	p := pruner{Repository: r, plan: plan}
	for _, c := range catalogs {
		p.pruned.Damaged = append(p.pruned.Damaged, c.damaged...)
	}
	if err != nil {
		return p.pruned, err
	}

	p.pruned.Locked = plan.locked
	err = p.run(ctx, catalogs)
	return p.pruned, cmp.Or(err, p.denied)
}

// planVerified returns a plan that relies only on verified backups. It returns an error if newest is unusable, or if
// the object store fails.
func (r Repository) planVerified(
	ctx context.Context, catalogs []*Catalog, series []*Branch, newest format.Manifest, keep Keep,
) (*prunePlan, error) {
	r.Verdicts = cmp.Or(r.Verdicts, &Verdicts{})

	// The caller's manifest lacks the fields that a listing sets, such as Suspect, so use the listed copy.
	own := series[0].OwnBackups()
	listed := own[slices.IndexFunc(own, func(m format.Manifest) bool { return m.Name == newest.Name })]
	usable, err := r.verifyBackup(ctx, catalogs[0], listed)
	if err != nil {
		return nil, err
	}
	if !usable || listed.Suspect {
		return nil, fmt.Errorf("the snapshot of backup %s cannot be read: run `%s`", newest.Name, r.listCommand())
	}

planning:
	for { // terminates, because each retry has flagged one more backup as Suspect
		plan := planPrune(series, newest, keep, r.Store.LockPeriod())
		for _, c := range catalogs {
			if err := r.keepBridges(ctx, plan, c); err != nil {
				return nil, err
			}

			outdated, err := r.verifyAnchors(ctx, plan, c)
			if err != nil {
				return nil, err
			}
			if outdated {
				continue planning
			}
		}
		return plan, nil
	}
}

// pruner executes a prunePlan.
type pruner struct {
	Repository
	plan   *prunePlan
	pruned Pruned
	// denied is the error for the first deletion that the object store denied.
	denied error
}

func (p *pruner) run(ctx context.Context, catalogs []*Catalog) error {
	for _, m := range p.plan.expired {
		if err := p.deleteBackup(ctx, m); err != nil {
			return err
		}
	}

	for _, c := range catalogs {
		if err := p.deleteOrphans(ctx, c); err != nil {
			return err
		}

		// The revision of an unreadable backup is unknown, so the backup may need any of the deltas.
		unreadable := c.inaccessibleBackups()
		p.pruned.Unreadable = append(p.pruned.Unreadable, unreadable...)
		if len(unreadable) > 0 {
			continue
		}
		if err := p.deleteDeltas(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// delete deletes one object. If the store denies access to the object, delete records that in p.denied and returns no
// error.
func (p *pruner) delete(ctx context.Context, object string) (deleted bool, _ error) {
	err := p.Store.Delete(ctx, object)
	if isInaccessible(err) {
		p.denied = cmp.Or(p.denied, err)
		return false, nil
	}
	return err == nil, err
}

// findSeries returns the catalogs and the branches to prune. The first branch contains newest. It is followed by the
// branches that it has replaced, newest first. findSeries returns nothing if newest is not listed.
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
			c, err := r.unverified().RecentCatalog(ctx, cluster)
			if isInaccessible(err) {
				continue
			}
			if err != nil {
				return nil, nil, err
			}
			hasStopped := c.hasMissedBackup(newest.Schedule, current.lastStored()) && !c.mayHaveGrown()
			if hasStopped && c.laterReleaseError() == nil {
				catalogs = append(catalogs, c)
			}
		}
	}

	// A branch can be pruned if the current branch started after it had ended. A cluster that was abandoned in an
	// in-place restore needs a second rule, because it counts as replaced even if it uploaded later. It is pruned once
	// an earlier backup of the schedule is newer than its last object, which means that it has been silent for a whole
	// period.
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

// replacedClusters returns the other clusters that appear in m.Abandoned or m.Replaces.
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

// prunePlan specifies what Prune deletes.
type prunePlan struct {
	// series holds the current branch, followed by the branches that it has replaced, newest first.
	series     []*Branch
	schedule   string
	keep       Keep
	lockPeriod time.Duration
	// now is the time at which the newest backup was stored. All ages are relative to it.
	now time.Time

	// expired lists the backups to delete, newest first.
	expired []format.Manifest
	// substitutes holds the snapshot paths of the backups that are kept regardless of the policy, either in place of an
	// unusable backup or to bridge a gap in the archive.
	substitutes map[string]bool
	// countedBackups lists the kept backups that count toward Keep.Count.
	countedBackups []format.Manifest
	// locked is the number of backups that are kept only because of Object Lock.
	locked int
	// oldestKept maps each branch to its oldest kept backup. The deltas that precede that backup are deleted.
	// archiveExpired contains the branches whose deltas are all deleted.
	oldestKept     map[*Branch]format.Manifest
	archiveExpired map[*Branch]bool
	// resumeDelta maps each branch to the delta that a writer would continue from, which must be kept.
	resumeDelta map[*Branch]format.Delta
}

// planPrune decides which of the backups before newest have expired. It orders backups by revision, because their times
// are unreliable after a clock change, or if the repository was copied.
func planPrune(series []*Branch, newest format.Manifest, keep Keep, lockPeriod time.Duration) *prunePlan {
	own := series[0].OwnBackups()
	i := slices.IndexFunc(own, func(m format.Manifest) bool { return m.Name == newest.Name })

	plan := &prunePlan{
		series:         series,
		schedule:       newest.Schedule,
		keep:           keep,
		lockPeriod:     lockPeriod,
		now:            own[i].Stored,
		substitutes:    map[string]bool{},
		countedBackups: []format.Manifest{own[i]},
		oldestKept:     map[*Branch]format.Manifest{},
		archiveExpired: map[*Branch]bool{},
		resumeDelta:    map[*Branch]format.Delta{},
	}
	plan.expireBackups(own[:i])

	// A replaced branch may have no scheduled backups. Its archive is kept as long as a backup taken at its end would
	// be.
	for _, b := range series[1:] {
		plan.archiveExpired[b] = keep.expires(intactCount(plan.countedBackups), plan.age(b.lastStored()))
		first := len(plan.expired)
		plan.expireBackups(b.OwnBackups())

		if !plan.archiveExpired[b] {
			plan.keepBase(b, first)
		}
	}

	for _, b := range series {
		plan.resumeDelta[b] = b.findResumeDelta()
	}
	plan.findOldest()
	return plan
}

// findOldest updates p.oldestKept and p.archiveExpired, so that each branch keeps its archive from its oldest kept backup on.
func (p *prunePlan) findOldest() {
	for _, b := range p.series {
		if kept := p.keptBackups(b); len(kept) > 0 {
			p.oldestKept[b] = kept[0]
			p.archiveExpired[b] = false
		}
	}
}

func (p *prunePlan) age(stored time.Time) time.Duration { return max(p.now.Sub(stored), 0) }

// keepBase ensures that a branch whose archive is kept also keeps a backup to replay the archive on, preferably an
// intact backup. If necessary, it removes one backup from p.expired[first:], which are the expired backups of b.
func (p *prunePlan) keepBase(b *Branch, first int) {
	// spared is the index of the backup to save from deletion: the newest intact expired backup. If there is none, and
	// the branch would otherwise have no backup at all, it is the newest expired backup.
	kept := p.keptBackups(b)
	spared := slices.IndexFunc(p.expired[first:], format.Manifest.Intact)
	if len(kept) == 0 && first < len(p.expired) {
		spared = max(spared, 0)
	}

	if spared >= 0 && !slices.ContainsFunc(kept, format.Manifest.Intact) {
		p.expired = slices.Delete(p.expired, first+spared, first+spared+1)
	}
}

// expireBackups determines which of one branch's backups expire. It must be called for the branches in the order of p.series.
//
// Only intact backups can displace an intact backup. However, any backup can displace a backup that is not intact,
// because backups in cold storage would otherwise never expire. For example, with a count of 3, newest first:
//
//	intact  cold  cold  cold     intact  intact  intact
//	kept    kept  kept  expired  kept    kept    expired
func (p *prunePlan) expireBackups(backups []format.Manifest) {
	// Another schedule keeps the archive from its oldest backup on. The leader's automatic backups in that range must
	// stay, because they limit the replay time, and make the archive usable after gaps.
	isOfOther := func(m format.Manifest) bool { return m.Scheduled() && m.Schedule != p.schedule }
	other := slices.IndexFunc(backups, isOfOther)

	for i, m := range slices.Backward(backups) {
		keptByOther := other >= 0 && i > other
		mayExpire := m.Schedule == p.schedule || (m.Schedule == format.AnySchedule && !keptByOther)
		if !mayExpire {
			continue
		}

		expired := p.keep.expires(p.countNewer(m), p.age(m.Stored))
		switch {
		case expired && p.age(m.Stored) >= p.lockPeriod:
			p.expired = append(p.expired, m)
		// The backup has expired, but Object Lock still prevents its deletion.
		case expired:
			p.locked++
		case m.Schedule == format.AnySchedule: // an automatic backup is kept without displacing scheduled backups
		default:
			p.countedBackups = append(p.countedBackups, m)
		}
	}
}

// countNewer returns how many of the backups that were kept so far count toward the limit for m.
//
// The series is sorted by the end of each branch. However, a leader extends its branch until it notices a later branch,
// so the earlier branch can end last. The earlier branch's backups are still older, and must not displace m.
func (p *prunePlan) countNewer(m format.Manifest) int {
	newer := slices.DeleteFunc(slices.Clone(p.countedBackups), func(kept format.Manifest) bool {
		return kept.ClusterID == m.ClusterID && kept.Branch < m.Branch
	})
	if m.Suspect {
		return len(newer)
	}
	return intactCount(newer)
}

// intactCount returns the number of backups that are not suspected of damage.
func intactCount(backups []format.Manifest) int {
	count := 0
	for _, m := range backups {
		if !m.Suspect {
			count++
		}
	}
	return count
}

// keptBackups returns b's remaining backups, oldest first. It excludes manual backups, unless they are substitutes.
func (p *prunePlan) keptBackups(b *Branch) []format.Manifest {
	return slices.DeleteFunc(slices.Clone(b.Backups), func(m format.Manifest) bool {
		return (m.Schedule == "" && !p.isSubstitute(m)) || p.isExpired(m)
	})
}

func (p *prunePlan) isExpired(m format.Manifest) bool {
	return slices.ContainsFunc(p.expired, func(expired format.Manifest) bool {
		return expired.Data == m.Data && expired.ClusterID == m.ClusterID
	})
}

// needsDelta reports whether the delta must be kept. Only the branch that the delta was written to is considered. A later
// branch can use an inherited delta only together with a backup that the original branch keeps too. Branches outside
// the series keep all of their deltas.
func (p *prunePlan) needsDelta(c *Catalog, d format.Delta) bool {
	if p.age(d.Stored) < p.lockPeriod {
		return true
	}

	// Several histories can share a branch number, and the delta is kept if any of them needs it. A delta whose number
	// is not in the catalog is kept too.
	known := false
	for _, b := range c.Branches {
		if b.Number != d.Branch {
			continue
		}
		known = true
		isAtEnd := format.CompareDeltas(d, p.resumeDelta[b]) >= 0
		if !p.archiveExpired[b] && (!d.Precedes(p.oldestKept[b]) || isAtEnd) {
			return true
		}
	}
	return !known
}

// deleteDeltas deletes the cluster's deltas that the plan does not need, oldest first. It lists the archive again,
// because the catalog contains only the recent deltas.
func (p *pruner) deleteDeltas(ctx context.Context, c *Catalog) error {
	var unneeded []format.Delta
	err := p.eachDelta(ctx, c, func(d format.Delta) {
		if !p.plan.needsDelta(c, d) && c.keys.TrustsDelta(d) {
			unneeded = append(unneeded, d)
		}
	})
	if err != nil {
		return err
	}

	slices.SortFunc(unneeded, format.CompareDeltas)
	for _, d := range unneeded {
		deleted, err := p.delete(ctx, d.Path)
		if err != nil {
			return err
		}
		if deleted {
			p.pruned.Deltas++
		}
	}
	return nil
}

// findResumeDelta returns the delta that a writer would continue from. Of the deltas that end at the archive's last
// position, this is the most recently stored delta.
func (b *Branch) findResumeDelta() (last format.Delta) {
	for _, d := range b.Deltas {
		if d.End != last.End || !d.Stored.Before(last.Stored) {
			last = d
		}
	}
	return last
}

// deleteBackup deletes the backup's manifest, and then its snapshot. The snapshot is kept if the manifest cannot be
// deleted.
func (p *pruner) deleteBackup(ctx context.Context, m format.Manifest) error {
	p.Progress.Printf("deleting backup %s of branch %s", m.Name, m.BranchID())
	if deleted, err := p.delete(ctx, format.ManifestPath(m.ClusterID, m.Name)); !deleted {
		return err
	}
	p.pruned.Backups = append(p.pruned.Backups, m.Name)

	_, err := p.delete(ctx, m.DataPath())
	return err
}

// deleteOrphans deletes old objects in the data directory that belong to no manifest.
func (p *pruner) deleteOrphans(ctx context.Context, c *Catalog) error {
	for _, o := range c.orphans {
		if p.plan.age(o.Modified) < max(orphanAge, p.plan.lockPeriod) {
			continue
		}
		p.Progress.Printf("deleting %s of cluster %s, which has no manifest", o.Name, c.Cluster)
		if _, err := p.delete(ctx, path.Join(c.Cluster, format.DataDir, o.Name)); err != nil {
			return err
		}
	}
	return nil
}
