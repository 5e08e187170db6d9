package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/wait"
)

// A location has one owner, which alone prunes it. The owner is recorded in numbered objects (format.Ownership). A
// writer reads the last record, and stores the next number only if it is absent. Of several writers, one succeeds, and
// the others decide again. No record is overwritten or deleted, so this also works under Object Lock.
//
// Any cluster may archive to the location. A cluster that does so without ever having owned it is a guest, and a
// restore returns a guest's data only on request.
//
// The records are not signed, so they only narrow the choice among signed histories. They exclude a cluster only if all
// of its own manifests agree that it is a guest, and they never overrule what a backup has recorded (Branch.Replaces).
//
// This file reads and writes the records. claim.go decides who gets the location.

// Owner returns the ownership record that is in force, or the zero value if there is none. If a record cannot be read,
// the record before it is in force. Owner returns an error if the object store fails.
func (r Repository) Owner(ctx context.Context) (format.Ownership, error) {
	objects, err := r.listIfAccessible(ctx, format.OwnerDir)
	if err != nil {
		return format.Ownership{}, err
	}

	var o format.Ownership
	last := 0
	for _, object := range slices.Backward(objects) {
		number := format.OwnerNumber(object.Name)
		if number == 0 {
			continue
		}
		last = max(last, number)

		err := r.Read(ctx, format.OwnerPath(number), func(in io.Reader) error {
			text, err := io.ReadAll(io.LimitReader(in, format.MaxManifestBytes))
			if err == nil {
				o, err = format.DecodeOwnership(text)
			}
			return err
		})
		if err == nil {
			o.Number = number
			o.Stored = object.Modified
			break
		}
		if !IsLost(err) {
			return format.Ownership{}, err
		}
	}

	o.LastNumber = last
	return o, nil
}

const (
	// maxOwnerWrites bounds the attempts of updateOwner. A claim takes two writes, and others may win a few races.
	maxOwnerWrites = 8
	// settleTime is how long a writer waits before it reads its record back, if the object store ignores conditional
	// writes. A concurrent claim has usually overwritten the record by then, so that both writers see the same owner.
	settleTime = 2 * time.Second
)

// updateOwner stores the records that decide returns, until decide returns nil. It returns the last record that it has
// read, even together with an error.
func (r Repository) updateOwner(
	ctx context.Context, decide func(format.Ownership) (*format.Ownership, error),
) (format.Ownership, error) {
	current, err := r.Owner(ctx)
	if err != nil {
		return current, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}

	for range maxOwnerWrites {
		next, err := decide(current)
		if next == nil || err != nil {
			return current, err
		}

		number := current.LastNumber + 1
		if err := r.putOwner(ctx, number, *next); err != nil && !errors.Is(err, objectstore.ErrExists) {
			return current, fmt.Errorf("record the owner of %s: %w", r.Store, err)
		}
		stored, err := r.Owner(ctx)
		if err != nil {
			return current, fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		if stored.Number < number {
			return current, fmt.Errorf("%s cannot be read back: check the permissions", r.URL(format.OwnerPath(number)))
		}
		current = stored
	}
	return current, fmt.Errorf("the owner of %s keeps changing: try again", r.Store)
}

func (r Repository) putOwner(ctx context.Context, number int, o format.Ownership) error {
	isExclusive, err := r.Store.IsExclusive(ctx, format.OwnerProbe)
	if err != nil {
		return err
	}
	o.Unguarded = !isExclusive
	o.Time = r.Now()

	text, err := format.EncodeOwnership(o)
	if err != nil {
		return err
	}
	if err := r.Store.PutIfAbsent(ctx, format.OwnerPath(number), text); err != nil || isExclusive {
		return err
	}
	return wait.Sleep(ctx, settleTime)
}

// setOwner applies the ownership record to the catalog and its branches.
func (c *Catalog) setOwner(o format.Ownership) {
	manifests := c.ownBackups()
	if len(manifests) == 0 {
		manifests = c.Untrusted
	}
	c.isGuest = areOfGuest(manifests) && !o.Includes(c.Cluster)
	c.owner = o

	for _, b := range c.Branches {
		b.summary.isGuest = c.isGuest
		if c.Cluster == o.Cluster {
			b.summary.takenOver = o.Ends
		}
	}
}

// WasGuest reports whether the cluster has taken backups, and all of them as a guest.
func (c *Catalog) WasGuest() bool { return areOfGuest(c.ownBackups()) }

// areOfGuest reports whether all manifests of a cluster record that it was a guest.
func areOfGuest(manifests []format.Manifest) bool {
	return len(manifests) > 0 && !slices.ContainsFunc(manifests, func(m format.Manifest) bool { return !m.Guest })
}

// hasTakenOver reports whether b's cluster has taken the location over after other's last upload.
func (b *Branch) hasTakenOver(other *Branch) bool {
	end, recorded := b.summary.takenOver[other.summary.key]
	return recorded && b.Cluster != other.Cluster && !other.hasGrownSince(end)
}

// DescribeOwner describes the record o in one sentence.
func DescribeOwner(o format.Ownership) string {
	if o.Cluster == "" {
		return "no owner is recorded"
	}

	text := fmt.Sprintf("the owner is cluster %s (%.20s since %s", o.Cluster, o.State, format.Time(o.Time))
	if len(o.Displaced) > 0 {
		text += fmt.Sprintf("; final once cluster %.16s has been silent for a few minutes", o.Displaced[0])
	}
	return text + ")"
}

// OwnerCaveat explains what the record o cannot guarantee, or returns "".
func (r Repository) OwnerCaveat(o format.Ownership) string {
	switch {
	case o.LastNumber > o.Number:
		return fmt.Sprintf("%s cannot be read, so the recorded owner may be outdated until the owner runs again",
			r.URL(format.OwnerPath(o.LastNumber)))
	case o.Cluster == "":
		return "the location has no recorded owner, so a restore cannot tell a cluster from a copy that was started " +
			"while it was silent; a cluster records the owner once it runs release 0.4 or later"
	case o.Unguarded:
		return "the object store ignores conditional writes, so two clusters that claim the location at the same " +
			"moment may both start"
	}
	return ""
}

// CheckOwner returns an error that explains the consequences if o records another owner than the given cluster, or no
// owner although the cluster is a guest.
func (r Repository) CheckOwner(o format.Ownership, cluster string, isGuest bool) error {
	if o.Cluster == cluster || (o.Cluster == "" && !isGuest) {
		return nil
	}

	restores := "a restore ignores its data unless it specifies its branch"
	if o.Includes(cluster) {
		restores = "a restore may ask which history is meant"
	}
	return fmt.Errorf("cluster %s does not own %s, where %s: it keeps storing its backups, but prunes nothing, "+
		"and %s; give one of the clusters a location of its own, or, if this is the cluster to keep, use "+
		"`kubectl raft take-over` or `raftsman backup owner --take-over`",
		cluster, r.Store, DescribeOwner(o), restores)
}

// isChosen reports whether the restore has chosen the route's cluster, and the user has not specified it.
func (route *Route) isChosen() bool {
	p := route.point
	return p.Branch == "" && p.Backup == "" && p.Cluster != route.catalog.Cluster
}

// checkHibernation returns an error if the route has chosen a copy of a hibernating owner. Release 0.3.0 does not mark
// such a copy as a guest, but only a takeover could have made it the owner.
func (route *Route) checkHibernation() error {
	c, o := route.catalog, route.catalog.owner
	isUnrecordedCopy := !o.Includes(c.Cluster) && c.isInLineageOf(o.Cluster)
	if o.State != format.OwnerHibernating || !route.isChosen() || !isUnrecordedCopy {
		return nil
	}
	return fmt.Errorf("cluster %s continues the owner's data without having taken the location over, and %s: %s: %s",
		c.Cluster, DescribeOwner(o), chooseBranch, describe(route.lineage()))
}

// PendingClaim returns how much longer a displaced owner may contest the claim of a cluster that the restore has to
// consider. Until then, that cluster may be a rehearsal, which must neither be chosen nor make the restore ask. route
// may be the result of a refusal.
func (r Repository) PendingClaim(route *Route) time.Duration {
	if len(route.all) == 0 {
		return 0
	}

	p, o := route.point, route.all[0].owner
	branches := BranchesOf(route.all)
	isNamed := p.Branch != "" || p.Backup != "" || p.Cluster == o.Cluster
	isOfClaimant := func(b *Branch) bool { return b.Cluster == o.Cluster }
	matters := slices.ContainsFunc(branches, isOfClaimant) && (route.Branch == nil || isOfClaimant(route.Branch))
	mayContest := func(b *Branch) bool { return slices.Contains(o.Displaced, b.Cluster) && len(b.Deltas) > 0 }
	if isNamed || !matters || !slices.ContainsFunc(branches, mayContest) {
		return 0
	}
	return min(ContestTime-r.Now().Sub(o.Stored), ContestTime)
}

// OwnerNotes warns if the route's cluster was chosen among several clusters without reliable ownership records.
func (r Repository) OwnerNotes(route *Route) []string {
	if len(route.all) < 2 || !route.isChosen() {
		return nil
	}

	o := route.catalog.owner
	note := r.OwnerCaveat(o)
	if !o.Includes(route.catalog.Cluster) && !route.catalog.isGuest {
		note = cmp.Or(note, fmt.Sprintf("cluster %s has not recorded whether it owns the location, and %s: "+
			"check that the right cluster was restored", route.catalog.Cluster, DescribeOwner(o)))
	}
	if o.Cluster == route.catalog.Cluster && len(o.Displaced) > 0 {
		note = cmp.Or(note, fmt.Sprintf("cluster %s may be a copy beside a living cluster, because %s: "+
			"check that the right cluster was restored", route.catalog.Cluster, DescribeOwner(o)))
	}
	if note == "" {
		return nil
	}
	return []string{note}
}

// IsGone reports whether the owner's branch current may prune the cluster c. A cluster is gone if it has recorded that,
// or if a user has abandoned it. Any other cluster may come back, so it keeps its backups for the longest pause that a
// living cluster could make.
func (c *Catalog) IsGone(owner format.Ownership, current *Branch) bool {
	c.setOwner(owner)
	if len(c.Branches) == 0 || c.isGuest {
		return false
	}
	lastStored := c.NewestBranch().LastStored()
	if c.unreadableSince(lastStored) != nil { // the cluster may have written that object after its replacement
		return false
	}

	former, _ := owner.FindFormer(c.Cluster)
	if former.Stopped || current.hasAbandoned(c.Cluster) {
		return true
	}
	silentSince := slices.MaxFunc([]time.Time{lastStored, former.Until}, time.Time.Compare)
	return current.LastStored().Sub(silentSince) > c.longestPause()
}
