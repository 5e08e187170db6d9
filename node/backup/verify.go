package backup

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/kv"
)

// Verified is the result of Verify.
type Verified struct {
	Findings
	// Backup is the backup that was compared with its member. Restored is the state that the archive has led to.
	Backup   Manifest
	Restored Restored
}

// Verify proves that a point can be restored, in a temporary directory below scratch. It compares the backup that
// precedes the point (VerifyBackup), and replays the archive on it. Unless the point names a backup, it first checks
// every object of the clusters that the point may mean.
//
// It returns an error if Check finds a problem, and for every reason for which VerifyBackup or Restore fail. The
// findings are valid with any error.
func (r Repository) Verify(ctx context.Context, p Point, scratch string) (Verified, error) {
	way, restoreErr := r.route(ctx, p)

	var v Verified
	if p.Backup == "" && way.catalog != nil {
		var err error
		if v.Findings, err = r.Check(ctx, way.catalogsFor(p), ReadEverything); err != nil {
			return v, err
		}
	}
	if restoreErr == nil {
		restoreErr = r.verifyRoute(ctx, &way, scratch, &v)
	}

	n := len(v.Problems)
	problems := fmt.Sprintf("objects are missing, damaged or inaccessible (%d): %s",
		n, strings.Join(v.Problems[:min(n, 3)], "; "))
	switch {
	case n == 0:
		return v, restoreErr
	case restoreErr != nil:
		return v, fmt.Errorf("the newest state cannot be restored, so take a new backup: %s: %w", problems, restoreErr)
	}
	return v, fmt.Errorf("revision %d can still be restored, but %s; "+
		"remove a damaged backup with `raftsman backup delete`; "+
		"damaged parts of the archive stay until they are pruned", way.revision, problems)
}

// catalogsFor returns the clusters of the route's line that a point may mean.
func (way *route) catalogsFor(p Point) []*Catalog {
	if p.Branch != "" {
		return []*Catalog{way.catalog}
	}
	return slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
		return c.root() != way.catalog.root() || !c.isInLineOf(p.Cluster)
	})
}

// verifyRoute verifies the newest intact backup of a route, and replays the archive on it.
func (r Repository) verifyRoute(ctx context.Context, way *route, scratch string, v *Verified) error {
	isIntact := func(base Manifest) bool {
		return slices.ContainsFunc(way.branch.Backups, func(m Manifest) bool {
			return m.Name == base.Name && m.Intact()
		})
	}
	way.bases = way.bases[max(slices.IndexFunc(way.bases, isIntact), 0):]

	v.Backup = way.bases[0]
	if err := r.VerifyBackup(ctx, v.Backup, scratch); err != nil {
		return err
	}
	v.Restored = Restored{Source: r.Location(v.Backup), Branch: way.branch.ID, Revision: way.revision, Time: way.time}
	if way.revision == v.Backup.Revision {
		return nil
	}

	return importInto(scratch, func(in *newcluster.Importer) (err error) {
		v.Restored, err = r.restoreRoute(ctx, in, way, 0)
		return err
	})
}

// VerifyBackup restores a backup into a temporary directory below scratch, and compares the checksum of all keys in the
// restored store with the one that the member has computed from its own. It needs as much free space as that
// member's store takes without its history.
//
// It returns an error if the checksums differ, and for every reason for which Restore could not load the backup.
func (r Repository) VerifyBackup(ctx context.Context, m Manifest, scratch string) error {
	r.Progress.Printf("verifying backup %s", m.Name)
	err := importInto(scratch, func(in *newcluster.Importer) error {
		file, err := r.openBackup(ctx, m)
		if err != nil {
			return err
		}

		if _, err := r.importFile(ctx, in, file, 0); err != nil {
			return err
		}
		return checkKeysSum(ctx, in.Store, m.KeysSum)
	})
	if err != nil {
		return fmt.Errorf("verify backup %s: %w", m.Name, err)
	}

	return nil
}

// importInto runs an import in a temporary directory below scratch, and deletes it.
func importInto(scratch string, fill func(*newcluster.Importer) error) error {
	dir, err := os.MkdirTemp(scratch, "raftsman-verify-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	_, err = newcluster.Import(newcluster.Target{DataDir: dir, Name: "verify", PeerAddress: "localhost:0"}, fill)
	return err
}

// checkKeysSum returns an error unless the keys of a restored store have the checksum of the original ones.
func checkKeysSum(ctx context.Context, store *kv.Store, want string) error {
	view := store.View()
	defer view.Close()

	restored, err := etcdfile.NewExport(view, extsort.Resources{}, func(int) error { return ctx.Err() })
	if err != nil {
		return err
	}
	if sum := restored.KeysSum().String(); sum != want {
		return fmt.Errorf("the restored keys have the checksum %s, but the member had %s: do not use this backup",
			sum, want)
	}
	return nil
}
