package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/store/kv"
)

// Point selects the state to restore. The zero value is the newest state of the repository's only cluster.
type Point struct {
	// Cluster is the ID of the cluster. It is needed only if the other fields fit several.
	Cluster string
	// Backup is the name of a backup. With Time or Revision the replay begins there. Default: the newest one that fits.
	Backup string
	// At most one of Time and Revision is set. Time is a whole second.
	Time     time.Time
	Revision int64
}

// Catalog is what a repository has of one cluster.
type Catalog struct {
	Cluster  string
	Backups  []Manifest
	Segments []Segment

	damaged []objectstore.Object // manifests
}

// Catalogs lists the repository. It omits clusters without a backup, and reports them to Progress.
func (r Repository) Catalogs(ctx context.Context) ([]Catalog, error) {
	all, unusable, err := r.catalogs(ctx)
	for _, c := range unusable {
		r.printf("cluster %s has no usable backup, so its archive cannot be restored: create one", c.Cluster)
	}
	return all, err
}

// catalogs is Catalogs. It also returns the clusters that have only an archive or damaged manifests.
func (r Repository) catalogs(ctx context.Context) (all, unusable []Catalog, err error) {
	ids, err := r.Clusters(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range ids {
		c := Catalog{Cluster: id}
		if c.Backups, c.damaged, err = r.manifests(ctx, id); err == nil {
			c.Segments, err = r.Segments(ctx, id)
		}
		if err != nil {
			return nil, nil, err
		}
		if len(c.Backups) > 0 {
			all = append(all, c)
		} else if len(c.Segments)+len(c.damaged) > 0 {
			unusable = append(unusable, c)
		}
	}
	return all, unusable, nil
}

// Newest returns the greatest revision in the backups and the archive.
func (c Catalog) Newest() (newest int64) {
	if n := len(c.Backups); n > 0 {
		newest = c.Backups[n-1].Revision
	}
	if n := len(c.Segments); n > 0 {
		newest = max(newest, c.Segments[n-1].Last)
	}
	return newest
}

// Times returns the first and the last second for which the archive has a mark; zero times if it has none.
func (c Catalog) Times() (from, until time.Time) {
	for _, s := range c.Segments {
		if s.From == 0 {
			continue
		}
		if from.IsZero() || s.From < from.Unix() {
			from = second(s.From)
		}
		if s.Until > until.Unix() {
			until = second(s.Until)
		}
	}
	return from, until
}

func second(unix int64) time.Time { return time.Unix(unix, 0).UTC() }

func format(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// String says in one line which revisions and times can be restored.
func (c Catalog) String() string {
	last := c.Backups[len(c.Backups)-1]
	text := fmt.Sprintf("cluster %s: revisions %s, newest backup %s of %s", c.Cluster, c.revisions(), last.Name, format(last.Started))
	from, until := c.Times()
	if afterBackup := second(c.Backups[0].Finished.Unix() + 1); from.Before(afterBackup) {
		from = afterBackup
	}
	if until.Before(from) {
		return text + ", no archived time after a backup"
	}
	return fmt.Sprintf("%s, archive from %s until %s", text, format(from), format(until))
}

// revisions describes the newest ranges of revisions that can be restored. Gaps in the archive separate them.
func (c Catalog) revisions() string {
	const most = 3
	var runs []Run
	for _, m := range c.Backups {
		n := len(runs)
		if n > 0 && m.Revision <= runs[n-1].Last {
			continue
		}
		_, reached := c.chain(m, c.Newest())
		runs = append(runs, Run{m.Revision, reached})
	}
	var texts []string
	if len(runs) > most {
		texts, runs = []string{fmt.Sprintf("of %d older backups", len(runs)-most)}, runs[len(runs)-most:]
	}
	for _, run := range runs {
		texts = append(texts, fmt.Sprintf("%d to %d", run.First, run.Last))
	}
	return strings.Join(texts, " and ")
}

// fits reports whether the point may be in the catalog.
func (c Catalog) fits(p Point) bool {
	from, until := c.Times()
	return (p.Cluster == "" || p.Cluster == c.Cluster) &&
		(p.Backup == "" || slices.ContainsFunc(c.Backups, func(m Manifest) bool { return m.Name == p.Backup })) &&
		(p.Time.IsZero() || !p.Time.Before(from) && !p.Time.After(until)) &&
		(p.Revision == 0 || p.Revision >= c.Backups[0].Revision && p.Revision <= c.Newest())
}

// choose returns the only catalog that fits a point.
func (r Repository) choose(all []Catalog, p Point) (Catalog, error) {
	fitting := slices.DeleteFunc(slices.Clone(all), func(c Catalog) bool { return !c.fits(p) })
	switch {
	case len(all) == 0:
		return Catalog{}, fmt.Errorf("%s has no backup: check the location", r.Store)
	case len(fitting) == 0:
		return Catalog{}, fmt.Errorf("%s does not have the requested backup, time or revision: choose one that it has: %s", r.Store, summary(all))
	case len(fitting) > 1:
		return Catalog{}, fmt.Errorf("%s has backups of several clusters: set the cluster ID (--from-cluster, or restore.clusterID): %s", r.Store, summary(fitting))
	}
	return fitting[0], nil
}

// summary describes the catalogs with the newest backups.
func summary(all []Catalog) string {
	const most = 5
	started := func(c Catalog) time.Time { return c.Backups[len(c.Backups)-1].Started }
	all = slices.SortedFunc(slices.Values(all), func(a, b Catalog) int { return started(b).Compare(started(a)) })
	var lines []string
	for _, c := range all[:min(len(all), most)] {
		lines = append(lines, c.String())
	}
	if len(all) > most {
		lines = append(lines, fmt.Sprintf("%d older clusters", len(all)-most))
	}
	return strings.Join(lines, "; ")
}

// Find returns the manifest of a backup; by default that of the newest one.
func (r Repository) Find(ctx context.Context, cluster, name string) (Manifest, error) {
	all, err := r.Catalogs(ctx)
	if err != nil {
		return Manifest{}, err
	}
	c, err := r.choose(all, Point{Cluster: cluster, Backup: name})
	if err != nil {
		return Manifest{}, err
	}
	if name == "" {
		if err := c.checkNewest(time.Time{}); err != nil {
			return Manifest{}, err
		}
	}
	return c.base(name, c.Newest())
}

// checkNewest returns an error if a damaged manifest is newer than the newest backup, and than the time up to which the archive
// continues that. An older state must not pass for the newest one.
func (c Catalog) checkNewest(archived time.Time) error {
	last := c.Backups[len(c.Backups)-1]
	for _, o := range c.damaged {
		if !o.Modified.Before(last.stored) && !o.Modified.Before(archived) {
			return fmt.Errorf("the newest manifest of cluster %s, %s, is damaged or of a newer version of Raftsman: name an older backup, such as %s", c.Cluster, o.Name, last.Name)
		}
	}
	return nil
}

// route is the way to a state: a backup, and the segments to replay on it.
type route struct {
	base     Manifest
	segments []Segment
	revision int64
	// auth are the users and roles of a mark; nil if they follow from the segments or the backup.
	auth []byte
	// newestAuth says that the backup's users and roles apply instead of auth if they are newer.
	newestAuth bool
	// newest is the greatest revision of any cluster in the repository, and lastBackup when the cluster's newest backup was stored.
	newest     int64
	lastBackup time.Time
}

// route finds the way to a point. It returns an error unless exactly that state can be restored.
func (r Repository) route(ctx context.Context, p Point) (w route, err error) {
	if !p.Time.IsZero() && p.Revision != 0 || p.Revision < 0 || p.Time.Nanosecond() != 0 {
		return w, errors.New("set either a time in whole seconds or a positive revision, not both")
	}
	all, unusable, err := r.catalogs(ctx)
	if err != nil {
		return w, err
	}
	c, err := r.choose(all, p)
	if err != nil {
		return w, err
	}
	if p == (Point{}) && len(unusable) > 0 {
		return w, fmt.Errorf("cluster %s in %s may be newer, but has no usable backup: to restore the other one, set the cluster ID (--from-cluster, or restore.clusterID): %s", unusable[0].Cluster, r.Store, c)
	}
	w.lastBackup = c.Backups[len(c.Backups)-1].stored
	for _, other := range slices.Concat(all, unusable) {
		w.newest = max(w.newest, other.Newest())
	}
	if w.revision = cmp.Or(p.Revision, c.Newest()); !p.Time.IsZero() {
		if w.revision, w.auth, err = r.markAt(ctx, c.Segments, p.Time.Unix()); err != nil {
			return w, err
		}
	}
	if w.base, err = c.base(p.Backup, w.revision); err != nil {
		return w, err
	}
	switch n := len(c.Segments); {
	case p.Revision != 0 || !p.Time.IsZero():
	case p.Backup != "":
		w.revision = w.base.Revision
	case n > 0 && c.Segments[n-1].Last == w.revision:
		// Users and roles change without a revision, so either the last segment or a backup of the same revision can be newer.
		err = r.readSegment(ctx, c.Segments[n-1], func(h SegmentHeader, _ iter.Seq2[kv.KeyValue, error]) error {
			w.auth, w.newestAuth = h.Auth[len(h.Auth)-1], true
			return nil
		})
		err = cmp.Or(err, c.checkNewest(c.Segments[n-1].stored))
	default:
		err = c.checkNewest(time.Time{})
	}
	if err == nil {
		w.segments, err = c.between(w.base, w.revision)
	}
	return w, err
}

// base returns the newest backup up to a revision that has the name, unless that is "".
func (c Catalog) base(name string, revision int64) (Manifest, error) {
	for _, m := range slices.Backward(c.Backups) {
		if m.Revision <= revision && (name == "" || m.Name == name) {
			return m, nil
		}
	}
	return Manifest{}, fmt.Errorf("the requested state has revision %d, and the backup is newer: choose a later state, or an older backup: %s", revision, c)
}

// chain returns the segments that lead from a backup toward a revision, and the last revision in them.
func (c Catalog) chain(base Manifest, revision int64) (chain []Segment, reached int64) {
	reached = base.Revision
	for _, s := range c.Segments {
		if reached < revision && s.First <= reached+1 && s.Last > reached {
			chain, reached = append(chain, s), s.Last
		}
	}
	return chain, reached
}

// between returns the segments that lead from a backup to a revision.
func (c Catalog) between(base Manifest, revision int64) ([]Segment, error) {
	chain, reached := c.chain(base, revision)
	if reached < revision {
		return nil, fmt.Errorf("revision %d cannot be restored, because the archive of cluster %s has a gap after revision %d: restore to revision %d or earlier", revision, c.Cluster, reached, reached)
	}
	return chain, nil
}

// markAt returns the state at a second. A second without a mark has a state only if the marks around it agree.
func (r Repository) markAt(ctx context.Context, segments []Segment, at int64) (revision int64, users []byte, err error) {
	var before, after Mark
	var usersAfter []byte
	for _, s := range around(segments, at) {
		err := r.readSegment(ctx, s, func(h SegmentHeader, _ iter.Seq2[kv.KeyValue, error]) error {
			for _, m := range h.Marks {
				// Two members may have marked the same second. The lower revision has no later write.
				if m.Time <= at && (m.Time > before.Time || m.Time == before.Time && m.Revision < before.Revision) {
					before, users = m, h.Auth[m.Auth]
				}
				if m.Time > at && (after.Time == 0 || m.Time < after.Time) {
					after, usersAfter = m, h.Auth[m.Auth]
				}
			}
			return nil
		})
		if err != nil {
			return 0, nil, err
		}
	}
	if before.Time != at && (before.Revision != after.Revision || !slices.Equal(users, usersAfter)) {
		return 0, nil, fmt.Errorf("the archive does not record the state at %s, for example because there was no leader: restore to %s (revision %d), to %s (revision %d), or to a revision between them",
			format(second(at)), format(second(before.Time)), before.Revision, format(second(after.Time)), after.Revision)
	}
	return before.Revision, users, nil
}

// around returns the segments whose marks span a second, or else the nearest ones on both sides.
func around(segments []Segment, at int64) (found []Segment) {
	var before, after Segment
	for _, s := range segments {
		switch {
		case s.From == 0:
		case s.From <= at && at <= s.Until:
			found = append(found, s)
		case s.Until < at && s.Until > before.Until:
			before = s
		case s.From > at && (after.From == 0 || s.From < after.From):
			after = s
		}
	}
	if len(found) == 0 {
		return []Segment{before, after} // Catalog.fits has checked that both exist
	}
	return found
}
