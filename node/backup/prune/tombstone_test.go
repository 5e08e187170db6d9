package prune_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

var errCrashed = errors.New("the process has crashed")

// guardedStore asks guard before each change, and fails with its error.
type guardedStore struct {
	objectstore.Store
	guard func(verb, name string) error
}

func (s guardedStore) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	if err := s.guard("put", name); err != nil {
		return err
	}
	return s.Store.PutIfAbsent(ctx, name, content)
}

func (s guardedStore) Delete(ctx context.Context, name string) error {
	if err := s.guard("delete", name); err != nil {
		return err
	}
	return s.Store.Delete(ctx, name)
}

func guardedBy(f fixture, guard func(verb, name string) error) fixture {
	f.Store = guardedStore{Store: f.Store, guard: guard}
	return f
}

// crashingAfter returns a fixture whose process makes only the given number of changes.
func crashingAfter(f fixture, changes int) fixture {
	return guardedBy(f, func(string, string) error {
		changes--
		if changes < 0 {
			return errCrashed
		}
		return nil
	})
}

// deleters lists the operations that delete a backup. Each deletes the backup "old" of newDeletionFixture.
var deleters = map[string]func(f fixture, newest format.Manifest) error{
	"Prune": func(f fixture, newest format.Manifest) error {
		_, err := prune.Apply(f.T.Context(), f.Repository, newest, prune.Keep{Count: 1})
		return err
	},
	"Delete": func(f fixture, _ format.Manifest) error {
		_, err := prune.DeleteBackup(f.T.Context(), f.Repository, "", "old")
		return err
	},
}

func newDeletionFixture(t *testing.T) (_ fixture, newest format.Manifest) {
	f := catalogtest.New(t)
	f.AddBackup("manual", "", 5, 3*day)
	f.AddBackup("old", "daily", 10, 2*day)
	return f, f.AddBackup("new", "daily", 20, 0)
}

// requireLossIsReported removes the named backup's manifest, and checks that this is the only problem.
func requireLossIsReported(f fixture, name string) {
	f.T.Helper()
	must(f.T, os.Remove(f.File(format.ManifestPath(testCluster, name))))
	findings, _ := f.Check(check.ReadEverything)
	want := []string{"the manifest of backup " + name + " of cluster " + testCluster + " is missing"}
	if !slices.Equal(findings.Problems, want) {
		f.T.Errorf("Problems = %q, want %q", findings.Problems, want)
	}
}

// Wherever a deletion stops, a check finds no problem, but still reports the lost manifest of another backup. Later
// pruning removes all leftovers.
func TestInterruptedDeletionIsNoDamage(t *testing.T) {
	for name, deleteOld := range deleters {
		t.Run(name, func(t *testing.T) {
			for changes, isComplete := 0, false; !isComplete; changes++ {
				f, newest := newDeletionFixture(t)
				if err := deleteOld(crashingAfter(f, changes), newest); !errors.Is(err, errCrashed) {
					must(t, err)
				}
				isComplete = f.Names(format.DataDir) == "manual new"

				findings, b := f.Check(check.ReadEverything)
				if len(findings.Problems) > 0 {
					t.Fatalf("after %d changes: Problems = %q, want none", changes, findings.Problems)
				}
				_, err := os.Stat(f.File(testCluster + "/data/old-x.db.zst"))
				wantWarning := len(b.Backups) == 2 && err == nil
				if strings.Contains(strings.Join(findings.Warnings, ""), "deletion of backup old") != wantWarning {
					t.Errorf("after %d changes: Warnings = %q, want a warning: %t",
						changes, findings.Warnings, wantWarning)
				}
				requireLossIsReported(f, "manual")

				later := f.AddBackup("later", "daily", 30, -prune.OrphanAge-day)
				_, err = prune.Apply(t.Context(), f.Repository, later, prune.Keep{Count: 1})
				must(t, err)
				if got := f.Names(format.DataDir); got != "later" {
					t.Errorf("after %d changes and later pruning: data = %q, want only the backup later", changes, got)
				}
			}
		})
	}
}

// A backup whose deletion was denied remains an ordinary backup, whether the store protects that backup or all objects.
func TestDeniedDeletionHidesNoLoss(t *testing.T) {
	for name, deleteOld := range deleters {
		for scope, prefix := range map[string]string{"one": format.ManifestPath(testCluster, "old"), "all": ""} {
			t.Run(name+"/"+scope, func(t *testing.T) {
				f, newest := newDeletionFixture(t)
				f.Store = catalogtest.FaultyStore{Store: f.Store, Prefix: prefix, DelErr: objectstore.ErrInaccessible}
				if err := deleteOld(f, newest); !errors.Is(err, objectstore.ErrInaccessible) {
					t.Fatalf("error = %v, want the denial", err)
				}
				requireLossIsReported(f, "old")
			})
		}
	}
}

// A tombstone applies to one snapshot, and not to a later backup with the same name.
func TestTombstoneDoesNotApplyToReusedName(t *testing.T) {
	f, _ := newDeletionFixture(t)
	f.Put(testCluster+"/data/old-y.db.zst"+catalog.TombstoneSuffix, nil, 3*day)
	requireLossIsReported(f, "old")
}

// A deletion succeeds even if the location is full, or if a retention policy protects all new objects.
func TestDeletionDoesNotDependOnTombstone(t *testing.T) {
	for name, deleteOld := range deleters {
		for _, denied := range []string{"put", "delete"} {
			t.Run(name+"/"+denied, func(t *testing.T) {
				f, newest := newDeletionFixture(t)
				f = guardedBy(f, func(verb, object string) error {
					_, err := os.Stat(f.File(object))
					hasEffect := verb == "put" || err == nil
					if verb == denied && hasEffect && strings.HasSuffix(object, catalog.TombstoneSuffix) {
						return objectstore.ErrInaccessible
					}
					return nil
				})
				must(t, deleteOld(f, newest))

				findings, b := f.Check(check.ReadEverything)
				if len(findings.Problems)+len(findings.Warnings) > 0 || len(b.Backups) != 2 {
					t.Errorf("%d backups remain with the findings %+v, want 2 and none", len(b.Backups), findings)
				}
				later := f.AddBackup("later", "daily", 30, -prune.OrphanAge-day)
				_, err := prune.Apply(t.Context(), f.Repository, later, prune.Keep{Count: 1})
				must(t, err)
			})
		}
	}
}

// Release 0.2.0 ignores and prunes an object in the data directory if it is neither a snapshot nor a backup's data.
func TestTombstoneIsTemporaryFile(t *testing.T) {
	name := format.Keys{}.NewDataName("old") + catalog.TombstoneSuffix
	if !format.IsTemporary(name) || format.IsSnapshot(name) || format.BackupOfData(name) == "old" {
		t.Errorf("%s is not an unrelated temporary file", name)
	}
}
