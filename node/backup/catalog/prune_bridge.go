package catalog

import (
	"cmp"
	"context"
	"slices"

	"raftsman.dev/node/backup/format"
)

// A schedule with a long retention keeps the archive from its oldest backup on. After a gap, that archive can be
// replayed only on a later backup, which may belong to a schedule with a short retention:
//
//	weekly@10  [11-20]  gap  hourly@30  [31-40]  hourly@40  [41-50]  hourly@50
//	kept                     a bridge            deleted             kept
//
// A bridge stays until the backups before it expire.

// keepBridges adds the bridges of a catalog to the plan's substitutes. Errors come from the store.
func (r Repository) keepBridges(ctx context.Context, p *prunePlan, c *Catalog) error {
	isKept := func(m format.Manifest) bool { return m.Schedule != "" && !p.isExpired(m) }
	for _, b := range c.Branches {
		first := slices.IndexFunc(b.Backups, isKept)
		if first < 0 || !slices.ContainsFunc(b.Backups[first:], p.isExpired) {
			continue
		}
		runs, err := r.listRuns(ctx, c, b)
		if err != nil {
			return err
		}

		for _, run := range runs {
			i := slices.IndexFunc(b.Backups[first:], func(m format.Manifest) bool {
				return m.Schedule != "" && m.Intact() && run.first <= m.Revision && m.Revision <= run.last
			})
			if i >= 0 && p.isExpired(b.Backups[first+i]) {
				p.substitute(b.Backups[first+i])
			}
		}
	}
	return nil
}

// archiveRun is a range of revisions in which the archive has no gap.
type archiveRun struct{ first, last int64 }

// listRuns returns the runs of a branch's own archive. It lists the deltas again, because the catalog has only the
// recent ones.
func (r Repository) listRuns(ctx context.Context, c *Catalog, b *Branch) ([]archiveRun, error) {
	var deltas []archiveRun
	err := r.eachDelta(ctx, c, func(s format.Delta) {
		if s.Branch == b.Number && s.Intact() && c.keys.TrustsDelta(s) {
			deltas = append(deltas, archiveRun{first: s.Start.Revision, last: s.End.Revision})
		}
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(deltas, func(a, b archiveRun) int { return cmp.Compare(a.first, b.first) })

	var runs []archiveRun
	for _, s := range deltas {
		if n := len(runs); n > 0 && s.first <= runs[n-1].last {
			runs[n-1].last = max(runs[n-1].last, s.last)
		} else {
			runs = append(runs, s)
		}
	}
	return runs, nil
}
