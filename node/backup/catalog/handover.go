package catalog

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"

	"raftsman.dev/node/backup/format"
)

// In a planned switchover, the ownership records decide which of two clusters may serve clients. Cluster A has closed
// itself to clients, and B is its standby:
//
//	record   written by   meaning
//	7        A            A is active
//	8        A            A has released the location, and its last delta is the named one
//	9        A or B       that cluster is active, and opens itself to clients afterwards
//
// Only one writer can store record 9, so A cannot take the switchover back once B has been promoted, nor the reverse. A
// cluster that takes it back stores a new record even if it finds itself active. That uses up the number under which
// a former leader of A might still store its release.

// Release records that the cluster has stopped serving, and that final is its last delta. It does nothing unless the
// cluster is the owner. checkClosed is called after the last record was read, and must fail unless the cluster is
// still closed and wants no promotion. Release returns the record that is then in force.
func (r Repository) Release(
	ctx context.Context, cluster string, final format.Delta, checkClosed func() error,
) (format.Ownership, error) {
	return r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		if o.Cluster != cluster || o.IsChallenge || o.State == format.OwnerReleased {
			return nil, nil
		}

		next := r.handOver(o, cluster, format.OwnerReleased)
		next.FinalDelta = path.Base(final.Path)
		return next, checkClosed()
	})
}

// Successor is a standby that is being promoted.
type Successor struct {
	Cluster string
	// FirstBranch is its next branch, or 0 if it does not archive to the location.
	FirstBranch int
	// HasAllWrites is set if it has the final state of an owner that has released the location.
	HasAllWrites bool
}

// Succeed makes s the active owner, unless a record was stored after seen. Like Resume, Challenge and Withdraw, it
// returns the record that is then in force.
func (r Repository) Succeed(ctx context.Context, seen format.Ownership, s Successor) (format.Ownership, error) {
	next := r.handOver(seen, s.Cluster, format.OwnerActive)
	next.Tenure = format.Tenure{Promoted: true, FirstBranch: s.FirstBranch, Elsewhere: s.FirstBranch == 0}
	if s.HasAllWrites && seen.Cluster != s.Cluster {
		next.Former[0].Released = true
	}
	return r.replaceOwner(ctx, seen, next)
}

// Resume makes the cluster the active owner of its own location again, unless a record was stored after seen.
func (r Repository) Resume(ctx context.Context, seen format.Ownership, cluster string) (format.Ownership, error) {
	next := r.handOver(seen, cluster, format.OwnerActive)
	next.Follows = false
	return r.replaceOwner(ctx, seen, next)
}

// Challenge records a claim of the cluster, unless a record was stored after seen. An owner that is alive takes the
// location back within ChallengeTime.
func (r Repository) Challenge(ctx context.Context, seen format.Ownership, cluster string) (format.Ownership, error) {
	next := r.displace(seen, cluster)
	next.IsChallenge = true
	return r.replaceOwner(ctx, seen, next)
}

// Withdraw undoes the Challenge that seen records, unless a record was stored after it.
func (r Repository) Withdraw(ctx context.Context, seen format.Ownership) (format.Ownership, error) {
	next := takeBack(seen, seen.Displaced[0])
	if len(next.Displaced) == 0 {
		next.State = format.OwnerActive
	}
	return r.replaceOwner(ctx, seen, next)
}

func (r Repository) replaceOwner(
	ctx context.Context, seen format.Ownership, next *format.Ownership,
) (format.Ownership, error) {
	return r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		if o.LastNumber != seen.LastNumber {
			return nil, nil
		}
		return next, nil
	})
}

// RefreshOwner is like Owner, but takes only one cheap request if no record was stored after known.
func (r Repository) RefreshOwner(ctx context.Context, known format.Ownership) (format.Ownership, error) {
	err := useObject(ctx, r.Store.Get, format.OwnerPath(known.LastNumber+1), func(io.Reader) error { return nil })
	if errors.Is(err, ErrMissing) {
		return known, nil
	}
	return r.Owner(ctx)
}

// LastBranch returns the highest branch number in the cluster's manifests, or 0.
func (r Repository) LastBranch(ctx context.Context, cluster string) (int, error) {
	manifests, err := r.Unverified().listManifests(ctx, &Catalog{Cluster: cluster})
	manifests = slices.DeleteFunc(manifests, func(m format.Manifest) bool { return m.Branch > maxUnverifiedNumber })

	last := 0
	for _, m := range manifests {
		last = max(last, m.Branch)
	}
	return last, err
}
