package prune_test

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// A transient object store error does not make an object count as unusable. The operation fails without restoring or
// deleting anything.
func TestTransientErrorFailsWithoutDeleting(t *testing.T) {
	f := catalogtest.New(t)
	old := f.AddBackup("a", "own", 10, 2*day)
	f.AddBackup("b", "own", 20, day)
	newest := f.AddBackup("c", "own", 30, 0)

	for _, object := range []string{format.ManifestPath(testCluster, "a"), old.DataPath()} {
		failing := f
		failing.Store = catalogtest.FaultyStore{Store: f.Store, Prefix: object, GetErr: syscall.ECONNRESET}
		_, err := prune.Apply(t.Context(), failing.Repository, newest, prune.Keep{Count: 1})
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Prune while %s fails: error = %v, want ECONNRESET", object, err)
		}
		f.WantBackups("a b c")
	}

	manifest := format.ManifestPath(testCluster, "c")
	f.Store = catalogtest.FaultyStore{Store: f.Store, Prefix: manifest, GetErr: syscall.ECONNRESET}
	if _, err := f.FindRoute(t.Context(), catalog.Point{}); !errors.Is(err, catalog.ErrUnreachable) {
		t.Errorf("FindRoute: error = %v, want ErrUnreachable, so that the restore is retried", err)
	}
}

// Backup a can be brought back from cold storage, whereas backup b is damaged for good.
func TestColdBackupIsNotDeletedInFavorOfADamagedBackup(t *testing.T) {
	f := catalogtest.New(t)
	f = f.WithColdObjects(f.AddBackup("a", "", 10, 2*day).DataPath())
	f.AddBackup("b", "", 20, day)
	damageSnapshot(f, "b")

	_, err := prune.DeleteBackup(t.Context(), f.Repository, "", "a")
	catalogtest.WantContains(t, err, "no other intact backup")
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
			f := catalogtest.New(t)
			var newest format.Manifest
			for i, backup := range []string{"a", "b", "c", "d", "e"} {
				newest = f.AddBackup(backup, "own", int64(10+i), 0)
				if strings.Contains(test.cold, backup) {
					f = f.WithColdObjects(newest.DataPath())
				}
			}

			_, err := prune.Apply(t.Context(), f.Repository, newest, prune.Keep{Count: 3})
			if (err != nil) != test.wantError {
				t.Errorf("Prune: error = %v, want an error: %t", err, test.wantError)
			}
			f.WantBackups(test.wantBackups)
		})
	}
}

// While a manifest is unreadable, other backups still expire, but the deltas are kept until the manifest can be read.
func TestPruneKeepsDeltasWhileAManifestIsUnreadable(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "own", 5, 30*day)
	f.AddBackup("b", "own", 15, 20*day)
	f.AddDelta(2, 10)
	f.AddDelta(11, 30)
	newest := f.AddBackup("c", "own", 20, 0)

	cold := f.WithColdObjects(format.ManifestPath(testCluster, "a"))
	pruned, err := prune.Apply(t.Context(), cold.Repository, newest, prune.Keep{Count: 1})
	catalogtest.WantContains(t, pruned.Describe(f.Repository, err),
		"kept 1 backups whose manifests cannot be read, such as a,")
	f.WantBackups("a c")
	f.WantRoutes(map[catalog.Point]string{{Revision: 8}: "a+1=8"})
	catalogtest.WantContains(t, f.Names(format.DataDir), "a c")

	// With the manifest readable again, backup a and its delta are deleted.
	f.Prune(newest, 1)
	f.WantBackups("c")
	f.WantDeltas(30)
}

// A restored copy does not prune the original cluster if the only sign that the original still runs is an unreadable
// backup.
func TestPruneSparesAnOriginalWithAnUnreadableBackup(t *testing.T) {
	original := catalogtest.New(t)
	original.AddBackup("a", "own", 10, 3*day)
	staging := original.RecreatedAs(otherCluster).WithColdObjects(format.ManifestPath(testCluster, "b"))
	staging.AddBackup("x", "own", 100, 2*day)
	original.AddBackup("b", "own", 20, day)

	staging.Prune(staging.AddBackup("y", "own", 110, 0), 1)
	original.WantBackups("a b")
}

// The backup that is kept as the base for an earlier cluster's deltas must be readable.
func TestPruneKeepsAReadableBase(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "own", 10, 9*day)
	cold := old.AddBackup("b", "own", 20, 8*day)
	old.AddDelta(11, 30)

	next := old.RecreatedAs(otherCluster).WithColdObjects(cold.DataPath())
	next.AddBackup("c", "own", 100, day)
	_, err := prune.Apply(t.Context(), next.Repository, next.AddBackup("d", "own", 110, 0), prune.Keep{MaxAge: 3 * day})
	must(t, err)
	old.WantBackups("a")
}

// If a manifest cannot be deleted, its snapshot is kept too, but other backups are still pruned.
func TestPruneContinuesAfterADeniedDeletion(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "own", 10, 2*day)
	held := f.AddBackup("b", "own", 20, day)
	manifest := format.ManifestPath(testCluster, "b")
	f.Store = catalogtest.FaultyStore{Store: f.Store, Prefix: manifest, DelErr: catalogtest.ColdError()}

	_, err := prune.Apply(t.Context(), f.Repository, f.AddBackup("c", "own", 30, 0), prune.Keep{Count: 1})
	catalogtest.WantContains(t, err, catalogtest.ColdError().Error())
	f.WantBackups("b c")
	_, err = os.Stat(f.File(held.DataPath()))
	must(t, err)
}
