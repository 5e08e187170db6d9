package catalog

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"path"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// A cluster that is restored from a repository, and then backs up to that repository, must be its only writer. If the
// original cluster still runs, neither history replaces the other, and no later restore can choose between them.
//
// This file finds out whether a repository still has a writer. It needs no lock and no heartbeat object, because in
// every release an archiving leader uploads a delta about once a minute, even if it is idle. The evidence is that a new
// object appears, so it depends on no clock, on no signature, and on no cluster's lineage.
//
// A cluster that stores nothing during the watch, for example because it hibernates, looks exactly like a lost cluster.
// If it archives again later, FindConflict reports the two histories.

const (
	// watchInterval is the pause between two listings of a repository that is being watched.
	watchInterval = 10 * time.Second
	// dormantAge is the age of its newest object beyond which a repository is not watched at all. This is the only
	// comparison of the object store's clock with ours, so the age is far longer than any pause between two uploads,
	// and than the 15 minutes by which S3 and Azure allow the clock of a request to differ.
	dormantAge = time.Hour
)

// ErrInUse is wrapped by the error of CheckNoWriter if the repository has a writer.
var ErrInUse = errors.New("another cluster is still writing to the backup location")

// CheckNoWriter watches the repository for the period quiet, and returns an error that wraps ErrInUse as soon as a
// cluster stores an object. It returns at once if nothing was stored recently. The error wraps ErrUnreachable if the
// object store fails.
func (r Repository) CheckNoWriter(ctx context.Context, quiet time.Duration) error {
	// Keep only hashes, because an archive may have hundreds of thousands of deltas with long names.
	seed := maphash.MakeSeed()
	known := map[uint64]bool{}
	isRecent := false
	err := r.eachStored(ctx, func(object string, stored time.Time) {
		known[maphash.String(seed, object)] = true
		isRecent = isRecent || r.Now().Sub(stored) < dormantAge
	})
	if err != nil || !isRecent {
		return err
	}

	r.Progress.Printf("watching %s for %v, to make sure that no other cluster writes to it", r.Store, quiet)
	// A listing takes time, and may miss what is stored meanwhile. The period therefore starts after the first listing,
	// and the last listing starts after the period.
	end := time.Now().Add(quiet)
	for isLast := false; !isLast; {
		select {
		case <-time.After(min(watchInterval, time.Until(end))):
		case <-ctx.Done():
			return ctx.Err()
		}
		isLast = !time.Now().Before(end)

		added := ""
		err := r.eachStored(ctx, func(object string, _ time.Time) {
			if !known[maphash.String(seed, object)] {
				added = object
			}
		})
		if added != "" {
			return fmt.Errorf("%w: %s has a new object", ErrInUse, r.URL(path.Dir(added)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachStored calls visit for each manifest, snapshot and delta of all clusters, even if this release cannot read it. It
// skips the directories that the credentials may not list, because a restore decides itself whether it needs them. The
// error wraps ErrUnreachable.
func (r Repository) eachStored(ctx context.Context, visit func(object string, stored time.Time)) error {
	clusters, err := r.Clusters(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}

	for _, cluster := range clusters {
		for _, kind := range []string{format.ManifestDir, format.DataDir, format.ArchiveDir} {
			dir := path.Join(cluster, kind)
			err := r.Store.Each(ctx, dir, func(o objectstore.Object) {
				if !o.IsDir && !format.IsStray(o.Name) {
					visit(path.Join(dir, o.Name), o.Modified)
				}
			})
			if err != nil && !isInaccessible(err) {
				return fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
		}
	}
	return nil
}
