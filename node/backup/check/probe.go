package check

import (
	"context"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// probeSnapshot reads the first byte of the backup's snapshot. This detects cold storage and missing permissions, but
// not corruption, which requires VerifyBackup. For errors, see catalog.Repository.Read.
func probeSnapshot(ctx context.Context, r catalog.Repository, m format.Manifest) error {
	return r.Read(ctx, m.DataPath(), func(in io.Reader) error {
		_, err := io.Copy(io.Discard, io.LimitReader(in, 1))
		return err
	})
}

// ProbeSnapshots flags the backups in c as Suspect whose snapshots are listed but cannot be opened. It returns an error
// if the object store fails.
func ProbeSnapshots(ctx context.Context, r catalog.Repository, c *catalog.Catalog) error {
	var backups []format.Manifest
	for _, b := range c.Branches {
		backups = append(backups, b.IntactBackups()...)
	}

	errs := make([]error, len(backups))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(catalog.ParallelReads)
	for i, m := range backups {
		reads.Go(func() error {
			errs[i] = probeSnapshot(ctx, r, m)
			// IsLost means that only this snapshot is unusable, which must not abort the other probes.
			if catalog.IsLost(errs[i]) {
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
	c.SetSuspect(lost)
	return nil
}

// ProbeNewest probes the backups of the newest branch, newest first, until it finds a snapshot that can be opened. It
// flags the backups that fail as Suspect, and returns an error if the object store fails.
func ProbeNewest(ctx context.Context, r catalog.Repository, c *catalog.Catalog) error {
	if len(c.Branches) == 0 {
		return nil
	}

	for _, m := range slices.Backward(c.Branches[len(c.Branches)-1].IntactBackups()) {
		// Stop at the first snapshot that opens (err is nil), or if the object store itself fails.
		if err := probeSnapshot(ctx, r, m); !catalog.IsLost(err) {
			return err
		}
		c.SetSuspect(map[string]bool{m.DataPath(): true})
	}
	return nil
}
