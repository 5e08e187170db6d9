package catalog

import (
	"context"
	"errors"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// Start is the beginning of the period in which a branch can be restored by time. The period may have gaps, but it
// has no damage that a verified backup has recorded.
type Start struct {
	// Time is the first second that a restore accepts, or zero if there is none.
	Time time.Time
	// objects are the paths of the first base's manifest and of the first delta. Pruning deletes at least one of them.
	objects []string
}

// StartOf returns the Start of b. The catalog may be a RecentCatalog.
//
// The first base is the oldest backup that the archive reaches back to. An older backup, such as a manual backup whose
// deltas were pruned, can only be restored as it is.
func (c *Catalog) StartOf(b *Branch) Start {
	firstDelta, hasArchive := c.FirstDeltas[b.Number]
	isBase := func(m format.Manifest) bool { return !m.Suspect && m.Revision >= firstDelta.Start.Revision }
	i := slices.IndexFunc(b.Backups, isBase)
	if !hasArchive || i < 0 {
		return Start{}
	}

	base := b.Backups[i]
	start := Start{
		Time:    c.firstMarks.after(base, b.Number),
		objects: []string{format.ManifestPath(c.Cluster, base.Name), firstDelta.Path},
	}
	for _, d := range b.RetainedProof().Damage {
		if d.Snapshot == "" && !start.Time.IsZero() {
			start.Time = b.firstTimeAfter(d, start.Time)
		}
	}
	return start
}

// firstTimeAfter returns the first restorable time that follows the damage and is not before earliest, or zero if there
// is none. Damaged changes cannot be replayed, so the states after them need a later backup.
func (b *Branch) firstTimeAfter(d format.Damage, earliest time.Time) time.Time {
	times := []time.Time{earliest, d.Until.Truncate(time.Second).Add(time.Second)}
	if d.First < d.Last {
		i := slices.IndexFunc(b.Backups, func(m format.Manifest) bool { return m.Intact() && m.Revision >= d.Last })
		if i < 0 {
			return time.Time{}
		}

		first := b.firstMarks.after(b.Backups[i], b.Number)
		if first.IsZero() {
			return time.Time{}
		}
		times = append(times, first)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// HasMoved reports whether pruning or a user has deleted the objects at s. It costs two requests, whereas a listing
// costs one for every thousand deltas. If the object store fails, nothing is known to be deleted.
func (r Repository) HasMoved(ctx context.Context, s Start) bool {
	return slices.ContainsFunc(s.objects, func(path string) bool {
		object, err := r.Store.Get(ctx, path)
		if err == nil {
			_ = object.Close() // nothing was read
		}
		return errors.Is(err, objectstore.ErrNotFound)
	})
}
