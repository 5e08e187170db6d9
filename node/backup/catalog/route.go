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

// Route is the plan for a restore: the target state, the branch (history) that contains it, and the backups that the
// restore can start from. The restore loads one of those backups, and then replays the branch's deltas up to Revision.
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

// findState sets the route's target state from p.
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

// checkUnreadable returns an error if the lineage has an unreadable backup that may be newer than the end of the
// route's branch. The restore would otherwise silently return an older state instead of the newest state.
func (way *Route) checkUnreadable() error {
	for _, c := range way.all {
		if err := way.unreadableIn(c); err != nil {
			return fmt.Errorf("a backup that may be the newest one cannot be used: %w; to restore without it, %s: %s",
				err, chooseBranch, way.Branch)
		}
	}
	return nil
}

// unreadableIn performs the check of checkUnreadable for one catalog, and returns the unreadable object's error.
func (way *Route) unreadableIn(c *Catalog) error {
	mayBeOfLineage := len(c.Branches) == 0 || c.lineage == way.catalog.lineage
	isUnlistedAncestor := c.unlisted != nil && way.descendsFrom(c.Cluster) // Route.Unused reports this case
	if !mayBeOfLineage || isUnlistedAncestor || way.Branch.hasAbandoned(c.Cluster) {
		return nil
	}
	return c.unreadableSince(way.Branch.lastStored())
}

func (way *Route) descendsFrom(cluster string) bool {
	return slices.Contains(way.catalog.ancestors, cluster)
}

// findBases sets Bases, or returns an error if no backup leads to the target state.
func (way *Route) findBases(p Point) error {
	preceded := false
	for _, m := range slices.Backward(way.Branch.Backups) {
		// If the point specifies a backup, never fall back to another backup.
		if m.Revision > way.Revision || (p.Backup != "" && m.Name != p.Backup) {
			continue
		}

		// A suspect backup remains a base, because the bucket may have kept its original version.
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

// lineage returns all branches of the route's cluster and its related clusters.
func (way *Route) lineage() []*Branch {
	return branchesOf(slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.lineage != way.catalog.lineage
	}))
}

// Refuse returns an error that explains that the target state cannot be restored because of cause, and suggests an
// alternative.
func (way *Route) Refuse(cause error) error {
	return fmt.Errorf("revision %d of branch %s cannot be restored: %w; %s",
		way.Revision, way.Branch.ID, cause, way.advice(way.Revision))
}

// advice suggests the newest restorable state at or before the revision upTo, so that the user loses as little data as
// possible.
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

// MarkLost records that the object is unusable, so that Refuse does not suggest a state that depends on it.
func (way *Route) MarkLost(object string) { way.catalog.setSuspect(map[string]bool{object: true}) }

// KnownRevision returns the highest revision of any cluster in the repository.
func (way *Route) KnownRevision() (known int64) {
	for _, b := range branchesOf(way.all) {
		known = max(known, b.End.Revision)
	}
	return known
}

// ErrUnreachable is wrapped by the error of a restore that could not list the repository. A retry may succeed.
var ErrUnreachable = errors.New("cannot list the backups")

// CatalogsFor returns the catalogs in the route's lineage that p could refer to.
func (way *Route) CatalogsFor(p Point) []*Catalog {
	if p.Branch != "" {
		return []*Catalog{way.catalog}
	}
	return slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.lineage != way.catalog.lineage || !c.isInLineageOf(p.Cluster)
	})
}

// IsPartial reports whether the listing omitted old deltas. If so, a full listing may find additional, older bases.
func (way *Route) IsPartial() bool { return way.catalog.partial }
