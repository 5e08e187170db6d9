package catalog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/backup/format"
)

// Point selects the state to restore. The zero value is the newest state of the repository's only lineage of clusters.
type Point struct {
	// Cluster selects the cluster with this ID, and those that were restored or recovered from it or in its place.
	Cluster string
	// Branch selects exactly one branch by its ID.
	Branch string
	// Backup is the name of a backup. Alone it selects the state of that backup. With Time or Revision the replay
	// begins there.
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

// isNewest reports whether the point is the end of a branch.
func (p Point) isNewest() bool { return p.Backup == "" && p.Time.IsZero() && p.Revision == 0 }

// NoStateError says that no branch has a point, or that several have it. Its text lists the choices.
type NoStateError struct{ error }

// Unwrap returns the cause.
func (e NoStateError) Unwrap() error { return e.error }

// idleDelay is how long it may take until the archive of a cluster without writes has a time.
const idleDelay = 90 * time.Second

// How a person chooses. These errors reach the users of raftsman restore, of the kubectl plugin and of the RaftCluster.
// All of them can set a branch, but the plugin has no flag for a cluster ID or a file.
const (
	chooseBranch = "set the branch (--branch, or the branch field)"
	chooseFile   = "omit the public key, and set the file (raftsman restore --file, or the file field) to"
)

// choose returns the branch that has a point. It returns an error with the choices unless there is exactly one.
func (r Repository) choose(all []*Catalog, p Point) (*Branch, error) {
	scope, err := r.scope(all, p)
	if err != nil {
		return nil, err
	}
	if p.isNewest() {
		return r.chooseNewest(all, scope, p)
	}

	fitting := slices.DeleteFunc(slices.Clone(scope), func(b *Branch) bool {
		return !b.fits(p) || b.wasAbandonedAt(p, scope)
	})
	ofNamedCluster := slices.DeleteFunc(slices.Clone(fitting), func(b *Branch) bool { return b.Cluster != p.Cluster })
	if len(ofNamedCluster) > 0 {
		fitting = ofNamedCluster
	}

	hasBackup := func(b *Branch) bool { return b.fits(Point{Backup: p.Backup}) }
	switch {
	case len(fitting) == 0 && p.Backup != "" && !slices.ContainsFunc(scope, hasBackup):
		return nil, fmt.Errorf("%s has no backup %s that can be used: %w",
			r.Store, p.Backup, whyUnusable(all, p.Backup))
	case len(fitting) == 0 && r.mayStillArchive(scope, p.Time):
		return nil, fmt.Errorf("%s does not have the requested time yet: an idle cluster uploads only once a minute, "+
			"so try again in a minute if the cluster is running, or choose one of these: %s", r.Store, describe(scope))
	case len(fitting) == 0:
		return nil, fmt.Errorf("%s does not have the requested time or revision: choose one of these: %s",
			r.Store, describe(scope))
	case len(fitting) > 1:
		return nil, fmt.Errorf("%s has the requested backup, time or revision in several histories: %s: %s",
			r.Store, chooseBranch, describe(fitting))
	}
	return fitting[0], nil
}

// mayStillArchive reports whether a later upload can add a time to one of the branches. A time from before their
// beginning is never added, for example if the earlier objects were deleted.
func (r Repository) mayStillArchive(branches []*Branch, at time.Time) bool {
	beganEarlier := func(b *Branch) bool {
		_, began := b.Beginning()
		return !began.After(at)
	}
	return r.Now().Sub(at).Abs() < idleDelay && slices.ContainsFunc(branches, beganEarlier)
}

// wasAbandonedAt reports whether another cluster had taken the branch's place at the time of a point. Members that were
// cut off may have recorded that time too, but only a point that names their branch means their state.
func (b *Branch) wasAbandonedAt(p Point, scope []*Branch) bool {
	if p.Time.IsZero() {
		return false
	}
	return slices.ContainsFunc(scope, func(other *Branch) bool {
		if !other.hasAbandoned(b.Cluster) {
			return false
		}
		_, began := other.Beginning()
		return !began.After(p.Time)
	})
}

// whyUnusable returns the reason why no branch has a backup of a name.
func whyUnusable(all []*Catalog, name string) error {
	for _, c := range all {
		if i := slices.IndexFunc(c.unreadable, func(u unreadableBackup) bool { return u.name == name }); i >= 0 {
			return c.unreadable[i].err
		}
	}
	return errors.New("check its name, and whether it was pruned")
}

// scope returns the branches that a point may mean, at least one.
func (r Repository) scope(all []*Catalog, p Point) ([]*Branch, error) {
	everything := branchesOf(all)
	selected := slices.DeleteFunc(slices.Clone(all), func(c *Catalog) bool { return !c.isInLineageOf(p.Cluster) })
	scope := slices.DeleteFunc(branchesOf(selected), func(b *Branch) bool { return p.Branch != "" && b.ID != p.Branch })
	if len(scope) == 0 {
		return nil, fmt.Errorf("%s does not have the requested cluster or branch: choose one of these: %s",
			r.Store, describe(everything))
	}

	// A time or a revision says nothing about the cluster, even if only one cluster has it.
	namesCluster := p.Cluster != "" || p.Branch != "" || p.Backup != ""
	if !namesCluster && len(Lineages(all)) > 1 {
		return nil, fmt.Errorf("%s has backups of several clusters that are unrelated: %s: %s",
			r.Store, chooseBranch, describe(unreplaced(everything)))
	}
	return scope, nil
}

// describeSigner names the key in the form that restore.publicKeys and the file of --public-key accept.
func describeSigner(m format.Manifest) string {
	if !m.Signed() {
		return "is not signed"
	}
	return fmt.Sprintf("specifies the public key %.60s", pki.PublicKeyLine(m.Signer))
}

// chooseNewest returns the branch that has replaced all others in the scope.
func (r Repository) chooseNewest(all []*Catalog, scope []*Branch, p Point) (*Branch, error) {
	if p.Branch != "" {
		return scope[0], nil
	}

	candidates := unreplaced(scope)
	if i := slices.IndexFunc(candidates, func(b *Branch) bool { return b.outlived(candidates, p.Cluster) }); i >= 0 {
		candidates = candidates[i : i+1]
	}
	if len(candidates) != 1 {
		return nil, fmt.Errorf("%s has several histories, and none began after all others had ended: %s: %s",
			r.Store, chooseBranch, describe(scope))
	}

	return candidates[0], r.checkSuccessors(all, candidates[0])
}

// outlived reports whether the branch is of the named cluster, and went on after all other candidates had ended. Those
// were then copies of that cluster, for instance for a test of a restore.
func (b *Branch) outlived(candidates []*Branch, named string) bool {
	mayBeNewer := func(other *Branch) bool {
		return other != b && (other.Cluster == named || !other.End.Time.Before(b.End.Time))
	}
	return b.Cluster == named && !slices.ContainsFunc(candidates, mayBeNewer)
}

// checkSuccessors returns an error if a cluster that cannot be used may continue a branch. The older state must not
// pass for the newest one.
func (r Repository) checkSuccessors(all []*Catalog, b *Branch) error {
	for _, c := range all {
		if b.hasAbandoned(c.Cluster) {
			continue
		}

		// A backup from before the branch's end, by both clocks, belongs to a copy.
		claims := func(m format.Manifest) bool {
			isOlder := m.Started.Before(b.End.Time) && m.Stored.Before(b.lastStored())
			return slices.Contains(m.EarlierClusters(), b.Cluster) && !isOlder
		}
		if i := slices.IndexFunc(c.untrusted, claims); i >= 0 && !c.hasBackups() {
			return fmt.Errorf("cluster %s in %s claims to continue cluster %s, but its backup %s %s: "+
				"add the public key of that cluster, or, if the backup is forged, %s to %s",
				c.Cluster, r.Store, b.Cluster, c.untrusted[i].Name, describeSigner(c.untrusted[i]), chooseBranch, b.ID)
		}

		mayBeLater := func(other *Branch) bool {
			return !b.Replaces(other) && !other.lastStored().Before(b.lastStored())
		}
		if c.Cluster != b.Cluster && !c.hasBackups() && slices.ContainsFunc(c.Branches, mayBeLater) {
			return fmt.Errorf("cluster %s in %s has a newer archive, and may continue cluster %s, "+
				"but it has no usable backup: to restore the older cluster, %s to %s",
				c.Cluster, r.Store, b.Cluster, chooseBranch, b.ID)
		}
	}
	return nil
}

// fits reports whether the branch itself may have recorded a point other than the newest one.
func (b *Branch) fits(p Point) bool {
	isNamed := func(m format.Manifest) bool { return m.Name == p.Backup }
	switch {
	case p.Backup != "" && !slices.ContainsFunc(b.Backups, isNamed):
		return false
	case !p.Time.IsZero():
		return b.hasTime(p.Time.Unix())
	case p.Revision != 0 && p.Branch != "": // also one that the branch has inherited
		return p.Revision <= b.End.Revision
	case p.Revision != 0:
		return b.hasRevision(p.Revision)
	}
	return slices.ContainsFunc(b.OwnBackups(), isNamed)
}

// hasTime reports whether a second is between the branch's earliest mark and its last one.
func (b *Branch) hasTime(at int64) bool {
	began := false
	last := int64(0)
	for _, s := range b.OwnDeltas() {
		if s.Until != 0 {
			began = began || s.From <= at
			last = s.Until
		}
	}
	return began && at <= last
}

// hasRevision reports whether a revision is between the branch's first own state and its end.
func (b *Branch) hasRevision(revision int64) bool {
	began := slices.ContainsFunc(b.OwnBackups(), func(m format.Manifest) bool { return m.Revision <= revision }) ||
		slices.ContainsFunc(b.OwnDeltas(), func(s format.Delta) bool { return s.Start.Revision < revision })
	return began && revision <= b.End.Revision
}

func branchesOf(catalogs []*Catalog) []*Branch {
	var all []*Branch
	for _, c := range catalogs {
		all = append(all, c.Branches...)
	}
	return all
}

// describe lists the newest of some branches, for an error.
func describe(branches []*Branch) string {
	newestFirst := slices.Clone(branches)
	slices.SortStableFunc(newestFirst, func(a, b *Branch) int { return b.End.Time.Compare(a.End.Time) })

	const maxShown = 4
	var texts []string
	for _, b := range newestFirst[:min(len(branches), maxShown)] {
		texts = append(texts, b.String())
	}
	if hidden := len(branches) - maxShown; hidden > 0 {
		texts = append(texts, fmt.Sprintf("%d older branches", hidden))
	}
	return strings.Join(texts, "; ")
}
