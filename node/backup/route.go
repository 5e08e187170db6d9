package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/store/auth"
)

// route is the way to a state in a branch: one of some backups, and the archive after it.
type route struct {
	// all is the whole repository.
	all     []*Catalog
	catalog *Catalog
	branch  *Branch
	// bases are the backups from which the archive leads to the state, the newest first.
	bases []Manifest

	revision int64
	// time is that of the state; zero if it follows from the replay.
	time time.Time
	// users are the users and roles of the state; nil if they follow from the replay.
	users *auth.State
	// authVersion is the version that the users and roles must have; 0 is any. authBranch is the number of the
	// branch that has recorded that version.
	authVersion uint64
	authBranch  int
}

// route finds the way to a point. It returns an error unless the listing shows that exactly that state can be restored.
// The result then has the branch, if that was found.
func (r Repository) route(ctx context.Context, p Point) (route, error) {
	return r.routeIn(ctx, p, math.MaxInt)
}

// routeIn is route with a number of the segments before the newest backup of each branch.
func (r Repository) routeIn(ctx context.Context, p Point, earlierSegments int) (route, error) {
	if err := p.check(); err != nil {
		return route{}, err
	}
	all, err := r.catalogs(ctx, earlierSegments)
	if err != nil {
		return route{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	for _, c := range all {
		if n := len(c.unreadable); n > 0 {
			r.Progress.Printf("%d manifests of cluster %s cannot be used: see raftsman backup list", n, c.Cluster)
		}
	}

	if len(branchesOf(all)) == 0 {
		return route{}, r.ExplainNoBackup(ctx, all)
	}
	b, err := r.choose(all, p)
	if err != nil {
		return route{}, err
	}

	way := route{all: all, branch: b}
	way.catalog = all[slices.IndexFunc(all, func(c *Catalog) bool { return c.Cluster == b.Cluster })]
	if err := r.findState(ctx, &way, p); err != nil {
		return way, err
	}
	err = way.findBases(p)
	return way, err
}

// findState sets the state that a point names.
func (r Repository) findState(ctx context.Context, way *route, p Point) error {
	switch {
	case !p.Time.IsZero():
		state, err := r.stateAt(ctx, way.branch, p.Time.Unix())
		way.revision = state.revision
		way.time = p.Time.UTC()
		way.users = state.users
		return err

	case p.Revision != 0:
		way.revision = p.Revision
		return nil

	case p.Backup != "":
		backups := way.branch.Backups
		named := backups[slices.IndexFunc(backups, func(m Manifest) bool { return m.Name == p.Backup })]
		way.setEnd(named.end(), named.Branch)
		return nil
	}

	way.setEnd(way.branch.End, way.branch.Number)
	if p.Branch != "" {
		return nil
	}
	return way.checkUnreadable()
}

func (way *route) setEnd(e End, branch int) {
	way.revision = e.Revision
	way.time = e.Time
	way.authVersion = e.AuthVersion
	way.authBranch = branch
}

// checkUnreadable returns an error if a backup of the line that cannot be read may have been stored after the end of
// the branch. An older state must not pass for the newest one.
func (way *route) checkUnreadable() error {
	newest := way.branch.lastStored()
	for _, c := range way.all {
		mayBeOfLine := len(c.Branches) == 0 || c.root() == way.catalog.root()
		isUnlistedAncestor := c.unlisted != nil && way.descendsFrom(c.Cluster) // unused reports it
		if err := c.unreadableSince(newest); err != nil && mayBeOfLine && !isUnlistedAncestor {
			return fmt.Errorf("a backup that may be the newest one cannot be used: %w; to do without it, %s: %s",
				err, chooseBranch, way.branch)
		}
	}
	return nil
}

func (way *route) descendsFrom(cluster string) bool {
	return slices.Contains(way.catalog.ancestors, cluster)
}

// findBases finds the backups from which the state can be reached.
func (way *route) findBases(p Point) error {
	preceded := false
	for _, m := range slices.Backward(way.branch.Backups) {
		// A backup is replaced only if its name has not been asked for.
		if m.Revision > way.revision || (p.Backup != "" && m.Name != p.Backup) {
			continue
		}

		preceded = true
		if _, reached := chain(way.branch.Segments, m.Revision, way.revision); reached >= way.revision {
			way.bases = append(way.bases, m)
		}
	}

	switch {
	case len(way.bases) > 0:
		return nil
	case !preceded:
		choices := slices.Concat([]string{describe(way.line())}, way.catalog.describeRemains())
		if err := way.catalog.unreadableSince(time.Time{}); err != nil {
			choices = append(choices, err.Error())
		}
		return fmt.Errorf("revision %d cannot be restored, because no backup precedes it: "+
			"choose a later state, an older backup or another branch: %s", way.revision, strings.Join(choices, "; "))
	}
	return way.refuse(errors.New("the archive has a gap before it"))
}

// line returns all branches of the line that the route is in.
func (way *route) line() []*Branch {
	return branchesOf(slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.root() != way.catalog.root()
	}))
}

// refuse returns the error for a state that cannot be reached.
func (way *route) refuse(cause error) error {
	return fmt.Errorf("revision %d of branch %s cannot be restored: %w; %s",
		way.revision, way.branch.ID, cause, way.advice(way.revision))
}

// advice names the newest state up to a revision that can be restored, so that a person loses no more than necessary.
func (way *route) advice(upTo int64) string {
	for _, r := range slices.Backward(way.branch.Ranges()) {
		if r.First <= upTo {
			return fmt.Sprintf("branch %s can be restored to revision %d or earlier: "+
				"set that branch and revision, and no backup; its last usable state is of %s",
				way.branch.ID, min(r.Last, upTo), format(r.Until))
		}
	}
	return "choose another state: " + describe(way.line())
}

// markLost notes that an object cannot be used, so that advice does not rely on it.
func (way *route) markLost(object string) { way.catalog.setSuspect(map[string]bool{object: true}) }

// knownRevision returns the greatest revision of any cluster in the repository.
func (way *route) knownRevision() (known int64) {
	for _, b := range branchesOf(way.all) {
		known = max(known, b.End.Revision)
	}
	return known
}

// unused describes the data of the line that is or may be newer than the restored state, which has a time and a version
// of its users and roles.
func (way *route) unused(restored time.Time, authVersion uint64) []string {
	var notes []string
	end := way.branch.End
	switch {
	case end.Revision > way.revision:
		notes = append(notes, fmt.Sprintf("branch %s continues up to revision %d of %s",
			way.branch.ID, end.Revision, format(end.Time)))
	case end.AuthVersion > authVersion:
		notes = append(notes,
			fmt.Sprintf("branch %s has later users and roles, of %s", way.branch.ID, format(end.Time)))
	}

	// A writer that cannot read the newest backup does not notice a rollback, and continues the branch.
	isLater := func(m Manifest) bool { return m.Revision < way.revision && m.Started.After(end.Time) }
	if i := slices.IndexFunc(way.branch.Backups, isLater); i >= 0 {
		m := way.branch.Backups[i]
		notes = append(notes, fmt.Sprintf("backup %s is of %s, but has the lower revision %d, as after a rollback",
			m.Name, format(m.Started), m.Revision))
	}

	for _, b := range way.line() {
		if note := way.describeOther(b); note != "" {
			notes = append(notes, note)
		}
	}

	for _, c := range way.all {
		if c.root() == way.catalog.root() {
			notes = append(notes, c.unusable(restored)...)
			continue
		}
		if len(c.Branches) == 0 { // it may be the cluster that was meant, however old it is
			notes = append(notes, c.unusable(time.Time{})...)
			continue
		}

		// A snapshot file does not name its cluster.
		if revision, began := c.Branches[0].Beginning(); revision >= way.revision && began.After(end.Time) {
			notes = append(notes, fmt.Sprintf("cluster %s began at %s, perhaps from a snapshot file of this one",
				c.Cluster, format(began)))
		}
	}
	return notes
}

// describeOther describes a branch of the line; "" if it is the route's, or if the route's continues all its writes.
//
// A successor continues the end of a branch, or an earlier state, or a later one that only a survivor had:
//
//	branch A-1 ends at  B began from  the restore of B reports
//	100                 100 or 105    nothing
//	100                 10            A-1
func (way *route) describeOther(b *Branch) string {
	if b == way.branch {
		return ""
	}
	end := fmt.Sprintf("up to revision %d of %s", b.End.Revision, format(b.End.Time))
	if !way.descendsFrom(b.Cluster) || !way.branch.Replaces(b) {
		return fmt.Sprintf("branch %s has another history, %s", b.ID, end)
	}

	successor, inherited := way.successorOf(b.Cluster)
	siblings := slices.DeleteFunc(way.line(), func(other *Branch) bool {
		return other.Cluster != b.Cluster || other == b
	})
	endsAlike := func(other *Branch) bool { return other.End.Revision == inherited }
	fitsBetter := func(other *Branch) bool { return other.End.Revision >= inherited || other.Number > b.Number }

	switch {
	case inherited == 0:
		return fmt.Sprintf("branch %s may have writes that cluster %s began without, %s", b.ID, successor, end)
	case b.End.Revision == inherited && !slices.ContainsFunc(siblings, endsAlike):
		return ""
	case b.End.Revision < inherited && !slices.ContainsFunc(siblings, fitsBetter):
		return ""
	}
	return fmt.Sprintf("branch %s has writes %s, but cluster %s began from revision %d of that cluster",
		b.ID, end, successor, inherited)
}

// successorOf returns the next cluster after one of the route's ancestors, and its Manifest.Inherited. That is 0 if the
// successor has no usable backup.
func (way *route) successorOf(ancestor string) (successor string, inherited int64) {
	lineage := slices.Concat([]string{way.catalog.Cluster}, way.catalog.ancestors)
	successor = lineage[slices.Index(way.catalog.ancestors, ancestor)]

	for _, b := range branchesOf(way.all) {
		if b.Cluster == successor && len(b.Backups) > 0 {
			return successor, b.Backups[0].Inherited
		}
	}
	return successor, 0
}

// unusable describes the objects that may have a state after a time, but cannot be read or trusted.
func (c *Catalog) unusable(after time.Time) []string {
	var notes []string
	if c.ignored() > 0 {
		notes = append(notes, fmt.Sprintf("%d backups and %d segments of cluster %s are not signed by the given keys",
			len(c.untrusted), c.untrustedSegments, c.Cluster))
	}

	if c.unlisted != nil {
		notes = append(notes, fmt.Sprintf("cluster %s cannot be listed: %v", c.Cluster, c.unlisted))
	}

	after = after.Truncate(time.Second) // the clock of the store may have whole seconds
	for _, u := range c.unreadable {
		if !u.stored.Before(after) {
			notes = append(notes, fmt.Sprintf("backup %s of cluster %s cannot be read: %v", u.name, c.Cluster, u.err))
		}
	}
	if c.unknownSegment.Name != "" && !c.unknownSegment.Modified.Before(after) {
		notes = append(notes, c.describeUnknownSegment())
	}

	for _, o := range c.orphans {
		if isSnapshot(o.Name) && !o.Modified.Before(after) {
			notes = append(notes, fmt.Sprintf("snapshot %s of cluster %s has no manifest", o.Name, c.Cluster))
		}
	}

	return notes
}
