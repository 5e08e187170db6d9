package catalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/auth"
)

// Route is the way to a state in a branch: one of some backups, and the archive after it.
type Route struct {
	point Point
	// all is the whole repository.
	all     []*Catalog
	catalog *Catalog
	Branch  *Branch
	// Bases are the backups from which the archive leads to the state, the newest first.
	Bases []format.Manifest

	Revision int64
	// Time is the time of the state; zero if it follows from the replay.
	Time time.Time
	// Users are the users and roles of the state; nil if they follow from the replay.
	Users *auth.State
	// AuthVersion is the version that the users and roles must have; 0 is any. AuthBranch is the number of the
	// branch that has recorded that version.
	AuthVersion uint64
	AuthBranch  int
}

// FindRoute finds the way to a point. It returns an error unless the listing shows that exactly that state can be
// restored. The result then has the branch, if that was found.
func (r Repository) FindRoute(ctx context.Context, p Point) (Route, error) {
	return r.FindRouteIn(ctx, p, math.MaxInt)
}

// FindRouteIn is FindRoute with a number of the deltas before the newest backup of each branch.
func (r Repository) FindRouteIn(ctx context.Context, p Point, earlierDeltas int) (Route, error) {
	if err := p.check(); err != nil {
		return Route{}, err
	}
	all, err := r.catalogs(ctx, earlierDeltas)
	if err != nil {
		return Route{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	for _, c := range all {
		if n := len(c.unreadable); n > 0 {
			r.Progress.Printf("%d manifests of cluster %s cannot be used: run `%s`", n, c.Cluster, r.listCommand())
		}
	}

	if len(branchesOf(all)) == 0 {
		return Route{}, r.ExplainNoBackup(ctx, all)
	}
	b, err := r.choose(all, p)
	if err != nil {
		return Route{}, NoStateError{withLaterRelease(err, all)}
	}

	way := Route{point: p, all: all, Branch: b}
	way.catalog = all[slices.IndexFunc(all, func(c *Catalog) bool { return c.Cluster == b.Cluster })]
	if err := r.findState(ctx, &way, p); err != nil {
		return way, err
	}
	if err := way.findBases(p); err != nil {
		return way, err
	}

	invariants.Check(way.CheckInvariants)
	return way, nil
}

// findState sets the state that a point names.
func (r Repository) findState(ctx context.Context, way *Route, p Point) error {
	switch {
	case !p.Time.IsZero():
		state, err := r.stateAt(ctx, way.Branch, p.Time.Unix())
		way.Revision = state.revision
		way.Time = p.Time.UTC()
		way.Users = state.users
		return err

	case p.Revision != 0:
		way.Revision = p.Revision
		return nil

	case p.Backup != "":
		backups := way.Branch.Backups
		named := backups[slices.IndexFunc(backups, func(m format.Manifest) bool { return m.Name == p.Backup })]
		way.setEnd(named.BranchEnd(), named.Branch)
		return nil
	}

	way.setEnd(way.Branch.End, way.Branch.Number)
	if p.Branch != "" {
		return nil
	}
	return way.checkUnreadable()
}

func (way *Route) setEnd(e format.End, branch int) {
	way.Revision = e.Revision
	way.Time = e.Time
	way.AuthVersion = e.AuthVersion
	way.AuthBranch = branch
}

// checkUnreadable returns an error if a backup of the lineage that cannot be read may have been stored after the end of
// the branch. An older state must not pass for the newest one.
func (way *Route) checkUnreadable() error {
	for _, c := range way.all {
		if err := way.unreadableIn(c); err != nil {
			return fmt.Errorf("a backup that may be the newest one cannot be used: %w; to restore without it, %s: %s",
				err, chooseBranch, way.Branch)
		}
	}
	return nil
}

// unreadableIn returns the error of such a backup in one catalog; nil if there is none.
func (way *Route) unreadableIn(c *Catalog) error {
	mayBeOfLineage := len(c.Branches) == 0 || c.lineage == way.catalog.lineage
	isUnlistedAncestor := c.unlisted != nil && way.descendsFrom(c.Cluster) // unused reports it
	if !mayBeOfLineage || isUnlistedAncestor || way.Branch.hasAbandoned(c.Cluster) {
		return nil
	}
	return c.unreadableSince(way.Branch.lastStored())
}

func (way *Route) descendsFrom(cluster string) bool {
	return slices.Contains(way.catalog.ancestors, cluster)
}

// findBases finds the backups from which the state can be reached.
func (way *Route) findBases(p Point) error {
	preceded := false
	for _, m := range slices.Backward(way.Branch.Backups) {
		// A backup is replaced only if its name has not been asked for.
		if m.Revision > way.Revision || (p.Backup != "" && m.Name != p.Backup) {
			continue
		}

		// A suspect backup stays a base, because the bucket may have kept its original version.
		preceded = true
		if _, reached := Chain(way.Branch.Deltas, m.Revision, way.Revision); reached >= way.Revision {
			way.Bases = append(way.Bases, m)
		}
	}

	switch {
	case len(way.Bases) > 0:
		return nil
	case !preceded:
		choices := slices.Concat([]string{describe(way.lineage())}, way.catalog.describeRemains())
		if err := way.catalog.unreadableSince(time.Time{}); err != nil {
			choices = append(choices, err.Error())
		}
		return fmt.Errorf("revision %d cannot be restored, because no backup precedes it: "+
			"choose a later state, an older backup or another branch: %s", way.Revision, strings.Join(choices, "; "))
	}
	return way.Refuse(errors.New("the archive has a gap before it"))
}

// lineage returns all branches of the lineage that the route is in.
func (way *Route) lineage() []*Branch {
	return branchesOf(slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.lineage != way.catalog.lineage
	}))
}

// Refuse returns the error for a state that cannot be reached.
func (way *Route) Refuse(cause error) error {
	return fmt.Errorf("revision %d of branch %s cannot be restored: %w; %s",
		way.Revision, way.Branch.ID, cause, way.advice(way.Revision))
}

// advice names the newest state up to a revision that can be restored, so that a person loses no more than necessary.
func (way *Route) advice(upTo int64) string {
	for _, r := range slices.Backward(way.Branch.Ranges()) {
		if r.First <= upTo {
			return fmt.Sprintf("branch %s can be restored to revision %d: "+
				"set that branch and revision, and no backup, or choose another state: %s",
				way.Branch.ID, min(r.Last, upTo), way.Branch)
		}
	}
	return "choose another state: " + describe(way.lineage())
}

// MarkLost notes that an object cannot be used, so that advice does not rely on it.
func (way *Route) MarkLost(object string) { way.catalog.setSuspect(map[string]bool{object: true}) }

// KnownRevision returns the greatest revision of any cluster in the repository.
func (way *Route) KnownRevision() (known int64) {
	for _, b := range branchesOf(way.all) {
		known = max(known, b.End.Revision)
	}
	return known
}

// ErrUnreachable matches the error of a restore that could not list the repository. A later attempt may succeed.
var ErrUnreachable = errors.New("cannot list the backups")

// CatalogsFor returns the clusters of the route's lineage that a point may mean.
func (way *Route) CatalogsFor(p Point) []*Catalog {
	if p.Branch != "" {
		return []*Catalog{way.catalog}
	}
	return slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.lineage != way.catalog.lineage || !c.isInLineageOf(p.Cluster)
	})
}

// IsPartial reports whether the listing has left out deltas, through which older backups may lead to the state.
func (way *Route) IsPartial() bool { return way.catalog.partial }
