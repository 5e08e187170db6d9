package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/store/kv"
)

// A route (catalog.Route) is the plan for a restore: load one backup, and replay the archived changes up to the target
// revision. The route's bases are the backups from which that is possible, newest first.

// Verified is the result of Verify.
type Verified struct {
	check.Findings
	// Backup is the backup whose keys were compared with the original member's checksum. Restored is the state that
	// replaying the archive produced.
	Backup   format.Manifest
	Restored Result
	// RestoreTime is how long it took to load that backup and to replay the archive on it.
	RestoreTime time.Duration
	// Proven holds the periods between backups in which the archive was replayed and compared with the later backup.
	Proven []format.Proven
}

// Verify proves that p can be restored, using a temporary directory below scratch. It verifies the backup that precedes
// p (see VerifyBackup), and replays the archived changes on top. Unless p specifies a backup, it first checks all
// objects of the clusters that p could refer to. If p is the newest state, it also replays the older archive of that
// branch, and compares the result with the backups (see prove.go).
//
// It returns an error if that check finds a problem, and whenever VerifyBackup or Run would fail. The findings are
// valid even after an error.
func Verify(ctx context.Context, from catalog.Repository, p catalog.Point, scratch string) (Verified, error) {
	for attempt := 1; ; attempt++ {
		v, err := restorer{from}.verifyOnce(ctx, p, scratch)
		// If the restore misses an object that the check has not reported, another process has probably pruned the
		// route. The next attempt then finds a new route, or else reports the object.
		if len(v.Problems) > 0 || !errors.Is(err, catalog.ErrMissing) || attempt == verifyAttempts {
			return v, err
		}
		from.Progress.Printf("starting again, because an object may have been pruned: %v", err)
	}
}

// verifyAttempts limits how often Verify starts, because pruning may always be faster than a test restore.
const verifyAttempts = 3

func (r restorer) verifyOnce(ctx context.Context, p catalog.Point, scratch string) (Verified, error) {
	route, restoreErr := r.FindRoute(ctx, p)

	// Check the objects even if FindRoute has failed, because the findings may explain the failure. FindRoute sets
	// route.Branch as soon as it has chosen a branch, even if it then returns an error. Checking changes the route:
	// it flags damaged objects as Suspect in the catalogs that the route points to, and verifyRoute reads those flags.
	var v Verified
	if p.Backup == "" && route.Branch != nil {
		var err error
		if v.Findings, err = check.Catalogs(ctx, r.Repository, route.CatalogsFor(p), check.ReadEverything); err != nil {
			return v, err
		}
	}
	if restoreErr == nil {
		restoreErr = r.verifyRoute(ctx, &route, scratch, &v)
	}

	isNewest := p == catalog.Point{Cluster: p.Cluster, Branch: p.Branch}
	if restoreErr == nil && isNewest && len(v.Problems) == 0 {
		return v, r.verifyOlderArchive(ctx, route.Branch, scratch, &v)
	}

	n := len(v.Problems)
	summary := "objects are missing, damaged or inaccessible"
	if v.OtherFormats > 0 {
		summary = "this release cannot read some objects"
	}
	problems := fmt.Sprintf("%s (%d): %s", summary, n, strings.Join(v.Problems[:min(n, 3)], "; "))

	switch {
	case n == 0:
		return v, restoreErr
	case restoreErr != nil:
		return v, fmt.Errorf("the newest state cannot be restored, so take a new backup: %s: %w", problems, restoreErr)
	case v.OtherFormats > 0:
		return v, fmt.Errorf("revision %d can still be restored, but %s", route.Revision, problems)
	}
	return v, fmt.Errorf("revision %d can still be restored, but %s; "+
		"remove a damaged backup with `raftsman backup delete`; "+
		"damaged parts of the archive stay until they are pruned", route.Revision, problems)
}

// verifyOlderArchive proves the archive of b before its newest backup.
func (r restorer) verifyOlderArchive(ctx context.Context, b *catalog.Branch, scratch string, v *Verified) error {
	proof, err := r.proveBranch(ctx, b, scratch)
	if err != nil {
		return fmt.Errorf("the newest state can be restored, but the older archive is unchecked: %w", err)
	}

	v.Proven = proof.Marked()
	if problem := proof.Problem(); problem != "" {
		return fmt.Errorf("the newest state can be restored, but %s", problem)
	}
	return nil
}

// verifyRoute verifies the route's newest intact backup, and replays the archive on top of it.
func (r restorer) verifyRoute(ctx context.Context, route *catalog.Route, scratch string, v *Verified) error {
	// Remove the newest bases from the route as long as they are flagged as damaged. Check flags them in
	// Branch.Backups, and not in the copies in Bases. If no base is intact, IndexFunc returns -1 and all bases stay.
	// VerifyBackup then tries the newest one, and reports what is wrong with it.
	isIntact := func(base format.Manifest) bool {
		return slices.ContainsFunc(route.Branch.Backups, func(m format.Manifest) bool {
			return m.Name == base.Name && m.Intact()
		})
	}
	route.Bases = route.Bases[max(slices.IndexFunc(route.Bases, isIntact), 0):]

	began := time.Now()
	v.Backup = route.Bases[0]
	if err := VerifyBackup(ctx, r.Repository, v.Backup, scratch); err != nil {
		return err
	}
	v.RestoreTime = time.Since(began)
	v.Restored = Result{
		Source:   r.Location(v.Backup),
		Branch:   route.Branch.ID,
		Revision: route.Revision,
		Time:     route.Time,
	}
	if route.Revision == v.Backup.Revision {
		return nil
	}

	began = time.Now()
	return importInto(scratch, func(in *newcluster.Importer) (err error) {
		// The 0 is the revision bump (newcluster.Bump): the restored revision is not raised.
		v.Restored, err = r.restoreRoute(ctx, in, route, 0)
		v.RestoreTime = time.Since(began)
		return err
	})
}

// VerifyBackup restores the backup into a temporary directory below scratch. It then compares the checksum of all
// restored keys with the checksum that the original member computed. It needs as much free space as that member's store
// takes without its history.
//
// It returns an error if the checksums differ, and whenever Run could not load the backup.
func VerifyBackup(ctx context.Context, from catalog.Repository, m format.Manifest, scratch string) error {
	r := restorer{from}
	r.Progress.Printf("verifying backup %s", m.Name)
	err := importInto(scratch, func(in *newcluster.Importer) error {
		file, err := r.loadBackup(ctx, in, m)
		if err != nil {
			return err
		}

		if err := in.Finish(kv.Completion{Auth: file.Contents.Auth, Leases: file.Contents.Leases}); err != nil {
			return err
		}
		return checkKeysSum(ctx, in.Store, m.KeysSum)
	})
	if errors.Is(err, errKeysDiffer) {
		return fmt.Errorf("verify backup %s: %w: do not use this backup", m.Name, err)
	}
	if err != nil {
		return fmt.Errorf("verify backup %s: %w", m.Name, err)
	}

	return nil
}

// importInto runs an import in a temporary directory below scratch, and deletes the directory afterwards.
func importInto(scratch string, fill func(*newcluster.Importer) error) error {
	dir, err := os.MkdirTemp(scratch, "raftsman-verify-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	_, err = newcluster.Import(newcluster.Target{DataDir: dir, Name: "verify", PeerAddress: "localhost:0"}, fill)
	return err
}

var errKeysDiffer = errors.New("the restored keys are wrong")

// checkKeysSum returns errKeysDiffer unless the keys in the restored store have the checksum want.
func checkKeysSum(ctx context.Context, store *kv.Store, want string) error {
	view := store.View()
	defer view.Close()

	restored, err := etcdfile.SumKeys(ctx, view)
	if err != nil {
		return err
	}
	if sum := restored.String(); sum != want {
		return fmt.Errorf("%w: they have the checksum %s, but the member had %s", errKeysDiffer, sum, want)
	}
	return nil
}
