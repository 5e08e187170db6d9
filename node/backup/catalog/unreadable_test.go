package catalog_test

import (
	"path"
	"strings"
	"testing"
	"time"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// An old unreadable manifest blocks no restore of another backup. If the newest manifest is unreadable, the default
// restore fails, but older states can still be requested explicitly.
func TestUnreadableManifestBlocksOnlyAffectedRestores(t *testing.T) {
	// Each way to make a manifest unreadable is keyed by the text that errors must then contain.
	for cause, harm := range map[string]func(f fixture, manifest string) fixture{
		"in cold storage": func(f fixture, manifest string) fixture { return f.WithColdObjects(manifest) },
		"is damaged": func(f fixture, manifest string) fixture {
			f.Put(manifest, []byte("written just now"), 0)
			return f
		},
		runLater: func(f fixture, manifest string) fixture {
			text, err := f.Keys.EncodeManifest(format.Manifest{Version: laterVersion})
			must(t, err)
			f.Put(manifest, text, 0)
			return f
		},
	} {
		f := catalogtest.New(t)
		f.SameClocks = true
		f.AddBackup("a", "", 10, 3*day)
		f.AddBackup("b", "", 20, 2*day)
		f.AddBackup("c", "", 30, day)

		// The oldest manifest is unreadable. A restore ignores it, a check reports it, and it can be deleted.
		f = harm(f, format.ManifestPath(testCluster, "a"))
		f.WantRoutes(map[Point]string{{}: "c+0=30"})
		findings, _ := f.Check(0)
		catalogtest.WantContains(t, findings.Problems, cause)
		_, err := prune.DeleteBackup(t.Context(), f.Repository, "", "a")
		must(t, err)
		f.WantBackups("b c")

		// The newest manifest is unreadable.
		f = harm(f, format.ManifestPath(testCluster, "c"))
		f.WantRoutes(map[Point]string{
			{}:                           cause,
			{Backup: "c"}:                cause,
			{Backup: "b"}:                "b+0=20",
			{Branch: testCluster + "-1"}: "b+0=20",
		})
	}
}

// A cluster directory that cannot be listed blocks the default restore only if that cluster may be the newest.
func TestUnlistedClusterMattersOnlyIfItMayBeNewest(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "own", 10, 3*day)
	next := old.RestoredAs(otherCluster)
	next.AddBackup("b", "own", 100, 2*day)

	// The ancestor cannot be listed. It cannot be the newest, so restores only warn, and pruning works.
	next.Store = catalogtest.FaultyStore{Store: next.Store, Prefix: testCluster, ListErr: catalogtest.ColdError()}
	next.WantRoutes(map[Point]string{{}: "b+0=100"})
	catalogtest.WantContains(t, next.UnusedWarnings(Point{}), testCluster+" cannot be listed")
	next.Prune(next.AddBackup("c", "own", 110, day), 1)
	next.WantBackups("c")

	// The successor cannot be listed. It may be the newest, so the restore must specify the branch.
	old.Store = catalogtest.FaultyStore{Store: old.Store, Prefix: otherCluster, ListErr: catalogtest.ColdError()}
	old.WantRoutes(map[Point]string{{}: "may be the newest one", {Branch: testCluster + "-1"}: "a+0=10"})
}

// A restore warns about newer objects that it cannot interpret, but not about temporary files.
func TestUnusedReportsUnknownObjects(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 30, day)
	f.Put(path.Join(testCluster, format.ArchiveDir, "upload.delta.tmp1"), nil, 0)
	if unused := f.UnusedWarnings(Point{}); unused != "" {
		t.Errorf("warnings with a temporary file = %q, want none", unused)
	}

	f.Put(path.Join(testCluster, format.ArchiveDir, "version4.delta"), nil, 0)
	catalogtest.WantContains(t, f.UnusedWarnings(Point{Backup: "a"}), "unknown format")
	f.WantRoutes(map[Point]string{{}: "unknown format"})
}

// A restore warns about a backup that is newer than the restored state, but has a lower revision.
func TestUnusedReportsANewerBackupWithALowerRevision(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 30, day) // started at second 30

	// Backup b was taken after a rollback, at a time when backup a could not be read.
	later := f.AddBackup("b", "", 20, 0)
	later.Started = format.Second(40)
	text, err := f.Keys.EncodeManifest(later)
	must(t, err)
	f.Put(format.ManifestPath(testCluster, "b"), text, 0)
	catalogtest.WantContains(t, f.UnusedWarnings(Point{}), "backup b was taken at")
}

// A snapshot in cold storage is listed with the right size, but does not count as a usable backup.
func TestUnreadableSnapshotIsNotAUsableBackup(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, 2*day)
	f = f.WithColdObjects(f.AddBackup("b", "", 20, day).DataPath())

	findings, branch := f.Check(0)
	catalogtest.WantContains(t, findings.Problems, "in cold storage")
	if ranges := branch.Ranges(); len(ranges) != 1 || ranges[0].Last != 10 {
		t.Errorf("Ranges = %v, want one range up to revision 10", ranges)
	}

	// Backup b is no substitute for a, but it can be deleted itself.
	_, err := prune.DeleteBackup(t.Context(), f.Repository, "", "a")
	catalogtest.WantContains(t, err, "no other intact backup")
	_, err = prune.DeleteBackup(t.Context(), f.Repository, "", "b")
	must(t, err)

	// The only remaining backup is protected even while it is in cold storage.
	_, err = prune.DeleteBackup(t.Context(), f.WithColdObjects(testCluster+"/data").Repository, "", "a")
	catalogtest.WantContains(t, err, "no other intact backup")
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
		f := catalogtest.New(t)
		f.AddBackup("first", "", 10, 2*day)
		// A backup's time equals its revision. The second backup is therefore later than the delta's mark (second 15
		// against 11), but has a lower revision than the delta's end (15 against 20).
		f.AddDelta(11, 20, catalogtest.MarkAt(11, 11))
		f.AddBackup("second", "", 15, test.age)

		notes := f.UnusedWarnings(Point{})
		if strings.Contains(notes, "for example after a rollback") != test.rollback {
			t.Errorf("%s: warnings = %q, want a rollback warning: %t", test.name, notes, test.rollback)
		}
	}
}
