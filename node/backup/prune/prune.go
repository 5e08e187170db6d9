package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
)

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

// Result is the result of Apply.
type Result struct {
	// Backups are the names of the deleted backups.
	Backups []string
	// Deltas is the number of deleted deltas.
	Deltas int
	// Locked is the number of backups that are kept only because of Object Lock.
	Locked int
	// Unreadable lists the backups that are kept because their manifests are currently inaccessible. The archives of
	// their clusters are kept too.
	Unreadable []string
	// Damaged lists the backups whose manifests or snapshots were found to be damaged, or whose snapshots are missing.
	Damaged []string
	// SkippedClusters lists the replaced clusters that are not pruned, because they have objects in another format.
	SkippedClusters []string
}

// HasProblems reports whether the user must act even though pruning has returned no error. Object Lock is no problem,
// because the user has configured it, and it ends by itself.
func (p Result) HasProblems() bool {
	return len(p.Damaged)+len(p.Unreadable)+len(p.SkippedClusters) > 0
}

// Describe summarizes what was deleted and what was kept. r and err are the repository and the error of the Apply call.
func (p Result) Describe(r catalog.Repository, err error) string {
	text := fmt.Sprintf("deleted %d older backups, and %d of the archive's deltas that no remaining backup needs",
		len(p.Backups), p.Deltas)
	if p.Locked > 0 {
		text += fmt.Sprintf("; %d backups are still protected by Object Lock", p.Locked)
	}
	if n := len(p.Unreadable); n > 0 {
		text += fmt.Sprintf("; kept %d backups whose manifests cannot be read, such as %.128s, and the archive that "+
			"they may need: run `%s`, and make them readable or delete them", n, p.Unreadable[0], r.ListCommand())
	}
	if n := len(p.Damaged); n > 0 {
		text += fmt.Sprintf("; %d backups are damaged, such as %.128s: check the backup storage, "+
			"and remove them with `raftsman backup delete`", n, p.Damaged[0])
	}
	if len(p.SkippedClusters) > 0 {
		text += fmt.Sprintf("; kept the replaced cluster %s, because this release cannot read some of its objects: "+
			"run `%s`", p.SkippedClusters[0], r.ListCommand())
	}
	if err != nil {
		text += fmt.Sprintf("; the rest could not be deleted: %.500v", err)
	}
	return text
}

// Apply applies the retention policy keep to the schedule that took the backup newest. It deletes the schedule's
// expired backups, the leftovers of failed backups, and the deltas that precede the oldest remaining backup of any
// schedule. It deletes each manifest before its snapshot, so that an interruption never leaves an incomplete backup.
//
// The branches that newest's branch has replaced are pruned as if they were its older part. For example, cluster B was
// restored from cluster A, and keep.Count is 3:
//
//	backups   A1       A2       A3     B1     B2 (newest)
//	result    deleted  deleted  kept   kept   kept
//
// If newest is an automatic backup, only the archive of its own branch is pruned. keep.MaxAge is then the period to
// keep unless the cluster has scheduled backups.
//
// Apply deletes nothing, and returns the error of CheckOwner, if another cluster owns the location.
//
// Apply is conservative about objects that it cannot read:
//   - It first verifies newest, and the backups that take over from deleted objects (see verifyAnchors).
//   - A backup with an unreadable snapshot never displaces a readable backup.
//   - A backup with an unreadable manifest is kept, because it may be manual or belong to another schedule.
//   - Nothing is deleted from a cluster that has objects in another format, because those may depend on any other
//     object. For newest's own cluster, Apply then returns an error that satisfies format.IsOtherFormat.
//
// If the object store fails, Apply returns the error along with the deletions so far. If the store denies the deletion
// of one object, Apply still deletes the other objects.
func Apply(ctx context.Context, r catalog.Repository, newest format.Manifest, keep Keep) (Result, error) {
	if newest.Schedule == "" {
		return Result{}, nil
	}

	owner, err := r.Owner(ctx)
	if err := cmp.Or(err, r.CheckOwner(owner, newest.ClusterID, newest.Guest)); err != nil {
		return Result{}, err
	}

	// series holds newest's branch, followed by the branches that it has replaced. catalogs holds the listings of their
	// clusters, starting with newest's cluster.
	p := pruner{Repository: r}
	catalogs, series, err := findSeries(ctx, r, owner, newest, &p.pruned)
	if err != nil {
		return Result{}, err
	}
	if err := catalogs[0].OtherFormatError(); err != nil {
		return Result{}, err
	}
	// Open each snapshot briefly, and flag the unreadable ones as Suspect, so that they do not count as kept backups.
	for _, c := range catalogs {
		noteListedDamage(c)
		if err := check.ProbeSnapshots(ctx, r, c); err != nil {
			return Result{}, err
		}
	}

	p.plan, err = planVerified(ctx, r, catalogs, series, newest, keep)
	for _, c := range catalogs {
		p.pruned.Damaged = append(p.pruned.Damaged, c.Damaged...)
	}
	if err != nil {
		return p.pruned, err
	}

	p.pruned.Locked = p.plan.locked
	err = p.run(ctx, catalogs)
	return p.pruned, cmp.Or(err, p.denied)
}

// noteListedDamage adds the backups to c.damaged whose damage is evident from the listing. Call it before any snapshot
// is opened, because that also flags the snapshots in cold storage as Suspect, and those are not damaged.
func noteListedDamage(c *catalog.Catalog) {
	for _, b := range c.Branches {
		for _, m := range b.OwnBackups() {
			if m.Suspect {
				c.Damaged = append(c.Damaged, m.Name)
			}
		}
	}
	for _, u := range c.Unreadable {
		if !u.IsStrayManifest() && errors.Is(u.Err, format.ErrDamaged) {
			c.Damaged = append(c.Damaged, u.Name)
		}
	}
}

// planVerified returns a plan that relies only on verified backups. It returns an error if newest is unusable, or if
// the object store fails.
func planVerified(
	ctx context.Context, r catalog.Repository, catalogs []*catalog.Catalog, series []*catalog.Branch,
	newest format.Manifest, keep Keep,
) (*prunePlan, error) {
	// Cache the results of verifications, so that planning again does not download a snapshot again.
	r.Verdicts = cmp.Or(r.Verdicts, &catalog.Verdicts{})

	// The caller's manifest lacks the fields that a listing sets, such as Suspect, so use the listed copy.
	own := series[0].OwnBackups()
	listed := own[slices.IndexFunc(own, func(m format.Manifest) bool { return m.Name == newest.Name })]
	if newest.Scheduled() { // an automatic backup displaces no other backup
		usable, err := check.VerifyBackup(ctx, r, catalogs[0], listed)
		if err != nil {
			return nil, err
		}
		if !usable || listed.Suspect {
			return nil, fmt.Errorf("the snapshot of backup %s cannot be read: run `%s`", newest.Name, r.ListCommand())
		}
	}

	for { // terminates, because each retry has flagged one more backup as Suspect
		plan := planPrune(series, newest, keep, r.Store.LockPeriod())
		plan.boundArchive(catalogs[0], listed)
		outdated, err := securePlan(ctx, r, plan, catalogs)
		if err != nil {
			return nil, err
		}
		if !outdated {
			return plan, nil
		}
	}
}

// securePlan performs the steps 3 and 4 for each cluster, both of which can add backups to keep. outdated is true if a
// backup that the plan relies on has failed verification. That backup is now Suspect, and the caller must plan again.
func securePlan(
	ctx context.Context, r catalog.Repository, plan *prunePlan, catalogs []*catalog.Catalog,
) (outdated bool, err error) {
	for _, c := range catalogs {
		if err := keepBridges(ctx, r, plan, c); err != nil {
			return false, err
		}
		if outdated, err = verifyAnchors(ctx, r, plan, c); err != nil || outdated {
			return outdated, err
		}
	}
	return false, nil
}

// pruner executes a prunePlan.
type pruner struct {
	catalog.Repository
	plan   *prunePlan
	pruned Result
	// denied is the error for the first deletion that the object store denied.
	denied error
}

func (p *pruner) run(ctx context.Context, catalogs []*catalog.Catalog) error {
	for _, m := range p.plan.expired {
		if err := p.deleteBackup(ctx, m); err != nil {
			return err
		}
	}

	// If no backup could be deleted at all, the credentials probably do not permit deletion. Every attempt would then
	// waste a request for each delta.
	if p.denied != nil && len(p.pruned.Backups) == 0 {
		return nil
	}

	for _, c := range catalogs {
		if err := p.deleteOrphans(ctx, c); err != nil {
			return err
		}

		// The revision of an unreadable backup is unknown, so the backup may need any of the deltas.
		unreadable := c.InaccessibleBackups()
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

// delete deletes one object. A denial is no error (see noteDenial).
func (p *pruner) delete(ctx context.Context, object string) (deleted bool, _ error) {
	err := p.Store.Delete(ctx, object)
	return err == nil, p.noteDenial(err)
}

// noteDenial records err in p.denied and returns nil if the store has denied a deletion. It returns any other error.
func (p *pruner) noteDenial(err error) error {
	if catalog.IsInaccessible(err) {
		p.denied = cmp.Or(p.denied, err)
		return nil
	}
	return err
}

// deleteDeltas deletes the cluster's deltas that the plan does not need, oldest first. It lists the archive again,
// because the catalog contains only the recent deltas.
func (p *pruner) deleteDeltas(ctx context.Context, c *catalog.Catalog) error {
	var unneeded []format.Delta
	err := p.EachDelta(ctx, c, func(d format.Delta) {
		if !p.plan.needsDelta(c, d) && c.Keys.TrustsDelta(d) {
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

// deleteBackup deletes the backup's manifest, and then its snapshot. The snapshot is kept if the manifest cannot be
// deleted.
func (p *pruner) deleteBackup(ctx context.Context, m format.Manifest) error {
	p.Progress.Printf("deleting backup %s of branch %s", m.Name, m.BranchID())
	removed, err := removeBackup(ctx, p.Repository, m.ClusterID, m.Name, m.Data)
	if removed {
		p.pruned.Backups = append(p.pruned.Backups, m.Name)
	}
	return p.noteDenial(err)
}

// deleteOrphans deletes old snapshots and temporary files that belong to no manifest.
func (p *pruner) deleteOrphans(ctx context.Context, c *catalog.Catalog) error {
	for _, o := range c.Orphans {
		// Without a schedule, any other snapshot may be a manual backup that has lost its manifest.
		mayExpire := p.plan.schedule != format.AnySchedule || strings.HasPrefix(o.Name, format.ArchiveBackupPrefix)
		if !mayExpire || p.plan.age(o.Modified) < max(orphanAge, p.plan.lockPeriod) {
			continue
		}

		object := path.Join(c.Cluster, format.DataDir, o.Name)
		if isTombstone(o) {
			removeTombstone(ctx, p.Repository, object)
			continue
		}
		p.Progress.Printf("deleting %s of cluster %s, which has no manifest", o.Name, c.Cluster)
		if _, err := p.delete(ctx, object); err != nil {
			return err
		}
	}
	return nil
}
