package prune

import (
	"cmp"
	"context"
	"slices"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// A restore loads a backup, and replays the deltas after it. A schedule with a long retention therefore keeps all
// deltas from its oldest backup on.
//
// If the archive has a gap, the deltas after the gap can only be replayed on a later backup, which may belong to a
// schedule with a short retention. Pruning keeps such a backup beyond its own schedule's limit, and calls it a bridge.
// In this example, hourly@30 is a backup at revision 30, and [31-40] is a delta. Both hourly@30 and hourly@40 have
// expired, but revisions 30 to 49 could not be restored without hourly@30:
//
//	weekly@10  [11-20]  gap  hourly@30  [31-40]  hourly@40  [41-50]  hourly@50
//	kept                     a bridge            deleted             kept
//
// A bridge is kept until the backups before it expire.

// keepBridges finds the bridges in c, and takes them off the plan's list of expired backups. It handles each branch
// separately. It returns an error if the object store fails. Manual backups, which have no schedule, neither need a
// bridge nor serve as one.
func keepBridges(ctx context.Context, r catalog.Repository, p *prunePlan, c *catalog.Catalog) error {
	isKept := func(m format.Manifest) bool { return !p.standsAlone(m) && !p.isExpired(m) }
	for _, b := range c.Branches {
		// Backups are sorted oldest first. Only an expired backup that follows a kept backup can be a bridge.
		oldestKept := slices.IndexFunc(b.Backups, isKept)
		if oldestKept < 0 {
			continue
		}
		candidates := b.Backups[oldestKept:]
		if !slices.ContainsFunc(candidates, p.isExpired) {
			continue
		}
		runs, err := listRuns(ctx, r, c, b)
		if err != nil {
			return err
		}

		// The oldest backup in a run can restore the most revisions of that run. If it has expired, it becomes a
		// bridge. substitute makes the plan keep it.
		for _, run := range runs {
			i := slices.IndexFunc(candidates, func(m format.Manifest) bool {
				return !p.standsAlone(m) && m.Intact() && run.first <= m.Revision && m.Revision <= run.last
			})
			if i >= 0 && p.isExpired(candidates[i]) {
				p.substitute(candidates[i])
			}
		}
	}
	return nil
}

// archiveRun is a range of revisions in which the archive has no gap. first is the revision before the first change, on
// which the run can be replayed. The deltas [31-40] and [41-50] are thus {30, 40} and {40, 50}, and form the run {30,
// 50}.
type archiveRun struct{ first, last int64 }

// listRuns returns the gapless ranges of the deltas that were written to b. It lists the archive again, because the
// catalog contains only the recent deltas.
func listRuns(ctx context.Context, r catalog.Repository, c *catalog.Catalog, b *catalog.Branch) ([]archiveRun, error) {
	var deltas []archiveRun
	err := r.EachDelta(ctx, c, func(d format.Delta) {
		if d.Branch == b.Number && d.Intact() && c.Keys.TrustsDelta(d) {
			deltas = append(deltas, archiveRun{first: d.Start.Revision, last: d.End.Revision})
		}
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(deltas, func(a, b archiveRun) int { return cmp.Compare(a.first, b.first) })

	var runs []archiveRun
	for _, d := range deltas {
		if n := len(runs); n > 0 && d.first <= runs[n-1].last {
			runs[n-1].last = max(runs[n-1].last, d.last)
		} else {
			runs = append(runs, d)
		}
	}
	return runs, nil
}
