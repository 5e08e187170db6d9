package catalog

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"path"
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/wait"
)

// A cluster that is restored from a location, and will back up to it, claims the location before it restores. It then
// does not start beside a living owner, and of two such restores only one proceeds.
//
// An owner that has not recorded its end may be lost or alive. An archiving leader uploads a delta about once a minute
// even if it is idle, so the restore watches the location. The evidence is that a new object appears, which depends on
// no clock and on no signature.

const (
	// watchInterval is the pause between two listings of a location that is being watched.
	watchInterval = 5 * time.Second
	// dormantAge is the age of its newest object beyond which a location is not watched at all. This compares the
	// object store's clock with ours, so the age is far longer than any pause between two uploads, and than the 15
	// minutes by which S3 and Azure allow the clock of a request to differ.
	dormantAge = time.Hour
)

// ErrInUse is wrapped by the errors of Reserve and Renew if the location belongs to another cluster.
var ErrInUse = errors.New("another cluster uses the backup location")

// Reserve claims the location for a cluster that is about to be restored. It waits for c.QuietPeriod, unless the owner
// has stopped for good or nothing was stored recently. Call Renew several times in each quiet period afterwards.
//
// The error wraps ErrInUse or ErrUnreachable. Any other error means that the location is free, but that the claim could
// not be stored, for example with read-only credentials.
func (r Repository) Reserve(ctx context.Context, c Claimant) error {
	watched, err := r.awaitSilence(ctx, c)
	if err != nil {
		return err
	}

	_, err = r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		switch {
		case o.Cluster == c.Cluster:
			return nil, nil
		case slices.Contains(o.Displaced, c.Cluster):
			return takeBack(o, c.Cluster), nil
		case o.LastNumber != watched.LastNumber:
			return nil, inUse(o)
		}
		return r.displace(o, c.Cluster), nil
	})
	return err
}

// Renew shows that the cluster of Reserve is still being restored. The error wraps ErrInUse if it has lost the
// location.
func (r Repository) Renew(ctx context.Context, cluster string) error {
	isRenewed := false
	_, err := r.updateOwner(ctx, func(o format.Ownership) (*format.Ownership, error) {
		switch {
		case slices.Contains(o.Displaced, cluster):
			o = *takeBack(o, cluster)
		case o.Excludes(cluster):
			return nil, inUse(o)
		case isRenewed || o.Cluster == "":
			return nil, nil
		}
		isRenewed = true
		return &o, nil
	})
	return err
}

func inUse(o format.Ownership) error {
	if mayBeLeft(o) {
		return fmt.Errorf("%w: %s", ErrInUse, DescribeOwner(o))
	}
	return fmt.Errorf("%w: %s, and only a takeover replaces it", ErrInUse, DescribeOwner(o))
}

// awaitSilence returns the ownership record once c may replace its owner.
func (r Repository) awaitSilence(ctx context.Context, c Claimant) (format.Ownership, error) {
	// Keep only hashes, because an archive may have hundreds of thousands of deltas with long names.
	seed := maphash.MakeSeed()
	known := map[uint64]bool{}
	var first format.Ownership
	var end time.Time

	for isFirst := true; ; isFirst = false {
		// A listing takes time, and may miss what is stored meanwhile. The period therefore starts after the first
		// listing, and the last listing starts after the period.
		isLast := !isFirst && !time.Now().Before(end)
		o, clusters, err := r.possibleOwners(ctx)
		switch {
		case err != nil:
			return o, fmt.Errorf("%w: %w", ErrUnreachable, err)
		case o.Cluster == c.Cluster || slices.Contains(o.Displaced, c.Cluster):
			return o, nil
		case o.Cluster != "" && !mayBeLeft(o):
			return o, inUse(o)
		}

		newest, added := o.Stored, ""
		err = r.eachStored(ctx, clusters, func(object string, stored time.Time) {
			if stored.After(newest) {
				newest = stored
			}
			if hash := maphash.String(seed, object); !known[hash] {
				known[hash] = true
				added = object
			}
		})
		isReleased := o.State == format.OwnerStopped && newest.Equal(o.Stored)
		switch {
		case err != nil || isReleased || (isFirst && r.Now().Sub(newest) >= dormantAge):
			return o, err
		case isFirst:
			first = o
			end = time.Now().Add(c.QuietPeriod)
		case added != "":
			return o, fmt.Errorf("%w: %s has a new object", ErrInUse, r.URL(path.Dir(added)))
		case o.LastNumber != first.LastNumber:
			return o, inUse(o)
		case isLast:
			return o, nil
		}

		r.Progress.Printf("waiting %v more to make sure that the cluster that last wrote to %s is gone: %s",
			time.Until(end).Round(time.Second), r.Store, DescribeOwner(o))
		if err := wait.Sleep(ctx, min(watchInterval, time.Until(end))); err != nil {
			return o, err
		}
	}
}

// possibleOwners returns the ownership record, and the location's clusters except for guests. Release 0.3.0 writes no
// records, so any of those clusters may be using the location.
func (r Repository) possibleOwners(ctx context.Context) (format.Ownership, []string, error) {
	o, err := r.Owner(ctx)
	if err != nil {
		return o, nil, err
	}
	all, err := r.Clusters(ctx)
	if err != nil {
		return o, nil, err
	}

	var clusters []string
	for _, id := range all {
		isGuest := false
		if o.Cluster != "" && !o.Includes(id) {
			if isGuest, err = r.wasGuest(ctx, id); err != nil {
				return o, nil, err
			}
		}
		if !isGuest {
			clusters = append(clusters, id)
		}
	}
	return o, clusters, nil
}

// eachStored calls visit for each manifest, snapshot and delta of the clusters, even if this release cannot read it. It
// skips the directories that the credentials may not list, because a restore decides itself whether it needs them. The
// error wraps ErrUnreachable.
func (r Repository) eachStored(
	ctx context.Context, clusters []string, visit func(object string, stored time.Time),
) error {
	for _, cluster := range clusters {
		for _, kind := range []string{format.ManifestDir, format.DataDir, format.ArchiveDir} {
			dir := path.Join(cluster, kind)
			err := r.Store.Each(ctx, dir, func(o objectstore.Object) {
				if !o.IsDir && !format.IsStray(o.Name) {
					visit(path.Join(dir, o.Name), o.Modified)
				}
			})
			if err != nil && !IsInaccessible(err) {
				return fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
		}
	}
	return nil
}
