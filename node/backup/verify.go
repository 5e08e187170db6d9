package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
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
// every object of the point's line.
//
// It returns an error if Check finds a problem, and for every reason for which VerifyBackup or Restore fail. The
// findings are valid with any error.
func (r Repository) Verify(ctx context.Context, p Point, scratch string) (Verified, error) {
	way, routeErr := r.route(ctx, p)

	var v Verified
	if p.Backup == "" && way.catalog != nil {
		line := slices.DeleteFunc(slices.Clone(way.all), func(c *Catalog) bool {
			return c.root() != way.catalog.root()
		})
		var err error
		if v.Findings, err = r.Check(ctx, line, ReadEverything); err != nil {
			return v, err
		}
	}
	if n := len(v.Problems); n > 0 {
		err := fmt.Errorf("objects are missing or damaged (%d): take a new backup; %s",
			n, strings.Join(v.Problems[:min(n, 3)], "; "))
		return v, errors.Join(err, routeErr)
	}
	if routeErr != nil {
		return v, routeErr
	}

	v.Backup = way.bases[0]
	if err := r.VerifyBackup(ctx, v.Backup, scratch); err != nil {
		return v, err
	}
	v.Restored = Restored{Source: r.Location(v.Backup), Branch: way.branch.ID, Revision: way.revision, Time: way.time}
	if way.revision == v.Backup.Revision {
		return v, nil
	}

	err := importInto(scratch, func(in *newcluster.Importer) (err error) {
		v.Restored, err = r.restoreRoute(ctx, in, &way, 0, in.Scratch)
		return err
	})
	return v, err
}

// VerifyBackup restores a backup into a temporary directory below scratch, and compares the checksum of all keys in the
// restored store with the one that the member has computed from its own. It needs free space of about twice the
// snapshot's size.
//
// It returns an error if the checksums differ, and for every reason for which Restore could not load the backup.
func (r Repository) VerifyBackup(ctx context.Context, m Manifest, scratch string) error {
	r.Progress.Printf("verifying backup %s", m.Name)
	err := importInto(scratch, func(in *newcluster.Importer) error {
		file, err := r.downloadBackup(ctx, m, in.Scratch)
		if err != nil {
			return err
		}
		defer file.Close()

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

	restored, err := etcdfile.NewExport(view, 0, func(int) error { return ctx.Err() })
	if err != nil {
		return err
	}
	if sum := restored.KeysSum().String(); sum != want {
		return fmt.Errorf("the restored keys have the checksum %s, but the member had %s: do not use this backup",
			sum, want)
	}
	return nil
}
