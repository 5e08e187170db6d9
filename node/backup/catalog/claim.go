package catalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// This file decides whether a running cluster gets a location that it does not own (see owner.go):
//
//	the owner                       a newcomer     a former owner   a guest
//	is not recorded                 see below      gets it          no
//	was abandoned for this cluster  gets it        gets it          gets it
//	has stopped for good            gets it        gets it back     no
//	hibernates, or has released it  no             no               no
//	is active, or is claiming       displaces it   no               no
//
// A cluster is a newcomer if the owner has stored nothing since the cluster's first object. Otherwise the two have been
// alive at the same time, and the cluster stays a guest until a person decides (TakeOver). A rehearsal thus never
// inherits the location from a production cluster that fails later.
//
// A promoted standby gets the location from the cluster that it has followed, if it could not record its promotion. It
// never loses the location to a cluster that has closed itself, because that cluster would take the ownership for
// permission to serve again (see handover.go).
//
// An owner that never stores a backup, such as a restore that has failed, returns the location to its predecessor. If
// the owner has no backup or is not recorded, a newcomer also displaces the cluster that has stored the last object.
//
// A newcomer cannot know at once whether the owner is lost, so it only records format.OwnerClaiming. A displaced owner
// that is alive takes the location back (Repository.contest). The claim becomes final once the displaced owner has been
// silent for the quiet period, according to the object store's clock.

// ContestTime is how long a displaced owner that archives may take to notice the claim.
const ContestTime = 25 * time.Second

const (
	// OwnerPollInterval is how often an archiving leader looks for a new ownership record.
	OwnerPollInterval = 2 * time.Second
	// ChallengeTime is how long a leader that works normally needs to answer a claim. Unlike ContestTime, it allows for
	// no fault, so it is only enough if a person has confirmed that the owner is lost.
	ChallengeTime = 5 * time.Second
)

// Claimant is a running cluster that writes to a location.
type Claimant struct {
	Cluster string
	// Abandoned lists the clusters that a user has replaced with this cluster.
	Abandoned []string
	// QuietPeriod is how long an owner must be silent to count as lost.
	QuietPeriod time.Duration
	// Contests is set if the cluster takes a displaced location back even from a claimant that has data. A scheduled
	// backup does not, because the result would depend on the minute in which it happens to run.
	Contests bool
	Role     Role
}

// Role is the part that a claimant plays in a switchover. The zero value is Serving(Source{}, 0).
type Role struct {
	state       roleState
	source      Source
	firstBranch int
}

type roleState int

const (
	serving roleState = iota
	closed
	following
)

// Source is the cluster whose data a standby has copied. Until is the time on that cluster's clock up to which the
// standby has its writes.
type Source struct {
	Cluster string
	Until   time.Time
}

// Serving is the role of a cluster that is open to clients. source is zero unless it is a promoted standby. firstBranch
// is the lowest branch that it may archive to. The record has a higher branch if the cluster was promoted without
// learning that the record had been stored.
func Serving(source Source, firstBranch int) Role {
	return Role{state: serving, source: source, firstBranch: firstBranch}
}

// Closed is the role of a cluster that has stopped serving, and still has its own data. Any other cluster revokes its
// own release, which it can only find after a rollback of its volumes.
func Closed() Role { return Role{state: closed} }

// Following is the role of a standby whose data is a copy of the source's data.
func Following(source Source) Role { return Role{state: following, source: source} }

// continues reports whether c's data continues what the owner in o has written since it got the location from c.
func (c Claimant) continues(o format.Ownership) bool {
	hasLostItSince := func(f format.FormerOwner) bool {
		isClaimant := f.Cluster == c.Cluster || slices.Contains(c.Abandoned, f.Cluster)
		return isClaimant && !c.Role.source.Until.After(f.Until)
	}
	source := c.Role.source.Cluster
	return source != "" && source == o.Cluster && !slices.ContainsFunc(o.Former, hasLostItSince)
}

// IsReplaced reports whether o records a standby that was promoted in place of c.
func (c Claimant) IsReplaced(o format.Ownership) bool {
	_, isFormer := o.FindFormer(c.Cluster)
	return o.Promoted && isFormer && o.Excludes(c.Cluster) && !c.continues(o)
}

// Claim records c as the active owner if the rules allow it. It returns the record that is then in force. The error
// wraps ErrUnreachable if the records cannot be read. After any other error, the returned record is valid.
func (r Repository) Claim(ctx context.Context, c Claimant) (format.Ownership, error) {
	return r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		next, err := r.decideClaim(ctx, o, c)
		if next != nil {
			next.Follows = c.Role.state == following
		}
		return next, err
	})
}

// decideClaim returns the record that follows o, or nil if there is none.
func (r Repository) decideClaim(ctx context.Context, o format.Ownership, c Claimant) (*format.Ownership, error) {
	switch {
	case o.Cluster == c.Cluster:
		return r.confirm(ctx, o, c)
	case slices.Contains(c.Abandoned, o.Cluster):
		return r.handOver(o, c.Cluster, format.OwnerActive), nil
	case slices.Contains(o.Displaced, c.Cluster):
		return r.contest(ctx, o, c)
	case c.Role.state == following && o.Elsewhere && c.Role.source.Cluster == o.Cluster:
		// This is the standby's second location now.
		return r.handOver(o, c.Cluster, format.OwnerActive), nil
	case c.Role.state == serving && c.continues(o):
		next := r.handOver(o, c.Cluster, format.OwnerActive)
		next.Promoted = true
		return next, nil
	case o.Promoted && c.Role.state == closed:
		return nil, nil
	case o.Includes(c.Cluster) && o.State == format.OwnerStopped:
		return r.takeOver(ctx, o, c.Cluster)
	case o.Includes(c.Cluster):
		return r.reclaim(ctx, o, c)
	case o.Cluster != "" && !mayBeLeft(o):
		return nil, nil
	}

	// A guest's manifests remember what it is, even if records have been lost since.
	if isGuest, err := r.wasGuest(ctx, c.Cluster); isGuest || err != nil {
		return nil, err
	}
	return r.claimAsNewcomer(ctx, o, c.Cluster)
}

// claimAsNewcomer returns the claim of a cluster that is neither in o nor a known guest, or nil if it is no newcomer.
func (r Repository) claimAsNewcomer(
	ctx context.Context, o format.Ownership, cluster string,
) (*format.Ownership, error) {
	first, _, err := r.storedSpan(ctx, cluster)
	if err != nil {
		return nil, err
	}

	switch {
	case first.IsZero():
		return r.displaceAll(ctx, o, cluster)
	case o.Cluster == "": // for example after an upgrade from release 0.3.0
		return r.handOver(o, cluster, format.OwnerActive), nil
	case !o.Stored.Before(first): // saves listing the owner's archive
		return nil, nil
	}

	_, last, err := r.storedSpan(ctx, o.Cluster)
	if err != nil || !last.Before(first) {
		return nil, err
	}
	return r.displaceAll(ctx, o, cluster)
}

// mayBeLeft reports whether the owner can lose the location without a takeover. A state of a later release protects
// the owner like hibernation, and so does a later record that cannot be read.
func mayBeLeft(o format.Ownership) bool {
	isKnown := o.State == format.OwnerActive || o.State == format.OwnerClaiming || o.State == format.OwnerStopped
	return isKnown && o.Number == o.LastNumber
}

// wasGuest reports whether the cluster has taken backups, and all of them as a guest. The error wraps ErrUnreachable.
func (r Repository) wasGuest(ctx context.Context, cluster string) (bool, error) {
	manifests, err := r.Unverified().listManifests(ctx, &Catalog{Cluster: cluster})
	if err != nil && !IsInaccessible(err) {
		return false, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return areOfGuest(manifests), nil
}

// confirm returns the record that makes the owner active, or nil if it is active already or must keep waiting.
func (r Repository) confirm(ctx context.Context, o format.Ownership, c Claimant) (*format.Ownership, error) {
	if c.Role.state == serving && o.FirstBranch > c.Role.firstBranch && len(o.Displaced) == 0 {
		next := r.handOver(o, c.Cluster, format.OwnerActive)
		next.FirstBranch = c.Role.firstBranch
		return next, nil
	}

	follows := c.Role.state == following
	isCurrent := o.State == format.OwnerActive && o.Number == o.LastNumber && o.Follows == follows
	// A closed cluster does not repair a record after its release, because that is most likely its successor's.
	mustWait := c.Role.state == closed && (o.State == format.OwnerReleased || o.IsChallenge)
	if isCurrent || mustWait {
		return nil, nil
	}

	if len(o.Displaced) > 0 {
		_, lastOwn, err := r.storedSpan(ctx, c.Cluster)
		if err != nil {
			return nil, err
		}
		_, lastOther, err := r.storedSpan(ctx, o.Displaced...)
		silence := max(o.Stored.Sub(lastOther), lastOwn.Sub(lastOther))
		if err != nil || silence < c.QuietPeriod {
			return nil, err
		}
	}
	return r.handOver(o, c.Cluster, format.OwnerActive), nil
}

// storedSpan returns when the first and the last object of the clusters were stored, or zero if they have none.
func (r Repository) storedSpan(ctx context.Context, clusters ...string) (first, last time.Time, _ error) {
	err := r.eachStored(ctx, clusters, func(_ string, stored time.Time) {
		if first.IsZero() || stored.Before(first) {
			first = stored
		}
		if stored.After(last) {
			last = stored
		}
	})
	return first, last, err
}

// displace returns the record with which the cluster claims the location, until the owner in o takes it back.
func (r Repository) displace(o format.Ownership, cluster string) *format.Ownership {
	if o.Cluster == "" || o.State == format.OwnerStopped {
		return r.handOver(o, cluster, format.OwnerClaiming)
	}

	o.Displaced = slices.Concat([]string{o.Cluster}, o.Displaced[:min(len(o.Displaced), format.MaxReplaced)])
	o.Cluster = cluster
	o.State = format.OwnerClaiming
	o.IsChallenge = false
	return &o
}

// displaceAll is like displace, but also displaces the cluster that really uses the location if o does not name it.
func (r Repository) displaceAll(ctx context.Context, o format.Ownership, cluster string) (*format.Ownership, error) {
	_, clusters, err := r.possibleOwners(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}

	next := r.displace(o, cluster)
	isNamed := func(id string) bool { return id == o.Cluster || slices.Contains(o.Displaced, id) }
	if slices.ContainsFunc(clusters, isNamed) || o.State == format.OwnerStopped {
		return next, nil
	}

	var user string
	var latest time.Time
	for _, id := range clusters {
		_, last, err := r.storedSpan(ctx, id)
		if err != nil {
			return nil, err
		}
		if former, _ := o.FindFormer(id); id != cluster && !former.Stopped && last.After(latest) {
			user, latest = id, last
		}
	}

	if user != "" {
		next.Displaced = append(next.Displaced, user)
		next.Former = slices.DeleteFunc(slices.Clone(next.Former), func(f format.FormerOwner) bool {
			return f.Cluster == user
		})
	} else if o.Cluster == "" {
		next.State = format.OwnerActive
	}
	return next, nil
}

// contest returns the record with which a displaced owner takes the location back, or nil if it is too late for that.
// The claimant may then have served clients as the rightful owner, so a restore must ask instead of ignoring its data.
func (r Repository) contest(ctx context.Context, o format.Ownership, c Claimant) (*format.Ownership, error) {
	if isInTime := c.Contests && r.Now().Sub(o.Stored) < c.QuietPeriod; isInTime {
		return takeBack(o, c.Cluster), nil
	}

	first, _, err := r.storedSpan(ctx, o.Cluster)
	if err != nil || !first.IsZero() {
		return nil, err
	}
	return takeBack(o, c.Cluster), nil
}

// reclaim returns the record with which the previous owner gets the location back from a successor that has never
// started, or nil.
func (r Repository) reclaim(ctx context.Context, o format.Ownership, c Claimant) (*format.Ownership, error) {
	// A promoted standby may be serving clients, although it has stored nothing here.
	if len(o.Displaced) > 0 || o.Promoted || !mayBeLeft(o) || r.Now().Sub(o.Stored) < c.QuietPeriod {
		return nil, nil
	}

	clusters, err := r.Clusters(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	hasStored := func(f format.FormerOwner) bool { return slices.Contains(clusters, f.Cluster) }
	previous := slices.IndexFunc(o.Former, hasStored)
	if slices.Contains(clusters, o.Cluster) || previous < 0 || o.Former[previous].Cluster != c.Cluster {
		return nil, nil
	}
	o.Cluster = "" // if the successor starts after all, it is a guest
	return r.handOver(o, c.Cluster, format.OwnerActive), nil
}

// takeBack returns the record that undoes the claims since the cluster's own. Their clusters become guests.
func takeBack(o format.Ownership, cluster string) *format.Ownership {
	o.Displaced = o.Displaced[slices.Index(o.Displaced, cluster)+1:]
	o.Cluster = cluster
	o.IsChallenge = false
	return &o
}

// handOver returns the record in which the cluster has the given state, and all other clusters of o are former owners.
func (r Repository) handOver(o format.Ownership, cluster string, state format.OwnerState) *format.Ownership {
	former := []format.FormerOwner{{Cluster: o.Cluster, Until: r.Now(), Stopped: o.State == format.OwnerStopped}}
	for _, id := range o.Displaced {
		former = append(former, format.FormerOwner{Cluster: id, Until: r.Now()})
	}
	former = slices.DeleteFunc(append(former, o.Former...), func(f format.FormerOwner) bool {
		return f.Cluster == "" || f.Cluster == cluster
	})

	former = former[:min(len(former), format.MaxReplaced)]
	next := &format.Ownership{Cluster: cluster, State: state, Former: former, Ends: o.Ends}
	if cluster == o.Cluster && len(o.Displaced) == 0 {
		next.Tenure = o.Tenure
	}
	return next
}

// TakeOver makes the cluster the active owner, whatever the current owner has recorded. A default restore then prefers
// the cluster to all histories that do not grow afterwards.
func (r Repository) TakeOver(ctx context.Context, cluster string) (format.Ownership, error) {
	isWritten := false
	return r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		if isWritten && o.Cluster == cluster {
			return nil, nil
		}
		isWritten = true
		return r.takeOver(ctx, o, cluster)
	})
}

// takeOver is like handOver, but also records where the other clusters' branches end.
func (r Repository) takeOver(ctx context.Context, o format.Ownership, cluster string) (*format.Ownership, error) {
	all, err := r.Unverified().RecentCatalogs(ctx)
	if err != nil {
		return nil, err
	}

	o.Ends = map[string]format.End{}
	for _, b := range Unreplaced(BranchesOf(all)) {
		if b.Cluster != cluster && len(o.Ends) < format.MaxReplaced {
			b.recordEnd(o.Ends)
		}
	}
	return r.handOver(o, cluster, format.OwnerActive), nil
}

// SetState records the state of c if it owns the location. The state of any other cluster concerns no reader, so
// SetState then only returns the record that is in force. A cluster that has stored backups without a record counts as
// the owner, and so does a cluster whose abandoned predecessor is still recorded.
func (r Repository) SetState(ctx context.Context, c Claimant, state format.OwnerState) (format.Ownership, error) {
	return r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		if slices.Contains(o.Displaced, c.Cluster) && state != format.OwnerStopped {
			return r.contest(ctx, o, c)
		}

		isOwner := o.Cluster == c.Cluster || slices.Contains(c.Abandoned, o.Cluster)
		if o.Cluster == "" {
			clusters, err := r.Clusters(ctx)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
			isGuest, err := r.wasGuest(ctx, c.Cluster)
			if err != nil {
				return nil, err
			}
			isOwner = slices.Contains(clusters, c.Cluster) && !isGuest
		}

		// A release stays in force, so that a standby can still be promoted without loss.
		if !isOwner || (o.Cluster == c.Cluster && (o.State == state || o.State == format.OwnerReleased)) {
			return nil, nil
		}
		return r.handOver(o, c.Cluster, state), nil
	})
}
