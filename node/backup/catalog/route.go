package catalog

import (
	"cmp"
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

// A Catalog lists the backups and deltas of one cluster, grouped into branches. A lineage is a cluster together with
// the clusters that were restored or recovered from it. A Point is the user's description of the state to restore.

// Route is the plan for a restore: the target state, the branch that contains it, and the backups that the restore can
// start from. The restore loads one of those backups, and then replays the branch's deltas up to Revision.
type Route struct {
	point Point
	// all holds the catalogs of the whole repository, and catalog is the catalog that contains Branch.
	all     []*Catalog
	catalog *Catalog
	Branch  *Branch
	// Bases are the backups from which the deltas lead to the target state without a gap, newest first.
	Bases []format.Manifest

	// Revision is the revision of the target state.
	Revision int64
	// Time is the time of the target state, or zero if the replay determines it.
	Time time.Time
	// Users are the users and roles of the target state, or nil if the replay determines them.
	Users *auth.State
	// AuthVersion is the version that the restored users and roles must have, or 0 for any version. AuthBranch is the
	// number of the branch that recorded that version.
	AuthVersion uint64
	AuthBranch  int
}

// FindRoute plans a restore to p. It returns an error unless the listing shows that exactly that state can be restored.
// Even after an error, Route.Branch is set if a branch was chosen.
func (r Repository) FindRoute(ctx context.Context, p Point) (Route, error) {
	return r.FindRouteIn(ctx, p, math.MaxInt)
}

// FindRouteIn is like FindRoute, but considers at most earlierDeltas of the deltas that precede each branch's newest
// backup.
func (r Repository) FindRouteIn(ctx context.Context, p Point, earlierDeltas int) (Route, error) {
	if err := p.check(); err != nil {
		return Route{}, err
	}
	all, err := r.catalogs(ctx, earlierDeltas)
	if err != nil {
		return Route{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	for _, c := range all {
		if n := len(c.Unreadable); n > 0 {
			r.Progress.Printf("%d manifests of cluster %s cannot be used: run `%s`", n, c.Cluster, r.ListCommand())
		}
	}

	if len(BranchesOf(all)) == 0 {
		return Route{}, r.ExplainNoBackup(ctx, all)
	}
	route := Route{point: p, all: all}
	b, err := r.choose(all, p)
	if err != nil {
		return route, NoStateError{withOtherFormats(err, all)}
	}

	route.Branch = b
	route.catalog = all[slices.IndexFunc(all, func(c *Catalog) bool { return c.Cluster == b.Cluster })]
	if err := route.checkHibernation(); err != nil {
		return route, NoStateError{err}
	}
	if err := r.findState(ctx, &route, p); err != nil {
		return route, err
	}
	if err := route.findBases(p); err != nil {
		return route, err
	}

	invariants.Check(route.CheckInvariants)
	return route, nil
}

// findState sets the route's target state from p.
func (r Repository) findState(ctx context.Context, route *Route, p Point) error {
	switch {
	case !p.Time.IsZero():
		state, err := r.stateAt(ctx, route.Branch, p.Time.Unix())
		route.Revision = state.revision
		route.Time = p.Time.UTC()
		route.Users = state.users
		if IsLost(err) && len(route.Branch.RetainedProof().Damage) > 0 {
			return fmt.Errorf("%w: %s", err, route.Branch)
		}
		return err

	case p.Revision != 0:
		route.Revision = p.Revision
		return nil

	case p.Backup != "":
		backups := route.Branch.Backups
		named := backups[slices.IndexFunc(backups, func(m format.Manifest) bool { return m.Name == p.Backup })]
		route.setEnd(named.BranchEnd(), named.Branch)
		return nil
	}

	// The point requests the newest state. If it also specifies the branch, newer backups elsewhere do not matter.
	route.setEnd(route.Branch.End, route.Branch.Number)
	if route.Branch.hasBorrowedTime() {
		route.Time = time.Time{}
	}
	if p.Branch != "" {
		return nil
	}
	return route.checkUnreadable()
}

func (route *Route) setEnd(e format.End, branch int) {
	route.Revision = e.Revision
	route.Time = e.Time
	route.AuthVersion = e.AuthVersion
	route.AuthBranch = branch
}

// checkUnreadable returns an error if the lineage has an unreadable object that may be newer than the end of the
// route's branch. The restore would otherwise silently return an older state instead of the newest state.
func (route *Route) checkUnreadable() error {
	for _, c := range route.all {
		if err := route.unreadableIn(c); err != nil {
			return fmt.Errorf("an object that may be the newest one cannot be used: %w; "+
				"to restore without it, %s: %s", err, chooseBranch, route.Branch)
		}
	}
	return nil
}

// unreadableIn performs the check of checkUnreadable for one catalog, and returns the unreadable object's error.
func (route *Route) unreadableIn(c *Catalog) error {
	// Only the route's lineage matters. A cluster without a readable branch has an unknown lineage, so it is checked
	// too.
	mightBeRelated := len(c.Branches) == 0 || c.lineage == route.catalog.lineage
	if !mightBeRelated {
		return nil
	}

	// An ancestor that could not be listed does not block the restore. Route.Unused reports it instead.
	if c.ListErr != nil && route.descendsFrom(c.Cluster) {
		return nil
	}

	// The user has given up this cluster, in an in-place restore or a recovery, so its newer backups are unwanted.
	if route.Branch.hasAbandoned(c.Cluster) {
		return nil
	}

	// Copying a location changes the order in which its objects were stored. However, an object is always stored after
	// the state that it holds, so only an object from before the end of the branch is certainly older.
	return cmp.Or(c.unreadableSince(route.Branch.LastStored()), c.otherFormatSince(route.Branch.End.Time))
}

func (route *Route) descendsFrom(cluster string) bool {
	return slices.Contains(route.catalog.ancestors, cluster)
}

// findBases sets Bases, or returns an error if no backup leads to the target state. For example, with backups at the
// revisions 10, 30 and 50, and deltas for 11 to 20 and 31 to 60:
//
//	target   result
//	55       the bases 50 and 30; from 10, the deltas have a gap
//	25       an error, because of that gap
//	5        an error, because no backup precedes the target
func (route *Route) findBases(p Point) error {
	// preceded is set if any backup is old enough, whether or not the deltas after it are complete.
	preceded := false
	for _, m := range slices.Backward(route.Branch.Backups) {
		// If the point specifies a backup, never fall back to another backup.
		if m.Revision > route.Revision || (p.Backup != "" && m.Name != p.Backup) {
			continue
		}

		// Even a backup that is suspected of damage remains a base, because a versioned bucket may have kept its
		// original.
		preceded = true
		if _, reached := Chain(route.Branch.Deltas, m.Revision, route.Revision); reached >= route.Revision {
			route.Bases = append(route.Bases, m)
		}
	}

	switch {
	case len(route.Bases) > 0:
		return nil
	case !preceded:
		choices := slices.Concat([]string{describe(route.lineage())}, route.catalog.describeLeftovers())
		if err := route.catalog.unreadableSince(time.Time{}); err != nil {
			choices = append(choices, err.Error())
		}
		return fmt.Errorf("revision %d cannot be restored, because no backup precedes it: "+
			"choose a later state, an older backup or another branch: %s", route.Revision, strings.Join(choices, "; "))
	}
	return route.Refuse(errors.New("the archive has a gap before it"))
}

// lineage returns all branches of the route's cluster and its related clusters.
func (route *Route) lineage() []*Branch {
	return BranchesOf(slices.DeleteFunc(slices.Clone(route.all), func(c *Catalog) bool {
		return c.lineage != route.catalog.lineage
	}))
}

// Refuse returns an error that explains that the target state cannot be restored because of cause, and suggests an
// alternative.
func (route *Route) Refuse(cause error) error {
	return fmt.Errorf("revision %d of branch %s cannot be restored: %w; %s",
		route.Revision, route.Branch.ID, cause, route.advice(route.Revision))
}

// advice suggests the newest restorable state at or before the revision upTo, so that the user loses as little data as
// possible.
func (route *Route) advice(upTo int64) string {
	for _, r := range slices.Backward(route.Branch.Ranges()) {
		if r.First <= upTo {
			return fmt.Sprintf("branch %s can be restored to revision %d: "+
				"set that branch and revision, and no backup, or choose another state: %s",
				route.Branch.ID, min(r.Last, upTo), route.Branch)
		}
	}
	return "choose another state: " + describe(route.lineage())
}

// MarkLost records that the object is unusable, so that Refuse does not suggest a state that depends on it.
func (route *Route) MarkLost(object string) { route.catalog.SetSuspect(map[string]bool{object: true}) }

// KnownRevision returns the highest revision of any cluster in the repository.
func (route *Route) KnownRevision() (known int64) {
	for _, b := range BranchesOf(route.all) {
		known = max(known, b.End.Revision)
	}
	return known
}

// ErrUnreachable is wrapped by the error of a restore that could not list the repository. A retry may succeed.
var ErrUnreachable = errors.New("cannot list the backups")

// CatalogsFor returns the catalogs in the route's lineage that p could refer to.
func (route *Route) CatalogsFor(p Point) []*Catalog {
	if p.Branch != "" {
		return []*Catalog{route.catalog}
	}
	return slices.DeleteFunc(slices.Clone(route.all), func(c *Catalog) bool {
		return c.lineage != route.catalog.lineage || !c.isInLineageOf(p.Cluster)
	})
}

// IsPartial reports whether the listing omitted old deltas. If so, a full listing may find additional, older bases.
func (route *Route) IsPartial() bool { return route.catalog.partial }
