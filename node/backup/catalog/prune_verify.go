package catalog

import (
	"context"
	"iter"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// A deletion relies on the kept backups beside it, its anchors: they take over the states that the deleted objects
// could restore. So pruning verifies the anchors, and not all backups. If an anchor is damaged, the nearest usable
// backup stays as its substitute, with the archive after it:
//
//	backup        A        B        C       D     E
//	by its age    expired  expired  kept    kept  kept    C is the anchor
//	C is intact   deleted  deleted  kept    kept  kept    a damaged D does no harm: C and the archive replace it
//	C is damaged  deleted  kept     kept    kept  kept    the states from C to D need B

// verifyAnchors verifies the anchors of a plan in a catalog, and adds the substitutes to the plan. outdated says that
// the plan has counted a backup that is not intact, and must be made again. Errors come from the store.
func (r Repository) verifyAnchors(ctx context.Context, p *prunePlan, c *Catalog) (outdated bool, _ error) {
	for _, b := range c.Branches {
		if !slices.Contains(p.series, b) {
			continue
		}

		for _, i := range p.anchors(c, b) {
			anchor := b.Backups[i]
			usable, err := r.verifyBackup(ctx, c, anchor)
			if err != nil {
				return false, err
			}
			if !usable && anchor.Intact() {
				return true, nil
			}

			if !usable || p.retainsUnreadableBefore(c, anchor) {
				err = r.keepSubstitute(ctx, p, c, slices.Backward(b.Backups[:i]))
			}
			if !usable && err == nil { // there may be no earlier one, and the anchor's schedule keeps the later states
				err = r.keepSubstitute(ctx, p, c, slices.All(b.Backups[i+1:]))
			}
			if err != nil {
				return false, err
			}
		}
	}
	return false, nil
}

// anchors returns the indexes of a branch's anchors in its Backups.
func (p *prunePlan) anchors(c *Catalog, b *Branch) (indexes []int) {
	previous := -1 // the last kept backup
	followsDeletion := p.cutsArchive(c)
	for i, m := range b.Backups {
		switch {
		case m.Schedule == "": // its owner may delete it
		case p.isExpired(m):
			if previous >= 0 && c.archiveReachesBackTo(m) {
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

// retainsUnreadableBefore reports whether a backup with an unreadable manifest precedes another backup, and is young
// enough to be kept. A count needs no such rule, because it leaves that backup out.
func (p *prunePlan) retainsUnreadableBefore(c *Catalog, m format.Manifest) bool {
	isRetained := func(stored time.Time) bool {
		return p.keep.MaxAge > 0 && stored.Before(m.Stored) && p.age(stored) <= p.keep.MaxAge
	}
	for _, u := range c.unreadable {
		if !u.isJunk() && isRetained(u.stored) {
			return true
		}
	}

	// A wrong bit in a signature looks like a forgery. A real forgery only keeps one more backup.
	return slices.ContainsFunc(c.untrusted, func(u format.Manifest) bool { return isRetained(u.Stored) })
}

// keepSubstitute keeps the first usable backup of some candidates, if the archive may continue it.
func (r Repository) keepSubstitute(
	ctx context.Context, p *prunePlan, c *Catalog, candidates iter.Seq2[int, format.Manifest],
) error {
	for _, m := range candidates {
		if !c.archiveReachesBackTo(m) {
			continue
		}

		usable, err := r.verifyBackup(ctx, c, m)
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

// substitute keeps a backup, and the archive after it.
func (p *prunePlan) substitute(m format.Manifest) {
	p.substitutes[m.DataPath()] = true
	p.expired = slices.DeleteFunc(p.expired, p.isSubstitute)
	p.findOldest()
}

func (p *prunePlan) isSubstitute(m format.Manifest) bool { return p.substitutes[m.DataPath()] }

// cutsArchive reports whether the plan deletes the beginning of a branch's archive.
func (p *prunePlan) cutsArchive(c *Catalog) bool {
	for _, first := range c.firstDeltas {
		if !p.needs(c, first) {
			return true
		}
	}
	return false
}

// archiveReachesBackTo reports whether the cluster has an archive that begins no later than a backup.
func (c *Catalog) archiveReachesBackTo(m format.Manifest) bool {
	for _, first := range c.firstDeltas {
		if first.Start.Revision <= m.Revision {
			return true
		}
	}
	return false
}
