package catalog

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/version"
)

// unreadableBackup is a backup whose manifest is inaccessible, damaged, or of a later release. Only its name and its
// time are known, so each reader assumes the worst that these allow:
//
//	a restore of the newest state  refuses if the backup may be newer, and otherwise does without it
//	a writer                       does without it, and takes another backup if the archive needs one
//	pruning                        keeps it, and the archive that it may need, and does not count it
type unreadableBackup struct {
	name string
	// stored is a time, by the clock of the store, at which the cluster had reached the backup's state.
	stored time.Time
	// hasData says that a snapshot is named after it.
	hasData bool
	err     error
}

// addData notes a snapshot that is named after the backup. Its time replaces the time of the manifest, which changes
// when the manifest is overwritten or moved to another storage class.
func (u *unreadableBackup) addData(o objectstore.Object) {
	if !u.hasData || o.Modified.After(u.stored) {
		u.stored = o.Modified
	}
	u.hasData = true
}

// isJunk reports whether there is only a manifest. A later release may keep its snapshot elsewhere.
func (u unreadableBackup) isJunk() bool {
	return !u.hasData && !version.IsUnsupported(u.err)
}

// returningBackups returns the names of the unreadable backups that can be restored once a person has acted.
func (c *Catalog) returningBackups() (names []string) {
	for _, u := range c.unreadable {
		if !u.isJunk() && isInaccessible(u.err) {
			names = append(names, u.name)
		}
	}
	return names
}

// unreadableSince returns the error of an unreadable backup, or of a later release's delta, that may have a state of
// a time or later; nil if there is none. The time is by the clock of the store.
func (c *Catalog) unreadableSince(since time.Time) error {
	for _, u := range c.unreadable {
		if !u.isJunk() && !u.stored.Before(since) {
			return u.err
		}
	}
	if c.laterDeltas != nil && !c.unknownDelta.Modified.Before(since) {
		return c.laterDeltas
	}
	return c.unlisted
}

// laterRelease returns the error of a backup or a delta that only a later release can read; nil if there is none.
func (c *Catalog) laterRelease() error {
	for _, u := range c.unreadable {
		if version.IsUnsupported(u.err) {
			return u.err
		}
	}
	return c.laterDeltas
}

// withLaterRelease adds to the error for a point that was not found that a later release may find it, if that is so.
func withLaterRelease(err error, all []*Catalog) error {
	for _, c := range all {
		if later := c.laterRelease(); later != nil && !version.IsUnsupported(err) {
			return fmt.Errorf("%w; not searched: %w", err, later)
		}
	}
	return err
}

// probeSnapshot reads the first byte of a backup's snapshot. That finds cold storage and lost permissions, but no
// damage: see Verdicts. Errors come from Read.
func (r Repository) probeSnapshot(ctx context.Context, m format.Manifest) error {
	return r.Read(ctx, m.DataPath(), func(in io.Reader) error {
		_, err := io.Copy(io.Discard, io.LimitReader(in, 1))
		return err
	})
}

// probeSnapshots finds those backups of a catalog whose snapshots cannot be read, although they are listed. They are no
// longer intact afterwards. Errors come from the store.
func (r Repository) probeSnapshots(ctx context.Context, c *Catalog) error {
	var backups []format.Manifest
	for _, b := range c.Branches {
		backups = append(backups, b.intactBackups()...)
	}

	errs := make([]error, len(backups))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelReads)
	for i, m := range backups {
		reads.Go(func() error {
			errs[i] = r.probeSnapshot(ctx, m)
			if IsLost(errs[i]) {
				return nil
			}
			return errs[i]
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}

	lost := map[string]bool{}
	for i, m := range backups {
		lost[m.DataPath()] = errs[i] != nil
	}
	c.setSuspect(lost)
	return nil
}

// ProbeNewest finds the newest backup of the newest branch whose snapshot can be read. The later backups
// are no longer intact afterwards. Errors come from the store.
func (r Repository) ProbeNewest(ctx context.Context, c *Catalog) error {
	if len(c.Branches) == 0 {
		return nil
	}

	for _, m := range slices.Backward(c.Branches[len(c.Branches)-1].intactBackups()) {
		if err := r.probeSnapshot(ctx, m); !IsLost(err) {
			return err
		}
		c.setSuspect(map[string]bool{m.DataPath(): true})
	}
	return nil
}

// intactBackups returns the backups of the branch itself with which nothing is known to be wrong.
func (b *Branch) intactBackups() []format.Manifest {
	return slices.DeleteFunc(b.OwnBackups(), func(m format.Manifest) bool { return m.Suspect })
}

func (c *Catalog) describeUnknownDelta() string {
	if c.laterDeltas != nil {
		return c.laterDeltas.Error()
	}
	return fmt.Sprintf("the archive of cluster %s has objects of an unknown format, the newest written at %s",
		c.Cluster, format.Time(c.unknownDelta.Modified))
}
