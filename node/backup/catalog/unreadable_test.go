package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// These tests use the fixture from fixture_test.go. addBackup(name, schedule, revision, age) stores a backup, which
// consists of a manifest and a snapshot. The schedule "" means a manual backup, which is never pruned. addDelta(first,
// last, marks...) stores a delta. A mark maps a time to a revision. prune(newest, n) keeps n backups, and wantBackups
// checks the names of those that remain.
//
// wantRoutes maps each restore request (Point) to a part of the expected error, or to the expected route. The empty
// Point is the default restore, to the newest state. The route "a+3=30" means backup a, and 3 deltas to reach revision
// 30.

var errCold = fmt.Errorf("in cold storage: %w", objectstore.ErrInaccessible)

// faultyStore fails Get, List or Delete with the corresponding error for all names that start with prefix.
type faultyStore struct {
	objectstore.Store
	prefix                  string
	getErr, listErr, delErr error
}

func (s faultyStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if s.getErr != nil && strings.HasPrefix(name, s.prefix) {
		return nil, s.getErr
	}
	return s.Store.Get(ctx, name)
}

func (s faultyStore) List(ctx context.Context, dir string) ([]objectstore.Object, error) {
	if s.listErr != nil && strings.HasPrefix(dir, s.prefix) {
		return nil, s.listErr
	}
	return s.Store.List(ctx, dir)
}

func (s faultyStore) Delete(ctx context.Context, name string) error {
	if s.delErr != nil && strings.HasPrefix(name, s.prefix) {
		return s.delErr
	}
	return s.Store.Delete(ctx, name)
}

// withColdObjects returns a fixture in which the given objects are listed but cannot be read, as in cold storage.
func (f fixture) withColdObjects(objects ...string) fixture {
	for _, object := range objects {
		f.Store = faultyStore{Store: f.Store, prefix: object, getErr: errCold}
	}
	return f
}

// unusedWarnings returns the warnings about newer data that a restore to p would print.
func (f fixture) unusedWarnings(p Point) string {
	f.t.Helper()
	route, err := f.FindRoute(f.t.Context(), p)
	must(f.t, err)
	return strings.Join(route.Unused(f.now, route.Branch.End.AuthVersion), "; ")
}

// wantContains checks that the printed form of got contains want.
func wantContains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %q, want it to contain %q", fmt.Sprint(got), want)
	}
}

// An old unreadable manifest blocks no restore of another backup. If the newest manifest is unreadable, the default
// restore fails, but older states can still be requested explicitly.
func TestUnreadableManifestBlocksOnlyAffectedRestores(t *testing.T) {
	// Each way to make a manifest unreadable is keyed by the text that errors must then contain.
	for cause, harm := range map[string]func(f fixture, manifest string) fixture{
		"in cold storage": func(f fixture, manifest string) fixture { return f.withColdObjects(manifest) },
		"is damaged": func(f fixture, manifest string) fixture {
			f.put(manifest, []byte("written just now"), 0)
			return f
		},
		runLater: func(f fixture, manifest string) fixture {
			text, err := f.Keys.EncodeManifest(format.Manifest{Version: laterVersion})
			must(t, err)
			f.put(manifest, text, 0)
			return f
		},
	} {
		f := newFixture(t)
		f.sameClocks = true
		f.addBackup("a", "", 10, 3*day)
		f.addBackup("b", "", 20, 2*day)
		f.addBackup("c", "", 30, day)

		// The oldest manifest is unreadable. A restore ignores it, Check reports it, and it can be deleted.
		f = harm(f, format.ManifestPath(testCluster, "a"))
		f.wantRoutes(map[Point]string{{}: "c+0=30"})
		findings, _ := f.check(0)
		wantContains(t, findings.Problems, cause)
		_, err := f.Delete(t.Context(), "", "a")
		must(t, err)
		f.wantBackups("b c")

		// The newest manifest is unreadable.
		f = harm(f, format.ManifestPath(testCluster, "c"))
		f.wantRoutes(map[Point]string{
			{}:                           cause,
			{Backup: "c"}:                cause,
			{Backup: "b"}:                "b+0=20",
			{Branch: testCluster + "-1"}: "b+0=20",
		})
	}
}

// A transient object store error does not make an object count as unusable. The operation fails without restoring or
// deleting anything.
func TestTransientErrorFailsWithoutDeleting(t *testing.T) {
	f := newFixture(t)
	old := f.addBackup("a", "own", 10, 2*day)
	f.addBackup("b", "own", 20, day)
	newest := f.addBackup("c", "own", 30, 0)

	for _, object := range []string{format.ManifestPath(testCluster, "a"), old.DataPath()} {
		failing := f
		failing.Store = faultyStore{Store: f.Store, prefix: object, getErr: syscall.ECONNRESET}
		if _, err := failing.Prune(t.Context(), newest, Keep{Count: 1}); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Prune while %s fails: error = %v, want ECONNRESET", object, err)
		}
		f.wantBackups("a b c")
	}

	f.Store = faultyStore{Store: f.Store, prefix: format.ManifestPath(testCluster, "c"), getErr: syscall.ECONNRESET}
	if _, err := f.FindRoute(t.Context(), Point{}); !errors.Is(err, ErrUnreachable) {
		t.Errorf("FindRoute: error = %v, want ErrUnreachable, so that the restore is retried", err)
	}
}

// A cluster directory that cannot be listed blocks the default restore only if that cluster may be the newest.
func TestUnlistedClusterMattersOnlyIfItMayBeNewest(t *testing.T) {
	old := newFixture(t)
	old.addBackup("a", "own", 10, 3*day)
	next := old.restoredAs(otherCluster)
	next.addBackup("b", "own", 100, 2*day)

	// The ancestor cannot be listed. It cannot be the newest, so restores only warn, and pruning works.
	next.Store = faultyStore{Store: next.Store, prefix: testCluster, listErr: errCold}
	next.wantRoutes(map[Point]string{{}: "b+0=100"})
	wantContains(t, next.unusedWarnings(Point{}), testCluster+" cannot be listed")
	next.prune(next.addBackup("c", "own", 110, day), 1)
	next.wantBackups("c")

	// The successor cannot be listed. It may be the newest, so the restore must specify the branch.
	old.Store = faultyStore{Store: old.Store, prefix: otherCluster, listErr: errCold}
	old.wantRoutes(map[Point]string{{}: "may be the newest one", {Branch: testCluster + "-1"}: "a+0=10"})
}

// A restore warns about newer objects that it cannot interpret, but not about temporary files.
func TestUnusedReportsUnknownObjects(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "", 30, day)
	f.put(path.Join(testCluster, format.ArchiveDir, "upload.delta.tmp1"), nil, 0)
	if unused := f.unusedWarnings(Point{}); unused != "" {
		t.Errorf("warnings with a temporary file = %q, want none", unused)
	}

	f.put(path.Join(testCluster, format.ArchiveDir, "version4.delta"), nil, 0)
	wantContains(t, f.unusedWarnings(Point{Backup: "a"}), "unknown format")
	f.wantRoutes(map[Point]string{{}: "unknown format"})
}

// A restore warns about a backup that is newer than the restored state, but has a lower revision.
func TestUnusedReportsANewerBackupWithALowerRevision(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "", 30, day) // started at second 30

	// Backup b was taken after a rollback, at a time when backup a could not be read.
	later := f.addBackup("b", "", 20, 0)
	later.Started = format.Second(40)
	text, err := f.Keys.EncodeManifest(later)
	must(t, err)
	f.put(format.ManifestPath(testCluster, "b"), text, 0)
	wantContains(t, f.unusedWarnings(Point{}), "backup b was taken at")
}

// A snapshot in cold storage is listed with the right size, but does not count as a usable backup.
func TestUnreadableSnapshotIsNotAUsableBackup(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "", 10, 2*day)
	f = f.withColdObjects(f.addBackup("b", "", 20, day).DataPath())

	findings, branch := f.check(0)
	wantContains(t, findings.Problems, "in cold storage")
	if ranges := branch.Ranges(); len(ranges) != 1 || ranges[0].Last != 10 {
		t.Errorf("Ranges = %v, want one range up to revision 10", ranges)
	}

	// Backup b is no substitute for a, but it can be deleted itself.
	_, err := f.Delete(t.Context(), "", "a")
	wantContains(t, err, "no other intact backup")
	_, err = f.Delete(t.Context(), "", "b")
	must(t, err)

	// The only remaining backup is protected even while it is in cold storage.
	_, err = f.withColdObjects(testCluster+"/data").Delete(t.Context(), "", "a")
	wantContains(t, err, "no other intact backup")
}

// Backup a can be brought back from cold storage, whereas backup b is damaged for good.
func TestColdBackupIsNotDeletedInFavorOfADamagedBackup(t *testing.T) {
	f := newFixture(t)
	f = f.withColdObjects(f.addBackup("a", "", 10, 2*day).DataPath())
	f.addBackup("b", "", 20, day)
	f.damageSnapshot("b")

	_, err := f.Delete(t.Context(), "", "a")
	wantContains(t, err, "no other intact backup")
}

// Each case has the backups a to e, some of whose snapshots are in cold storage, and prunes with a count of 3. A
// readable backup expires after three newer readable backups, and a cold backup after three newer backups of any kind.
func TestPruneDoesNotCountUnreadableSnapshots(t *testing.T) {
	for name, test := range map[string]struct {
		cold        string
		wantBackups string
		wantError   bool
	}{
		"all snapshots are readable":                            {wantBackups: "c d e"},
		"cold backups do not displace readable backups":         {cold: "c d", wantBackups: "a b c d e"},
		"a cold backup expires before an older readable backup": {cold: "b c d", wantBackups: "a c d e"},
		"the oldest backups expire even if they are cold":       {cold: "a b c", wantBackups: "c d e"},
		"pruning fails if the newest backup is cold": {
			cold:        "e",
			wantBackups: "a b c d e",
			wantError:   true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			var newest format.Manifest
			for i, backup := range []string{"a", "b", "c", "d", "e"} {
				newest = f.addBackup(backup, "own", int64(10+i), 0)
				if strings.Contains(test.cold, backup) {
					f = f.withColdObjects(newest.DataPath())
				}
			}

			if _, err := f.Prune(t.Context(), newest, Keep{Count: 3}); (err != nil) != test.wantError {
				t.Errorf("Prune: error = %v, want an error: %t", err, test.wantError)
			}
			f.wantBackups(test.wantBackups)
		})
	}
}

// While a manifest is unreadable, other backups still expire, but the deltas are kept until the manifest can be read.
func TestPruneKeepsDeltasWhileAManifestIsUnreadable(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "own", 5, 30*day)
	f.addBackup("b", "own", 15, 20*day)
	f.addDelta(2, 10)
	f.addDelta(11, 30)
	newest := f.addBackup("c", "own", 20, 0)

	pruned, err := f.withColdObjects(format.ManifestPath(testCluster, "a")).Prune(t.Context(), newest, Keep{Count: 1})
	wantContains(t, pruned.Describe(f.Repository, err), "kept 1 backups whose manifests cannot be read, such as a,")
	f.wantBackups("a c")
	f.wantRoutes(map[Point]string{{Revision: 8}: "a+1=8"})
	wantContains(t, f.names(format.DataDir), "a c")

	// With the manifest readable again, backup a and its delta are deleted.
	f.prune(newest, 1)
	f.wantBackups("c")
	f.wantDeltas(30)
}

// A restored copy does not prune the original cluster if the only sign that the original still runs is an unreadable
// backup.
func TestPruneSparesAnOriginalWithAnUnreadableBackup(t *testing.T) {
	original := newFixture(t)
	original.addBackup("a", "own", 10, 3*day)
	staging := original.recreatedAs(otherCluster).withColdObjects(format.ManifestPath(testCluster, "b"))
	staging.addBackup("x", "own", 100, 2*day)
	original.addBackup("b", "own", 20, day)

	staging.prune(staging.addBackup("y", "own", 110, 0), 1)
	original.wantBackups("a b")
}

// The backup that is kept as the base for an earlier cluster's deltas must be readable.
func TestPruneKeepsAReadableBase(t *testing.T) {
	old := newFixture(t)
	old.addBackup("a", "own", 10, 9*day)
	cold := old.addBackup("b", "own", 20, 8*day)
	old.addDelta(11, 30)

	next := old.recreatedAs(otherCluster).withColdObjects(cold.DataPath())
	next.addBackup("c", "own", 100, day)
	_, err := next.Prune(t.Context(), next.addBackup("d", "own", 110, 0), Keep{MaxAge: 3 * day})
	must(t, err)
	old.wantBackups("a")
}

// If a manifest cannot be deleted, its snapshot is kept too, but other backups are still pruned.
func TestPruneContinuesAfterADeniedDeletion(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "own", 10, 2*day)
	held := f.addBackup("b", "own", 20, day)
	f.Store = faultyStore{Store: f.Store, prefix: format.ManifestPath(testCluster, "b"), delErr: errCold}

	_, err := f.Prune(t.Context(), f.addBackup("c", "own", 30, 0), Keep{Count: 1})
	wantContains(t, err, errCold.Error())
	f.wantBackups("b c")
	_, err = os.Stat(f.file(held.DataPath()))
	must(t, err)
}

// A backup with a later time but a lower revision indicates a rollback only if it was stored after the deltas. A
// delta's last writes are later than its last mark, so a backup that starts between the two looks the same without any
// rollback.
func TestUnusedDetectsARollbackFromALowerRevision(t *testing.T) {
	for _, test := range []struct {
		name     string
		age      time.Duration
		rollback bool
	}{
		{"stored before the delta", day, false},
		{"stored after the delta", -day, true},
	} {
		f := newFixture(t)
		f.addBackup("first", "", 10, 2*day)
		// A backup's time equals its revision. The second backup is therefore later than the delta's mark (second 15
		// against 11), but has a lower revision than the delta's end (15 against 20).
		f.addDelta(11, 20, markAt(11, 11))
		f.addBackup("second", "", 15, test.age)

		notes := f.unusedWarnings(Point{})
		if strings.Contains(notes, "for example after a rollback") != test.rollback {
			t.Errorf("%s: warnings = %q, want a rollback warning: %t", test.name, notes, test.rollback)
		}
	}
}
