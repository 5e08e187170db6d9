package catalog

import (
	"context"
	"errors"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// Start is the beginning of the period in which a branch can be restored by time. The period may have gaps.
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
	firstDelta, firstMark := c.firstDeltas[b.Number], c.firstMarks[b.Number]
	isBase := func(m format.Manifest) bool { return !m.Suspect && m.Revision >= firstDelta.Start.Revision }
	i := slices.IndexFunc(b.Backups, isBase)
	if firstMark == 0 || i < 0 {
		return Start{}
	}

	base := b.Backups[i]
	return Start{
		Time:    format.Second(max(firstSecondAfter(base.Started).Unix(), firstMark)),
		objects: []string{format.ManifestPath(c.Cluster, base.Name), firstDelta.Path},
	}
}

// firstSecondAfter returns the first time that can be restored from a backup. A time selects the state at the start of
// its second, so the second in which the backup began is too early.
func firstSecondAfter(started time.Time) time.Time { return format.Second(started.Unix() + 1) }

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
