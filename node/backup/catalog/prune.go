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

// Keep says which backups of a schedule are kept. A field that is 0 is no limit. The newest backup is always kept.
type Keep struct {
	// Count is the greatest number of backups.
	Count int
	// MaxAge is measured from the newest backup, by the clock of the store. So nothing expires while backups fail.
	MaxAge time.Duration
}

// expires reports whether a backup of an age is beyond the limits, if that many newer ones are kept.
func (k Keep) expires(newer int, age time.Duration) bool {
	tooMany := k.Count > 0 && newer >= k.Count
	tooOld := k.MaxAge > 0 && age > k.MaxAge
	return tooMany || tooOld
}

// orphanAge is the age from which data without a manifest cannot belong to a backup in progress.
const orphanAge = 7 * 24 * time.Hour

// Pruned is the result of Prune.
type Pruned struct {
	// Backups are the names of the deleted backups.
	Backups []string
	// Deltas is the number of deleted deltas.
	Deltas int
	// Locked is the number of backups that are kept only because of Object Lock.
	Locked int
	// Unreadable are the names of the backups that are kept because their manifests cannot be read now. The archives of
	// their clusters are kept too.
	Unreadable []string
	// Damaged are the names of the backups whose snapshots have failed their verification.
	Damaged []string
}

// Describe says what was deleted and what was not. r and err are the receiver and the error of Prune.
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

// Prune deletes the backups of newest's schedule that are not to be kept, and what failed backups have left. It also
// deletes the archive before the oldest backup of any schedule. Manifests go first, so that an interruption leaves no
// incomplete backup.
//
// The branches that newest's branch has replaced count as its older part. That includes earlier clusters of the
// lineage, once this one has two backups of the schedule and they have missed one. A cluster that still runs has shown
// that by then, and is not replaced.
//
// It first verifies newest, and the backups on which a deletion relies: see verifyAnchors.
//
// A backup whose snapshot cannot be read does not take the place of one that can. Nothing is deleted of a backup whose
// manifest cannot be read, because it may be of another schedule, or of none. Nothing at all is deleted of a cluster
// that has objects of a later release, because they may need any other object. For newest's own cluster that is a
// version.UnsupportedError.
//
// Other errors come from the store. The result then says what was deleted. An object that the store refuses to delete
// does not prevent the deletion of the others.
func (r Repository) Prune(ctx context.Context, newest format.Manifest, keep Keep) (Pruned, error) {
	catalogs, series, err := r.series(ctx, newest)
	if err != nil || len(series) == 0 || newest.Schedule == "" {
		return Pruned{}, err
	}
	if err := catalogs[0].laterRelease(); err != nil {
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
	return p.pruned, cmp.Or(err, p.refused)
}

// planVerified returns a plan that relies only on verified backups. It returns an error if newest is not usable, or if
// the store fails.
func (r Repository) planVerified(
	ctx context.Context, catalogs []*Catalog, series []*Branch, newest format.Manifest, keep Keep,
) (*prunePlan, error) {
	r.Verdicts = cmp.Or(r.Verdicts, &Verdicts{})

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
	for { // each repetition has one intact backup less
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

// pruner carries out a plan.
type pruner struct {
	Repository
	plan   *prunePlan
	pruned Pruned
	// refused is the error of the first object that the store has refused to delete.
	refused error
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

		// The revision of an unreadable backup is unknown, so it may need any delta.
		unreadable := c.returningBackups()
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

// delete deletes an object. It returns no error if the store refuses only that object.
func (p *pruner) delete(ctx context.Context, object string) (deleted bool, _ error) {
	err := p.Store.Delete(ctx, object)
	if isInaccessible(err) {
		p.refused = cmp.Or(p.refused, err)
		return false, nil
	}
	return err == nil, err
}

// series returns the branch of a backup and those that it has replaced, the newest first, with their catalogs. It
// returns nothing if the backup is not listed.
func (r Repository) series(ctx context.Context, newest format.Manifest) ([]*Catalog, []*Branch, error) {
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
			if c.hasMissed(newest.Schedule, current.lastStored()) && !c.mayHaveGrown() && c.laterRelease() == nil {
				catalogs = append(catalogs, c)
			}
		}
	}

	// An abandoned cluster is replaced even while it runs, but it is pruned only after a whole period without uploads.
	hasEnded := func(b *Branch) bool {
		isLater := func(m format.Manifest) bool { return hasRunBefore(m) && m.Stored.After(b.lastStored()) }
		return current.Replaces(b) && (current.follows(b) || slices.ContainsFunc(current.Backups, isLater))
	}
	replaced := slices.DeleteFunc(branchesOf(catalogs), func(b *Branch) bool { return !hasEnded(b) })
	slices.SortStableFunc(replaced, func(a, b *Branch) int { return b.End.Time.Compare(a.End.Time) })
	return catalogs, slices.Insert(replaced, 0, current), nil
}

// mayHaveGrown reports whether an unreadable backup may show that the cluster still runs.
func (c *Catalog) mayHaveGrown() bool {
	return len(c.Branches) > 0 && c.unreadableSince(c.Branches[len(c.Branches)-1].lastStored()) != nil
}

// hasMissed reports whether the cluster has missed a backup of a schedule by now. The last two backups give its period:
// after backups at 1:00 and 2:00, the next backup counts as missed from 3:30.
func (c *Catalog) hasMissed(schedule string, now time.Time) bool {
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
	grace := period / 2 // a backup that only takes longer than the previous backup is not missed
	return now.Sub(times[0]) > period+grace
}

// replacedClusters returns the other clusters that are abandoned, or have a branch in Replaces.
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

// prunePlan says what Prune deletes.
type prunePlan struct {
	series     []*Branch
	schedule   string
	keep       Keep
	lockPeriod time.Duration
	// now is when the newest backup was stored.
	now time.Time

	// expired are the backups to delete, the newest first.
	expired []format.Manifest
	// substitutes are the snapshots of the backups that stay in the place of unusable ones, or as bridges.
	substitutes map[string]bool
	// counted are the kept backups that count toward Keep.Count.
	counted []format.Manifest
	// locked is the number of backups that are kept only because of Object Lock.
	locked int
	// oldest has the backup before which the archive of a branch is deleted. ended are the branches whose whole archive
	// is.
	oldest map[*Branch]format.Manifest
	ended  map[*Branch]bool
	// continued has the delta after which the archive of a branch continues.
	continued map[*Branch]format.Delta
}

// planPrune decides about the backups that precede newest. They are sorted by revision, because times are wrong after
// a jump of the clock, or in a copy of the repository.
func planPrune(series []*Branch, newest format.Manifest, keep Keep, lockPeriod time.Duration) *prunePlan {
	own := series[0].OwnBackups()
	i := slices.IndexFunc(own, func(m format.Manifest) bool { return m.Name == newest.Name })

	plan := &prunePlan{
		series:      series,
		schedule:    newest.Schedule,
		keep:        keep,
		lockPeriod:  lockPeriod,
		now:         own[i].Stored,
		substitutes: map[string]bool{},
		counted:     []format.Manifest{own[i]},
		oldest:      map[*Branch]format.Manifest{},
		ended:       map[*Branch]bool{},
		continued:   map[*Branch]format.Delta{},
	}
	plan.decide(own[:i])

	// The archive of a branch without scheduled backups lasts as long as a backup at its end would.
	for _, b := range series[1:] {
		plan.ended[b] = keep.expires(intactCount(plan.counted), plan.age(b.lastStored()))
		first := len(plan.expired)
		plan.decide(b.OwnBackups())

		if !plan.ended[b] {
			plan.keepBase(b, first)
		}
	}

	for _, b := range series {
		plan.continued[b] = b.continuedDelta()
	}
	plan.findOldest()
	return plan
}

// findOldest keeps the archive of each branch from its oldest kept backup on.
func (p *prunePlan) findOldest() {
	for _, b := range p.series {
		if kept := p.kept(b); len(kept) > 0 {
			p.oldest[b] = kept[0]
			p.ended[b] = false
		}
	}
}

func (p *prunePlan) age(stored time.Time) time.Duration { return max(p.now.Sub(stored), 0) }

// keepBase makes sure that an archive that stays has a backup, and an intact one if there is any. The expired backups
// of its branch begin at the index first.
func (p *prunePlan) keepBase(b *Branch, first int) {
	kept := p.kept(b)
	spared := slices.IndexFunc(p.expired[first:], format.Manifest.Intact)
	if len(kept) == 0 && first < len(p.expired) {
		spared = max(spared, 0)
	}

	if spared >= 0 && !slices.ContainsFunc(kept, format.Manifest.Intact) {
		p.expired = slices.Delete(p.expired, first+spared, first+spared+1)
	}
}

// decide decides which backups of a branch expire. It must be called for the branches in the order of the series.
//
// Only intact backups push out an intact one. But any backups push out one that is not, or those in cold storage would
// never expire. With a count of 3, the newest first:
//
//	intact  cold  cold  cold     intact  intact  intact
//	kept    kept  kept  expired  kept    kept    expired
func (p *prunePlan) decide(backups []format.Manifest) {
	// Another schedule keeps the archive from its oldest backup on. The archive's own backups there bound the replay,
	// and continue it after gaps.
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
		case expired:
			p.locked++
		case m.Schedule == format.AnySchedule: // gaps must not push out the scheduled backups
		default:
			p.counted = append(p.counted, m)
		}
	}
}

// countNewer returns how many of the backups that were kept so far count against m.
//
// The series is sorted by the end of each branch. However, a leader extends its branch until it notices a later branch,
// so the earlier branch can end last. Its backups are older nevertheless, and must not displace m.
func (p *prunePlan) countNewer(m format.Manifest) int {
	newer := slices.DeleteFunc(slices.Clone(p.counted), func(kept format.Manifest) bool {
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

// kept returns a branch's remaining backups of any schedule and its substitutes, the oldest first.
func (p *prunePlan) kept(b *Branch) []format.Manifest {
	return slices.DeleteFunc(slices.Clone(b.Backups), func(m format.Manifest) bool {
		return (m.Schedule == "" && !p.isSubstitute(m)) || p.isExpired(m)
	})
}

func (p *prunePlan) isExpired(m format.Manifest) bool {
	return slices.ContainsFunc(p.expired, func(expired format.Manifest) bool {
		return expired.Data == m.Data && expired.ClusterID == m.ClusterID
	})
}

// needs reports whether a delta of a cluster must stay. Its own branch decides that: what a later branch has
// inherited is of use only with a backup that the own branch keeps too. A branch outside the series needs all its
// deltas.
func (p *prunePlan) needs(c *Catalog, s format.Delta) bool {
	if p.age(s.Stored) < p.lockPeriod {
		return true
	}

	known := false
	for _, b := range c.Branches {
		if b.Number != s.Branch {
			continue
		}
		known = true
		isAtEnd := format.CompareDeltas(s, p.continued[b]) >= 0
		if !p.ended[b] && (!s.Precedes(p.oldest[b]) || isAtEnd) {
			return true
		}
	}
	return !known
}

// deleteDeltas deletes the deltas of a cluster that the plan does not need, the oldest first. It lists them again,
// because the catalog has only the recent ones.
func (p *pruner) deleteDeltas(ctx context.Context, c *Catalog) error {
	var unneeded []format.Delta
	err := p.eachDelta(ctx, c, func(s format.Delta) {
		if !p.plan.needs(c, s) && c.keys.TrustsDelta(s) {
			unneeded = append(unneeded, s)
		}
	})
	if err != nil {
		return err
	}

	slices.SortFunc(unneeded, format.CompareDeltas)
	for _, s := range unneeded {
		deleted, err := p.delete(ctx, s.Path)
		if err != nil {
			return err
		}
		if deleted {
			p.pruned.Deltas++
		}
	}
	return nil
}

// continuedDelta returns the delta after which the archive continues: the last one that was stored at its end.
func (b *Branch) continuedDelta() (last format.Delta) {
	for _, s := range b.Deltas {
		if s.End != last.End || !s.Stored.Before(last.Stored) {
			last = s
		}
	}
	return last
}

// deleteBackup deletes a manifest, and only then its snapshot.
func (p *pruner) deleteBackup(ctx context.Context, m format.Manifest) error {
	p.Progress.Printf("deleting backup %s of branch %s", m.Name, m.BranchID())
	if deleted, err := p.delete(ctx, format.ManifestPath(m.ClusterID, m.Name)); !deleted {
		return err
	}
	p.pruned.Backups = append(p.pruned.Backups, m.Name)

	_, err := p.delete(ctx, m.DataPath())
	return err
}

// deleteOrphans deletes old data that belongs to no backup.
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
