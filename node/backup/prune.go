package backup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

// Keep says which backups of a schedule are kept. A field that is 0 is no limit. The newest backup is always kept.
type Keep struct {
	// Count is the greatest number of backups.
	Count int
	// MaxAge is measured from the newest backup, by the clock of the store. So nothing expires while backups fail.
	MaxAge time.Duration
}

// orphanAge is the age from which data without a manifest cannot belong to a backup in progress.
const orphanAge = 7 * 24 * time.Hour

// Pruned is the result of Prune.
type Pruned struct {
	// Backups are the names of the deleted backups. Segments is the number of deleted segments.
	Backups  []string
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

// Prune deletes the backups of newest's cluster and schedule that are not to be kept, and what failed backups have left. It also
// deletes the archive before the oldest backup of any schedule. Manifests go first, so that an interruption leaves no incomplete backup.
func (r Repository) Prune(ctx context.Context, newest Manifest, keep Keep) (p Pruned, err error) {
	all, err := r.Backups(ctx, newest.ClusterID)
	i := slices.IndexFunc(all, func(m Manifest) bool { return m.Name == newest.Name })
	if i < 0 || newest.Schedule == "" {
		return p, err
	}
	now, oldest, kept := all[i].stored, newest.Revision, 1
	for j, m := range slices.Backward(all) { // by revision: times are wrong after a jump of the clock, or in a copy of the repository
		if m.Name == newest.Name || m.Schedule == "" {
			continue
		}
		age, own := max(now.Sub(m.stored), 0), m.Schedule == newest.Schedule || m.Schedule == AnySchedule
		switch expired := keep.Count > 0 && kept >= keep.Count || keep.MaxAge > 0 && age > keep.MaxAge; {
		case !own || j > i:
		case !expired && m.Schedule == AnySchedule: // many gaps of the archive must not push out the scheduled backups
		case !expired:
			kept++
		case age < r.Store.LockPeriod():
			p.Locked++
		default:
			if err := r.deleteBackup(ctx, m); err != nil {
				return p, err
			}
			p.Backups = append(p.Backups, m.Name)
			continue
		}
		oldest = min(oldest, m.Revision)
	}
	if err := r.deleteOrphans(ctx, newest.ClusterID, all, now); err != nil {
		return p, err
	}
	p.Segments, err = r.deleteSegments(ctx, newest.ClusterID, oldest, now)
	return p, err
}

func (r Repository) deleteBackup(ctx context.Context, m Manifest) error {
	r.printf("deleting backup %s", m.Name)
	if err := r.Store.Delete(ctx, manifestPath(m.ClusterID, m.Name)); err != nil {
		return err
	}
	return r.Store.Delete(ctx, m.dataPath())
}

// deleteOrphans deletes old data that belongs to no backup. It keeps the data of a manifest that cannot be decoded.
func (r Repository) deleteOrphans(ctx context.Context, cluster string, backups []Manifest, now time.Time) error {
	manifests, err := r.Store.List(ctx, path.Join(cluster, manifestDir))
	if err != nil {
		return err
	}
	data, err := r.Store.List(ctx, path.Join(cluster, dataDir))
	for _, o := range data {
		used := now.Sub(o.Modified) < max(orphanAge, r.Store.LockPeriod())
		for _, manifest := range manifests {
			name := strings.TrimSuffix(manifest.Name, ".json")
			i := slices.IndexFunc(backups, func(m Manifest) bool { return m.Name == name })
			used = used || i >= 0 && backups[i].Data == o.Name || i < 0 && strings.HasPrefix(o.Name, name+"-")
		}
		if !used {
			if err := r.Store.Delete(ctx, path.Join(cluster, dataDir, o.Name)); err != nil {
				return err
			}
		}
	}
	return err
}

// deleteSegments deletes the segments that end before a revision, except the newest one, after which the archive continues.
func (r Repository) deleteSegments(ctx context.Context, cluster string, before int64, now time.Time) (n int, err error) {
	segments, err := r.Segments(ctx, cluster)
	for _, s := range segments[:max(len(segments)-1, 0)] {
		if s.Last >= before || max(now.Sub(s.stored), 0) < r.Store.LockPeriod() {
			continue
		}
		if err := r.Store.Delete(ctx, s.path); err != nil {
			return n, err
		}
		n++
	}
	return n, err
}
