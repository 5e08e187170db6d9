package backup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/objectstore"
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
	// Segments is the number of deleted segments.
	Segments int
	// Locked is the number of backups that are kept only because of Object Lock.
	Locked int
}

// Describe says what was deleted and what was not. err is that of Prune.
func (p Pruned) Describe(err error) string {
	text := fmt.Sprintf("deleted %d older backups and %d segments of the archive", len(p.Backups), p.Segments)
	if p.Locked > 0 {
		text += fmt.Sprintf("; %d backups are still protected by Object Lock", p.Locked)
	}
	if err != nil {
		text += fmt.Sprintf("; the rest could not be deleted: %.500v", err)
	}
	return text
}

// Prune deletes the backups of newest's cluster and schedule that are not to be kept, and what failed backups have
// left. It also deletes the archive before the oldest backup of any schedule. Manifests go first, so that an
// interruption leaves no incomplete backup.
//
// Errors are those of the store. The result then says what was deleted before the error.
func (r Repository) Prune(ctx context.Context, newest Manifest, keep Keep) (Pruned, error) {
	all, err := r.Backups(ctx, newest.ClusterID)
	if err != nil {
		return Pruned{}, err
	}
	i := slices.IndexFunc(all, func(m Manifest) bool { return m.Name == newest.Name })
	if i < 0 || newest.Schedule == "" {
		return Pruned{}, nil
	}
	now := all[i].stored

	plan := planPrune(all[:i], newest, now, keep, r.Store.LockPeriod())
	pruned := Pruned{Locked: plan.locked}
	for _, m := range plan.expired {
		if err := r.deleteBackup(ctx, m); err != nil {
			return pruned, err
		}
		pruned.Backups = append(pruned.Backups, m.Name)
	}

	if err := r.deleteOrphans(ctx, newest.ClusterID, all, now); err != nil {
		return pruned, err
	}
	pruned.Segments, err = r.deleteSegments(ctx, newest.ClusterID, plan.oldestKept, now)
	return pruned, err
}

// prunePlan says which backups Prune deletes.
type prunePlan struct {
	// expired are the backups to delete, the newest first.
	expired []Manifest
	// locked is the number of backups that are kept only because of Object Lock.
	locked int
	// oldestKept is the lowest revision of a remaining backup of any schedule.
	oldestKept int64
}

// planPrune decides about the backups that precede newest. They are sorted by revision, because times are wrong after
// a jump of the clock, or in a copy of the repository.
func planPrune(older []Manifest, newest Manifest, now time.Time, keep Keep, lockPeriod time.Duration) prunePlan {
	plan := prunePlan{oldestKept: newest.Revision}
	counted := 1 // newest
	for _, m := range slices.Backward(older) {
		if m.Schedule == "" {
			continue
		}

		age := max(now.Sub(m.stored), 0)
		prunable := m.Schedule == newest.Schedule || m.Schedule == AnySchedule
		expired := prunable && keep.expires(counted, age)
		if expired && age >= lockPeriod {
			plan.expired = append(plan.expired, m)
			continue
		}

		plan.oldestKept = min(plan.oldestKept, m.Revision)
		switch {
		case expired:
			plan.locked++
		case prunable && m.Schedule != AnySchedule: // many gaps of the archive must not push out the scheduled backups
			counted++
		}
	}

	return plan
}

func (r Repository) deleteBackup(ctx context.Context, m Manifest) error {
	r.printf("deleting backup %s", m.Name)
	if err := r.Store.Delete(ctx, manifestPath(m.ClusterID, m.Name)); err != nil {
		return err
	}
	return r.Store.Delete(ctx, m.dataPath())
}

// deleteOrphans deletes old data that belongs to no backup.
func (r Repository) deleteOrphans(ctx context.Context, cluster string, backups []Manifest, now time.Time) error {
	manifests, err := r.Store.List(ctx, path.Join(cluster, manifestDir))
	if err != nil {
		return err
	}
	data, err := r.Store.List(ctx, path.Join(cluster, dataDir))
	if err != nil {
		return err
	}

	for _, o := range data {
		recent := now.Sub(o.Modified) < max(orphanAge, r.Store.LockPeriod())
		if recent || hasManifest(o.Name, manifests, backups) {
			continue
		}
		if err := r.Store.Delete(ctx, path.Join(cluster, dataDir, o.Name)); err != nil {
			return err
		}
	}
	return nil
}

// hasManifest reports whether a data object belongs to one of the stored manifests. backups are those that could be
// decoded. Any other manifest owns all data that is named after it.
func hasManifest(data string, manifests []objectstore.Object, backups []Manifest) bool {
	return slices.ContainsFunc(manifests, func(manifest objectstore.Object) bool {
		name := strings.TrimSuffix(manifest.Name, ".json")
		i := slices.IndexFunc(backups, func(m Manifest) bool { return m.Name == name })
		if i < 0 {
			return strings.HasPrefix(data, name+"-")
		}
		return backups[i].Data == data
	})
}

// deleteSegments deletes the segments that end before a revision, and returns their number. It keeps the newest one,
// after which the archive continues.
func (r Repository) deleteSegments(ctx context.Context, cluster string, before int64, now time.Time) (int, error) {
	segments, err := r.Segments(ctx, cluster)
	if err != nil || len(segments) == 0 {
		return 0, err
	}

	deleted := 0
	for _, s := range segments[:len(segments)-1] {
		locked := max(now.Sub(s.stored), 0) < r.Store.LockPeriod()
		if s.Last >= before || locked {
			continue
		}
		if err := r.Store.Delete(ctx, s.path); err != nil {
			return deleted, err
		}
		deleted++
	}
	return deleted, nil
}
