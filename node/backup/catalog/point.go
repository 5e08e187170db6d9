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

// This file chooses the branch to restore from. A repository can contain many branches of several clusters. For
// example, cluster A was stopped at 12:00, and its revision 500 was restored as cluster B with --keep-revision:
//
//	branch of A    09:00 to 12:00, revisions 1 to 900
//	branch of B    12:00 to now,   revisions 500 to 700
//
//	request             result
//	the newest state    B, which has replaced A
//	11:00               A, the only branch with that time
//	revision 600        an error, because both branches have it
//
// If the request matches no branch or several branches, the restore fails with an error that lists the choices. It
// never guesses. The file uses these terms:
//
//   - A branch inherits the objects from before it diverged from an earlier branch. The other objects are its "own". A
//     "mark" in a delta records the revision at a given second.
//   - Branch B "replaces" branch A if A had ended when B began.
//   - Cluster B "abandons" cluster A if B took A's place through an in-place restore or a recovery.
//   - A backup is "untrusted" if it is not signed by any of the user's public keys.

// Point specifies the state to restore. The zero value selects the newest state, provided that all clusters in the
// repository are related (see Lineage).
type Point struct {
	// Cluster restricts the choice to the cluster with this ID and its successors, which are the clusters that were
	// restored or recovered from it or in its place.
	Cluster string
	// Branch selects exactly one branch by its ID.
	Branch string
	// Backup is the name of a backup. On its own, it selects the state of that backup. With Time or Revision, it
	// selects the backup that the replay starts from.
	Backup string
	// At most one of Time and Revision may be set. Time must be a whole second.
	Time     time.Time
	Revision int64
}

// check returns an error if the point is invalid regardless of the repository's contents.
func (p Point) check() error {
	switch {
	case !p.Time.IsZero() && p.Revision != 0:
		return errors.New("set either a time or a revision, not both")
	case p.Revision < 0:
		return errors.New("the revision must be positive")
	case p.Time.Nanosecond() != 0:
		return fmt.Errorf("the archive records times in whole seconds: set a time such as %s, or a revision",
			format.Time(p.Time))
	}
	return nil
}

// isNewest reports whether the point requests the newest state, rather than a specific backup, time or revision.
func (p Point) isNewest() bool { return p.Backup == "" && p.Time.IsZero() && p.Revision == 0 }

// NoStateError means that no branch, or more than one branch, matches a Point. Its message lists the choices.
type NoStateError struct{ error }

// Unwrap returns the cause.
func (e NoStateError) Unwrap() error { return e.error }

// idleDelay is the longest time that an idle cluster takes to upload the mark for a given second.
const idleDelay = 90 * time.Second

// Instructions for use in error messages. The errors are shown by raftsman restore, by the kubectl plugin and in the
// RaftCluster status. All three let the user specify a branch, but the plugin has no flag for a cluster ID or a file.
const (
	chooseBranch = "set the branch (--branch, or the branch field)"
	chooseFile   = "omit the public key, and set the file (raftsman restore --file, or the file field) to"
)

// choose returns the branch that contains p. Unless exactly one branch matches, it returns an error that lists the
// choices.
func (r Repository) choose(all []*Catalog, p Point) (*Branch, error) {
	scope, err := r.scope(all, p)
	if err != nil {
		return nil, err
	}
	if p.isNewest() {
		return r.chooseNewest(all, scope, p)
	}

	// Find the branches that recorded the point. Prefer the specified cluster to its successors.
	fitting := slices.DeleteFunc(slices.Clone(scope), func(b *Branch) bool {
		return !b.fits(p) || b.wasAbandonedAt(p, scope)
	})
	ofNamedCluster := slices.DeleteFunc(slices.Clone(fitting), func(b *Branch) bool { return b.Cluster != p.Cluster })
	if len(ofNamedCluster) > 0 {
		fitting = ofNamedCluster
	}

	hasBackup := func(b *Branch) bool { return b.fits(Point{Backup: p.Backup}) }
	hasArchive := func(b *Branch) bool { return len(b.OwnDeltas()) > 0 }
	switch {
	case len(fitting) == 0 && p.Backup != "" && !slices.ContainsFunc(scope, hasBackup):
		return nil, fmt.Errorf("%s has no backup %s that can be used: %w",
			r.Store, p.Backup, whyUnusable(all, p.Backup))
	case len(fitting) == 0 && r.mayStillArchive(scope, p.Time):
		return nil, fmt.Errorf("%s does not have the requested time yet: an idle cluster uploads only once a minute, "+
			"so try again in a minute if the cluster is running and archives its changes, or choose one of these: %s",
			r.Store, describe(scope))
	case len(fitting) == 0 && !p.Time.IsZero() && !slices.ContainsFunc(scope, hasArchive):
		return nil, fmt.Errorf("%s has no archive, which a restore by time needs: choose a backup or its revision: %s",
			r.Store, describe(scope))
	case len(fitting) == 0:
		return nil, fmt.Errorf("%s does not have the requested time or revision: choose one of these: %s",
			r.Store, describe(scope))
	case len(fitting) > 1:
		return nil, fmt.Errorf("%s has the requested backup, time or revision in several histories: %s: %s",
			r.Store, chooseBranch, describe(fitting))
	}
	return fitting[0], nil
}

// mayStillArchive reports whether a future upload could add the time at to one of the branches. A time before the start
// of a branch, or before its last mark, is never added.
func (r Repository) mayStillArchive(branches []*Branch, at time.Time) bool {
	isOpenAt := func(b *Branch) bool {
		_, began := b.Beginning()
		if len(b.Backups) > 0 && b.Backups[0].Started.After(began) { // pruning keeps a delta from before that backup
			began = b.Backups[0].Started.Truncate(time.Second)
		}
		isLater := func(d format.Delta) bool { return d.Until >= at.Unix() }
		return !began.After(at) && !slices.ContainsFunc(b.OwnDeltas(), isLater)
	}
	return r.Now().Sub(at).Abs() < idleDelay && slices.ContainsFunc(branches, isOpenAt)
}

// wasAbandonedAt reports whether another cluster had already replaced b's cluster at p.Time. Partitioned members of the
// old cluster may also have recorded that time, but their state is restored only if the point specifies their branch.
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

// whyUnusable returns the reason why no branch contains the named backup.
func whyUnusable(all []*Catalog, name string) error {
	for _, c := range all {
		if i := slices.IndexFunc(c.Unreadable, func(u UnreadableBackup) bool { return u.Name == name }); i >= 0 {
			return c.Unreadable[i].Err
		}
	}
	return errors.New("check its name, and whether it was pruned")
}

// scope returns the branches that match p.Cluster and p.Branch. The result is not empty unless there is an error.
func (r Repository) scope(all []*Catalog, p Point) ([]*Branch, error) {
	everything := BranchesOf(all)
	selected := slices.DeleteFunc(slices.Clone(all), func(c *Catalog) bool { return !c.isInLineageOf(p.Cluster) })
	scope := slices.DeleteFunc(BranchesOf(selected), func(b *Branch) bool { return p.Branch != "" && b.ID != p.Branch })
	if len(scope) == 0 {
		return nil, fmt.Errorf("%s does not have the requested cluster or branch: choose one of these: %s",
			r.Store, describe(everything))
	}

	isNamedGuest := func(c *Catalog) bool { return c.isGuest && c.Cluster == p.Cluster }
	if p.Branch != "" || p.Backup != "" || slices.ContainsFunc(selected, isNamedGuest) {
		return scope, nil
	}

	// Without a record, a cluster that took its backups as a guest may have become the owner afterwards.
	isGuest := func(c *Catalog) bool { return c.isGuest }
	isInDoubt := all[0].owner.Cluster == "" && slices.ContainsFunc(selected, isGuest)
	owners := slices.DeleteFunc(selected, isGuest)
	if isInDoubt || len(BranchesOf(owners)) == 0 {
		return nil, fmt.Errorf("%s has backups of a cluster that is not known to have owned it (%s): %s: %s",
			r.Store, DescribeOwner(all[0].owner), chooseBranch, describe(scope))
	}
	if p.Cluster != "" {
		return BranchesOf(owners), nil
	}

	// A time or a revision must not select between unrelated clusters, even if only one of them contains it. The user
	// could otherwise get the wrong cluster's data without noticing. Only a takeover replaces an unrelated cluster.
	candidates := BranchesOf(owners)
	lineages := Lineages(owners)
	if len(lineages) > 1 {
		current := Unreplaced(candidates)
		lineages = slices.DeleteFunc(lineages, func(l Lineage) bool {
			return !slices.ContainsFunc(BranchesOf(l), func(b *Branch) bool { return slices.Contains(current, b) })
		})
	}
	if len(lineages) != 1 {
		return nil, fmt.Errorf("%s has backups of several clusters that are unrelated: %s: %s",
			r.Store, chooseBranch, describe(Unreplaced(candidates)))
	}
	return BranchesOf(lineages[0]), nil
}

// describeSigner describes the key that signed m, in the form that restore.publicKeys and the --public-key file accept.
func describeSigner(m format.Manifest) string {
	if !m.Signed() {
		return "is not signed"
	}
	return fmt.Sprintf("specifies the public key %.60s", pki.PublicKeyLine(m.Signer))
}

// chooseNewest returns the branch that has replaced all other branches in scope.
func (r Repository) chooseNewest(all []*Catalog, scope []*Branch, p Point) (*Branch, error) {
	if p.Branch != "" {
		return scope[0], nil
	}

	candidates := Unreplaced(scope)
	// Suppose that the user asks for cluster A, and once made a test restore of A as cluster T. T is a successor of A,
	// and neither replaces the other, because A kept running. If A was still written after T had ended, choose A,
	// unless A has lost the location.
	i := slices.IndexFunc(candidates, func(b *Branch) bool { return b.outlived(candidates, p.Cluster) })
	if i >= 0 && !all[0].owner.Excludes(p.Cluster) {
		candidates = candidates[i : i+1]
	}
	if len(candidates) != 1 {
		return nil, fmt.Errorf("%s has several histories, and none began after all others had ended: %s: %s",
			r.Store, chooseBranch, describe(scope))
	}

	return candidates[0], r.checkSuccessors(all, candidates[0])
}

// outlived reports whether b belongs to the named cluster, and continued after all other candidates had ended. In that
// case, the other candidates were temporary copies of the cluster, such as test restores.
func (b *Branch) outlived(candidates []*Branch, named string) bool {
	mayBeNewer := func(other *Branch) bool {
		return other != b && (other.Cluster == named || !other.End.Time.Before(b.End.Time))
	}
	return b.Cluster == named && !slices.ContainsFunc(candidates, mayBeNewer)
}

// checkSuccessors returns an error if b may have been succeeded by a cluster that has no usable backup. Restoring b
// would then silently return an older state instead of the newest state.
func (r Repository) checkSuccessors(all []*Catalog, b *Branch) error {
	for _, c := range all {
		// A cluster with a usable backup was already compared with b. A guest is no successor, and neither is a cluster
		// that b has abandoned.
		if c.hasBackups() || c.isGuest || b.hasAbandoned(c.Cluster) {
			continue
		}

		// Case 1: the cluster has a backup that would replace b if the user trusted its key.
		if i := slices.IndexFunc(c.Untrusted, b.mayBeContinuedBy); i >= 0 {
			return fmt.Errorf("cluster %s in %s claims to continue cluster %s, but its backup %s %s: "+
				"add the public key of that cluster, or, if the backup is forged, %s to %s",
				c.Cluster, r.Store, b.Cluster, c.Untrusted[i].Name, describeSigner(c.Untrusted[i]), chooseBranch, b.ID)
		}

		// Case 2: the cluster has only deltas, and they are at least as new as b. Only a backup records where a cluster
		// came from, so it may be a successor.
		mayBeLater := func(other *Branch) bool {
			return !b.Replaces(other) && !other.LastStored().Before(b.LastStored())
		}
		if c.Cluster != b.Cluster && slices.ContainsFunc(c.Branches, mayBeLater) {
			return fmt.Errorf("cluster %s in %s has a newer archive, and may continue cluster %s, "+
				"but it has no usable backup: to restore the older cluster, %s to %s",
				c.Cluster, r.Store, b.Cluster, chooseBranch, b.ID)
		}
	}
	return nil
}

// mayBeContinuedBy reports whether the untrusted backup m lists b's cluster as a predecessor, and may be newer than b.
// If b kept running after the backup, the backup belongs to a mere copy. The object store's clock must confirm that,
// because the time in an untrusted manifest proves nothing.
func (b *Branch) mayBeContinuedBy(m format.Manifest) bool {
	isOlder := m.Started.Before(b.End.Time) && m.Stored.Before(b.LastStored())
	return slices.Contains(m.EarlierClusters(), b.Cluster) && !isOlder
}

// fits reports whether b is a candidate for the backup, time or revision that p specifies. It does not check for gaps.
// p must not request the newest state.
//
// Inherited states normally do not count. Otherwise a state from before a divergence would match several branches, and
// be rejected as ambiguous. A backup that is only the start of a replay may be inherited.
func (b *Branch) fits(p Point) bool {
	isNamed := func(m format.Manifest) bool { return m.Name == p.Backup }
	switch {
	case p.Backup != "" && !slices.ContainsFunc(b.Backups, isNamed):
		return false
	case !p.Time.IsZero():
		return b.hasTime(p.Time.Unix())
	case p.Revision != 0 && p.Branch != "": // with an explicit branch, inherited revisions count too
		return p.Revision <= b.End.Revision
	case p.Revision != 0:
		return b.hasRevision(p.Revision)
	}
	return slices.ContainsFunc(b.OwnBackups(), isNamed)
}

// hasTime reports whether the Unix time at is between the branch's earliest mark and its last mark.
func (b *Branch) hasTime(at int64) bool {
	began := false
	last := int64(0)
	for _, d := range b.OwnDeltas() {
		if d.Until != 0 {
			began = began || d.From <= at
			last = d.Until
		}
	}
	return began && at <= last
}

// hasRevision reports whether revision is within the part of the branch that was not inherited.
func (b *Branch) hasRevision(revision int64) bool {
	began := slices.ContainsFunc(b.OwnBackups(), func(m format.Manifest) bool { return m.Revision <= revision }) ||
		slices.ContainsFunc(b.OwnDeltas(), func(d format.Delta) bool { return d.Start.Revision < revision })
	return began && revision <= b.End.Revision
}

// BranchesOf returns the branches of all catalogs.
func BranchesOf(catalogs []*Catalog) []*Branch {
	var all []*Branch
	for _, c := range catalogs {
		all = append(all, c.Branches...)
	}
	return all
}

// describe lists the newest few of the branches for an error message.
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
