package backup

import (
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

// check returns an error if the point cannot name a state in any repository.
func (p Point) check() error {
	both := !p.Time.IsZero() && p.Revision != 0
	if both || p.Revision < 0 || p.Time.Nanosecond() != 0 {
		return errors.New("set either a time in whole seconds or a positive revision, not both")
	}
	return nil
}

// Catalog is what a repository has of one cluster.
type Catalog struct {
	Cluster  string
	Backups  []Manifest
	Segments []Segment

	damaged []objectstore.Object // manifests that cannot be decoded
}

// Catalogs lists the repository. It omits clusters without a backup, and reports them to Progress. Errors are those of
// the store.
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
		c, err := r.catalog(ctx, id)
		if err != nil {
			return nil, nil, err
		}
		switch {
		case len(c.Backups) > 0:
			all = append(all, c)
		case len(c.Segments) > 0 || len(c.damaged) > 0:
			unusable = append(unusable, c)
		}
	}
	return all, unusable, nil
}

// catalog lists the backups and the archive of one cluster.
func (r Repository) catalog(ctx context.Context, cluster string) (Catalog, error) {
	backups, damaged, err := r.manifests(ctx, cluster)
	if err != nil {
		return Catalog{}, err
	}
	segments, err := r.Segments(ctx, cluster)
	if err != nil {
		return Catalog{}, err
	}
	return Catalog{Cluster: cluster, Backups: backups, Segments: segments, damaged: damaged}, nil
}

// lastBackup returns the backup with the greatest revision. The catalog must have a backup.
func (c Catalog) lastBackup() Manifest { return c.Backups[len(c.Backups)-1] }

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
	last := c.lastBackup()
	text := fmt.Sprintf("cluster %s: revisions %s, newest backup %s of %s",
		c.Cluster, c.revisions(), last.Name, format(last.Started))

	// A time can be restored only if a backup precedes it.
	from, until := c.Times()
	afterBackup := second(c.Backups[0].Finished.Unix() + 1)
	if from.Before(afterBackup) {
		from = afterBackup
	}
	if until.Before(from) {
		return text + ", no archived time after a backup"
	}
	return fmt.Sprintf("%s, archive from %s until %s", text, format(from), format(until))
}

// revisions describes the newest ranges of revisions that can be restored. Gaps in the archive separate them.
func (c Catalog) revisions() string {
	var runs []Run
	for _, m := range c.Backups {
		covered := len(runs) > 0 && m.Revision <= runs[len(runs)-1].Last
		if covered {
			continue
		}
		_, reached := c.chain(m, c.Newest())
		runs = append(runs, Run{First: m.Revision, Last: reached})
	}

	const maxShown = 3
	var texts []string
	if hidden := len(runs) - maxShown; hidden > 0 {
		texts = append(texts, fmt.Sprintf("of %d older backups", hidden))
		runs = runs[hidden:]
	}
	for _, run := range runs {
		texts = append(texts, fmt.Sprintf("%d to %d", run.First, run.Last))
	}
	return strings.Join(texts, " and ")
}

// fits reports whether the point may be in the catalog.
func (c Catalog) fits(p Point) bool {
	if p.Cluster != "" && p.Cluster != c.Cluster {
		return false
	}

	hasBackup := slices.ContainsFunc(c.Backups, func(m Manifest) bool { return m.Name == p.Backup })
	if p.Backup != "" && !hasBackup {
		return false
	}

	from, until := c.Times()
	hasTime := !p.Time.Before(from) && !p.Time.After(until)
	if !p.Time.IsZero() && !hasTime {
		return false
	}

	hasRevision := c.Backups[0].Revision <= p.Revision && p.Revision <= c.Newest()
	return p.Revision == 0 || hasRevision
}

// choose returns the only catalog that fits a point.
func (r Repository) choose(all []Catalog, p Point) (Catalog, error) {
	if len(all) == 0 {
		return Catalog{}, fmt.Errorf("%s has no backup: check the location", r.Store)
	}

	fitting := slices.DeleteFunc(slices.Clone(all), func(c Catalog) bool { return !c.fits(p) })
	switch {
	case len(fitting) == 0:
		return Catalog{}, fmt.Errorf("%s does not have the requested backup, time or revision: "+
			"choose one that it has: %s", r.Store, summary(all))
	case len(fitting) > 1:
		return Catalog{}, fmt.Errorf("%s has backups of several clusters: "+
			"set the cluster ID (--from-cluster, or restore.clusterID): %s", r.Store, summary(fitting))
	}
	return fitting[0], nil
}

// summary describes the catalogs with the newest backups.
func summary(all []Catalog) string {
	newestFirst := slices.SortedFunc(slices.Values(all), func(a, b Catalog) int {
		return b.lastBackup().Started.Compare(a.lastBackup().Started)
	})

	const maxShown = 5
	var lines []string
	for _, c := range newestFirst[:min(len(all), maxShown)] {
		lines = append(lines, c.String())
	}
	if hidden := len(all) - maxShown; hidden > 0 {
		lines = append(lines, fmt.Sprintf("%d older clusters", hidden))
	}
	return strings.Join(lines, "; ")
}

// Find returns the manifest of a backup; by default that of the newest one. It returns an error if no cluster or
// several clusters fit, if the newest manifest is requested and damaged, or if the store fails.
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

// checkNewest returns an error if a damaged manifest is newer than both the newest backup and the archive that
// continues it. An older state must not pass for the newest one.
func (c Catalog) checkNewest(archived time.Time) error {
	last := c.lastBackup()
	for _, o := range c.damaged {
		superseded := o.Modified.Before(last.stored) || o.Modified.Before(archived)
		if !superseded {
			return fmt.Errorf("the newest manifest of cluster %s, %s, is damaged or of a newer version of Raftsman: "+
				"name an older backup, such as %s", c.Cluster, o.Name, last.Name)
		}
	}
	return nil
}

// route is the way to a state: a backup, and the segments to replay on it.
type route struct {
	base     Manifest
	segments []Segment
	// revision is that of the state.
	revision int64
	// auth are the users and roles of a mark; nil if they follow from the segments or the backup.
	auth []byte
	// newestAuth says that the backup's users and roles apply instead of auth if they are newer.
	newestAuth bool
	// newest is the greatest revision of any cluster in the repository.
	newest int64
	// lastBackup is when the cluster's newest backup was stored.
	lastBackup time.Time
}

// route finds the way to a point. It returns an error unless exactly that state can be restored.
func (r Repository) route(ctx context.Context, p Point) (route, error) {
	if err := p.check(); err != nil {
		return route{}, err
	}

	all, unusable, err := r.catalogs(ctx)
	if err != nil {
		return route{}, err
	}
	c, err := r.choose(all, p)
	if err != nil {
		return route{}, err
	}
	if p == (Point{}) && len(unusable) > 0 {
		return route{}, fmt.Errorf("cluster %s in %s may be newer, but has no usable backup: "+
			"to restore the other one, set the cluster ID (--from-cluster, or restore.clusterID): %s",
			unusable[0].Cluster, r.Store, c)
	}

	way, err := r.routeIn(ctx, c, p)
	if err != nil {
		return route{}, err
	}
	way.lastBackup = c.lastBackup().stored
	for _, other := range slices.Concat(all, unusable) {
		way.newest = max(way.newest, other.Newest())
	}
	return way, nil
}

// routeIn finds the way to a point in the catalog that fits it.
func (r Repository) routeIn(ctx context.Context, c Catalog, p Point) (route, error) {
	switch {
	case !p.Time.IsZero():
		revision, users, err := r.markAt(ctx, c.Segments, p.Time.Unix())
		if err != nil {
			return route{}, err
		}
		way, err := c.routeTo(p.Backup, revision)
		way.auth = users
		return way, err
	case p.Revision != 0:
		return c.routeTo(p.Backup, p.Revision)
	case p.Backup != "":
		base, err := c.base(p.Backup, c.Newest())
		return route{base: base, revision: base.Revision}, err
	}
	return r.routeToNewest(ctx, c)
}

// routeToNewest finds the way to the newest state in a catalog.
func (r Repository) routeToNewest(ctx context.Context, c Catalog) (route, error) {
	var users []byte
	var archived time.Time

	// Users and roles change without a revision, so either the last segment or a backup of the same revision can have
	// the newer ones.
	n := len(c.Segments)
	endsInArchive := n > 0 && c.Segments[n-1].Last == c.Newest()
	if endsInArchive {
		last := c.Segments[n-1]
		err := r.readSegment(ctx, last, func(h SegmentHeader, _ iter.Seq2[kv.KeyValue, error]) error {
			users = h.lastAuth()
			return nil
		})
		if err != nil {
			return route{}, err
		}
		archived = last.stored
	}
	if err := c.checkNewest(archived); err != nil {
		return route{}, err
	}

	way, err := c.routeTo("", c.Newest())
	way.auth = users
	way.newestAuth = endsInArchive
	return way, err
}

// routeTo finds the way to a revision from the backup with a name, or from the nearest backup if the name is "".
func (c Catalog) routeTo(name string, revision int64) (route, error) {
	base, err := c.base(name, revision)
	if err != nil {
		return route{}, err
	}
	segments, err := c.between(base, revision)
	if err != nil {
		return route{}, err
	}
	return route{base: base, segments: segments, revision: revision}, nil
}

// base returns the newest backup up to a revision. Unless name is "", the backup must have that name.
func (c Catalog) base(name string, revision int64) (Manifest, error) {
	for _, m := range slices.Backward(c.Backups) {
		nameFits := name == "" || m.Name == name
		if nameFits && m.Revision <= revision {
			return m, nil
		}
	}
	return Manifest{}, fmt.Errorf("the requested state has revision %d, and the backup is newer: "+
		"choose a later state, or an older backup: %s", revision, c)
}

// chain returns the segments that lead from a backup toward a revision, and the last revision in them.
func (c Catalog) chain(base Manifest, revision int64) (chain []Segment, reached int64) {
	reached = base.Revision
	for _, s := range c.Segments {
		continues := s.First <= reached+1 && s.Last > reached
		if continues && reached < revision {
			chain = append(chain, s)
			reached = s.Last
		}
	}
	return chain, reached
}

// between returns the segments that lead from a backup to a revision.
func (c Catalog) between(base Manifest, revision int64) ([]Segment, error) {
	chain, reached := c.chain(base, revision)
	if reached < revision {
		return nil, fmt.Errorf("revision %d cannot be restored, "+
			"because the archive of cluster %s has a gap after revision %d: restore to revision %d or earlier",
			revision, c.Cluster, reached, reached)
	}
	return chain, nil
}

// markAt returns the state at a second. A second without a mark has a state only if the marks around it agree.
func (r Repository) markAt(ctx context.Context, segments []Segment, at int64) (revision int64, users []byte, _ error) {
	nearest := nearestMarks{at: at}
	for _, s := range around(segments, at) {
		err := r.readSegment(ctx, s, func(h SegmentHeader, _ iter.Seq2[kv.KeyValue, error]) error {
			for _, m := range h.Marks {
				nearest.add(m, h.Auth[m.Auth])
			}
			return nil
		})
		if err != nil {
			return 0, nil, err
		}
	}

	before, after := nearest.before, nearest.after
	unchanged := before.Revision == after.Revision && slices.Equal(nearest.usersBefore, nearest.usersAfter)
	if before.Time != at && !unchanged {
		return 0, nil, fmt.Errorf("the archive does not record the state at %s, "+
			"for example because there was no leader: "+
			"restore to %s (revision %d), to %s (revision %d), or to a revision between them",
			format(second(at)),
			format(second(before.Time)), before.Revision,
			format(second(after.Time)), after.Revision)
	}
	return before.Revision, nearest.usersBefore, nil
}

// nearestMarks finds the last mark up to a second and the first mark after it, each with its users and roles.
type nearestMarks struct {
	at                      int64
	before, after           Mark
	usersBefore, usersAfter []byte
}

func (n *nearestMarks) add(m Mark, users []byte) {
	if m.Time > n.at {
		if n.after.Time == 0 || m.Time < n.after.Time {
			n.after = m
			n.usersAfter = users
		}
		return
	}

	// Two members may have marked the same second. The lower revision has no later write.
	winsTie := m.Time == n.before.Time && m.Revision < n.before.Revision
	if m.Time > n.before.Time || winsTie {
		n.before = m
		n.usersBefore = users
	}
}

// around returns the segments whose marks span a second, or else the nearest ones on both sides.
func around(segments []Segment, at int64) []Segment {
	var spanning []Segment
	var before, after Segment
	for _, s := range segments {
		if s.From == 0 { // no marks
			continue
		}
		switch {
		case s.From <= at && at <= s.Until:
			spanning = append(spanning, s)
		case s.Until < at && s.Until > before.Until:
			before = s
		case s.From > at && (after.From == 0 || s.From < after.From):
			after = s
		}
	}

	if len(spanning) == 0 {
		return []Segment{before, after} // Catalog.fits has checked that both exist
	}
	return spanning
}
