package prune

import (
	"context"
	"iter"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
)

// Pruning deletes expired backups, and the deltas that precede the oldest kept backup. That is only safe if the
// neighboring backups that are kept are intact, because restores will start from them instead. These neighbors are
// called anchors. Pruning verifies only the anchors, because downloading all backups would be too expensive. If an
// anchor is damaged, pruning keeps the nearest usable backup as a substitute, together with the deltas after it:
//
//	backup        A        B        C       D     E
//	by its age    expired  expired  kept    kept  kept    C is the anchor
//	C is intact   deleted  deleted  kept    kept  kept    D need not be verified: C and the deltas can replace it
//	C is damaged  deleted  kept     kept    kept  kept    B is needed to restore the states between C and D

// verifyAnchors verifies the plan's anchors in c, and adds any necessary substitutes to the plan. It returns an error
// if the object store fails.
//
// If outdated is true, the caller must plan again and then call verifyAnchors again. In the example with a damaged C:
//
//  1. The first plan counts C as intact. Verification fails, which flags C as suspect in c, and outdated is true.
//  2. The second plan knows that C is not intact. Verification fails again, and C now gets its substitutes.
func verifyAnchors(
	ctx context.Context, r catalog.Repository, p *prunePlan, c *catalog.Catalog,
) (outdated bool, _ error) {
	for _, b := range c.Branches {
		// p.series holds the branches that this plan prunes.
		if !slices.Contains(p.series, b) {
			continue
		}

		for _, i := range p.anchors(c, b) {
			anchor := b.Backups[i]
			usable, err := check.VerifyBackup(ctx, r, c, anchor)
			if err != nil {
				return false, err
			}
			if !usable && anchor.Intact() {
				return true, nil
			}

			if err := keepSubstitutesFor(ctx, r, p, c, b, i, usable); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}

// keepSubstitutesFor keeps the substitutes that the anchor b.Backups[i] needs, if any. usable is the result of
// verifying the anchor.
func keepSubstitutesFor(
	ctx context.Context, r catalog.Repository, p *prunePlan, c *catalog.Catalog, b *catalog.Branch, i int, usable bool,
) error {
	earlier := slices.Backward(b.Backups[:i])
	later := slices.All(b.Backups[i+1:])

	if usable {
		// A backup with an unreadable manifest is missing from b.Backups, so it is never an anchor. If it is too recent
		// to expire, its state must stay restorable. That takes a backup from before the anchor.
		if p.retainsUnreadableBefore(c, b.Backups[i]) {
			return keepSubstitute(ctx, r, p, c, earlier)
		}
		return nil
	}

	// An earlier backup and the deltas after it can reproduce the damaged anchor's state.
	if err := keepSubstitute(ctx, r, p, c, earlier); err != nil {
		return err
	}
	// There might be no usable earlier backup, so the states after the anchor need a verified backup too.
	return keepSubstitute(ctx, r, p, c, later)
}

// anchors returns the indexes of the anchors in b.Backups, which is ordered from old to new. Several schedules with
// different retention can share a branch, so expired backups can lie between kept backups:
//
//	backup  A     B     C        D        E     F
//	plan    kept  kept  expired  expired  kept  kept
//
// E is an anchor, because it is the first kept backup after a deletion. If the plan deletes the oldest deltas, A is an
// anchor for the same reason.
//
// B is an anchor if the archive reaches back to C or D, because their states will then be restored from B and the
// deltas. B can be found twice, for C and for D, so duplicates are removed at the end.
func (p *prunePlan) anchors(c *catalog.Catalog, b *catalog.Branch) (indexes []int) {
	previous := -1 // index of the last kept backup
	followsDeletion := p.cutsArchive(c)
	for i, m := range b.Backups {
		switch {
		case p.standsAlone(m):
		case p.isExpired(m):
			if previous >= 0 && archiveReachesBackTo(c, m) {
				indexes = append(indexes, previous)
			}
			followsDeletion = true
		default:
			if followsDeletion {
				indexes = append(indexes, i)
			}
			followsDeletion = false
			previous = i
		}
	}
	return slices.Compact(indexes)
}

// retainsUnreadableBefore reports whether a backup with an unreadable manifest precedes m, and is within Keep.MaxAge.
// Such a backup needs a substitute. Keep.Count needs no such rule, because unreadable backups are not counted.
func (p *prunePlan) retainsUnreadableBefore(c *catalog.Catalog, m format.Manifest) bool {
	isRetained := func(stored time.Time) bool {
		return p.keep.MaxAge > 0 && stored.Before(m.Stored) && p.age(stored) <= p.keep.MaxAge
	}
	for _, u := range c.Unreadable {
		if !u.IsStrayManifest() && isRetained(u.Stored) {
			return true
		}
	}

	// An untrusted manifest has an invalid signature. That may be a flipped bit, so it counts as unreadable too. If it
	// really is a forgery, the only cost is one extra backup.
	return slices.ContainsFunc(c.Untrusted, func(u format.Manifest) bool { return isRetained(u.Stored) })
}

// keepSubstitute verifies the candidates in order, and changes the plan to keep the first usable one. It skips backups
// from before the start of the archive, because no deltas lead from them to other states. Finding no substitute is not
// an error.
func keepSubstitute(
	ctx context.Context, r catalog.Repository, p *prunePlan, c *catalog.Catalog,
	candidates iter.Seq2[int, format.Manifest],
) error {
	for _, m := range candidates {
		if !archiveReachesBackTo(c, m) {
			continue
		}

		usable, err := check.VerifyBackup(ctx, r, c, m)
		if err != nil {
			return err
		}
		if usable {
			p.substitute(m)
			return nil
		}
	}
	return nil
}

// substitute changes the plan to keep the backup m and the deltas after it.
func (p *prunePlan) substitute(m format.Manifest) {
	p.substitutes[m.DataPath()] = true
	p.expired = slices.DeleteFunc(p.expired, p.isSubstitute)
	p.findOldest()
}

func (p *prunePlan) isSubstitute(m format.Manifest) bool { return p.substitutes[m.DataPath()] }

// cutsArchive reports whether the plan deletes the first delta of any branch.
func (p *prunePlan) cutsArchive(c *catalog.Catalog) bool {
	for _, first := range c.FirstDeltas {
		if !p.needsDelta(c, first) {
			return true
		}
	}
	return false
}

// archiveReachesBackTo reports whether the cluster has a delta that starts at or before m's revision.
func archiveReachesBackTo(c *catalog.Catalog, m format.Manifest) bool {
	for _, first := range c.FirstDeltas {
		if first.Start.Revision <= m.Revision {
			return true
		}
	}
	return false
}
