package prune_test

import (
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// agedBackup describes a backup of the cluster that newAged builds.
type agedBackup struct {
	daysOld  int
	schedule string
	keep     format.Keep
}

// agedDays is the age of the cluster that newAged builds.
const agedDays = 200

// revisionAt returns the revision that the cluster of newAged had the given number of days ago.
func revisionAt(daysOld int) int64 { return int64(10 + agedDays - daysOld) }

// newAged returns the location of a cluster that has archived one write a day, and has taken an automatic backup every
// ten days. It adds the given backups, which are named "s" and their age.
func newAged(t *testing.T, scheduled ...agedBackup) fixture {
	f := catalogtest.New(t)
	f.SameClocks = true

	var previous *format.Delta
	for daysOld := agedDays; daysOld >= 0; daysOld-- {
		revision, age := revisionAt(daysOld), time.Duration(daysOld)*day
		if daysOld%10 == 0 {
			f.AddBackup(fmt.Sprint("a", daysOld), format.AnySchedule, revision, age)
		}

		d, err := f.PutDelta(t.Context(), f.Cluster, f.Branch, previous, f.Draft(revision+1, revision+1))
		must(t, err)
		must(t, os.Chtimes(f.File(d.Path), f.Began, f.Began.Add(-age)))
		previous = &d
	}

	for _, b := range scheduled {
		writer := f
		writer.Keep = b.keep
		writer.AddBackup(fmt.Sprint("s", b.daysOld), b.schedule, revisionAt(b.daysOld), time.Duration(b.daysOld)*day)
	}
	return f
}

// wantArchiveSince checks that the archive of newAged starts the given number of days ago, and has no problems.
func wantArchiveSince(f fixture, daysOld int) {
	f.T.Helper()
	if got := revisionAt(0) - f.List().Branches[0].Deltas[0].Start.Revision; got != int64(daysOld) {
		f.T.Errorf("the archive covers %d days, want %d", got, daysOld)
	}
	if findings, _ := f.Check(0); len(findings.Problems) > 0 {
		f.T.Errorf("Problems = %q, want none", findings.Problems)
	}
}

// The archive of a stopped schedule is pruned to the period that its limits covered, plus the longest pause. Pruning
// deletes nothing that a running schedule keeps, nothing for a schedule without a recorded limit, and no scheduled
// backup.
func TestLeaderPrunesForAStoppedSchedule(t *testing.T) {
	t.Parallel()
	count := func(n int) format.Keep { return format.Keep{Count: n} }
	daily := func(name string, lastDaysOld int, keep format.Keep) []agedBackup {
		return []agedBackup{{lastDaysOld + 1, name, keep}, {lastDaysOld, name, keep}}
	}
	stopped := func(keep format.Keep) []agedBackup { return daily("stopped", 191, keep) }

	// The archive starts at the last automatic backup before the period.
	for name, test := range map[string]struct {
		backups  []agedBackup
		wantDays int
	}{
		"a count of 14 daily backups":        {stopped(count(14)), 50},
		"a small count":                      {stopped(count(2)), 40},
		"a maximum age":                      {stopped(format.Keep{MaxAge: 54 * day}), 90},
		"the stricter of two limits":         {stopped(format.Keep{Count: 14, MaxAge: 55 * day}), 50},
		"a single backup counts as monthly":  {[]agedBackup{{191, "stopped", count(2)}}, 150},
		"a renamed schedule":                 {append(stopped(count(2)), daily("new", 31, count(2))...), 40},
		"a limit beyond the cluster's age":   {stopped(count(1000)), agedDays},
		"a count that overflows":             {stopped(count(1 << 30)), agedDays},
		"no recorded limit":                  {stopped(format.Keep{}), agedDays},
		"a limit that was removed":           {[]agedBackup{{192, "a", count(2)}, {191, "a", format.Keep{}}}, agedDays},
		"another schedule without a limit":   {append(stopped(count(2)), daily("all", 1, format.Keep{})...), agedDays},
		"a pause of a month":                 {daily("paused", 33, count(2)), 40},
		"a quarterly schedule":               {[]agedBackup{{179, "a", count(2)}, {89, "a", count(2)}}, agedDays},
		"the first backup of a monthly plan": {[]agedBackup{{61, "a", count(1)}}, 110},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newAged(t, test.backups...)
			_, err := pruneAsLeader(f, 8*day)
			must(t, err)

			wantArchiveSince(f, test.wantDays)
			if got := strings.Count(f.Names(format.ManifestDir), "s"); got != len(test.backups) {
				t.Errorf("%d scheduled backups remain, want %d", got, len(test.backups))
			}
		})
	}
}

// A schedule that resumes finds backups of its own before the start of the archive. That is no damage, and they expire
// as usual.
func TestScheduleResumesAfterTheLeaderHasPruned(t *testing.T) {
	keep := format.Keep{Count: 2}
	f := newAged(t, agedBackup{192, "own", keep}, agedBackup{191, "own", keep})
	_, err := pruneAsLeader(f, 8*day)
	must(t, err)

	f.Keep = keep
	f.Prune(f.AddBackup("x", "own", revisionAt(2), 2*day), keep.Count)
	f.WantBackups("a0 a10 a20 a30 a40 s191 x")
	wantArchiveSince(f, 40)

	f.Prune(f.AddBackup("y", "own", revisionAt(1), day), keep.Count)
	f.WantBackups("a0 x y")
	wantArchiveSince(f, 2)
}

// Only a stopped schedule explains why the deltas after a scheduled backup are gone.
func TestLostStartOfTheArchiveIsReported(t *testing.T) {
	keep := format.Keep{Count: 2}
	f := newAged(t, agedBackup{12, "own", keep})
	f.Keep = keep
	f.Prune(f.AddBackup("x", "own", revisionAt(1), day), keep.Count)
	wantArchiveSince(f, 12)

	must(t, os.Remove(f.File(f.List().Branches[0].Deltas[0].Path)))
	findings, _ := f.Check(0)
	catalogtest.WantContains(t, findings.Problems, "is missing")
}

// Pruning reports damage and unreadable manifests, but neither cold storage nor Object Lock.
func TestPruneReportsProblems(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*fixture, format.Manifest)
		want   bool
	}{
		"nothing":       {func(*fixture, format.Manifest) {}, false},
		"a flipped bit": {func(f *fixture, m format.Manifest) { damageSnapshot(*f, m.Name) }, true},
		"a missing snapshot": {func(f *fixture, m format.Manifest) {
			must(f.T, os.Remove(f.File(m.DataPath())))
		}, true},
		"a damaged manifest": {func(f *fixture, m format.Manifest) {
			f.Put(format.ManifestPath(testCluster, m.Name), []byte("{"), day)
		}, true},
		"an unreadable manifest": {func(f *fixture, m format.Manifest) {
			*f = f.WithColdObjects(format.ManifestPath(testCluster, m.Name))
		}, true},
		"a snapshot in cold storage": {func(f *fixture, m format.Manifest) {
			*f = f.WithColdObjects(m.DataPath())
		}, false},
		"Object Lock": {func(f *fixture, _ format.Manifest) { f.Store = lockedStore{f.Store} }, false},
		"a stray JSON file": {func(f *fixture, _ format.Manifest) {
			f.Put(path.Join(testCluster, format.ManifestDir, "notes.json"), []byte("{}"), day)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := catalogtest.New(t)
			f.AddBackup("a", "own", 10, day)
			test.change(&f, f.AddBackup("b", "own", 20, day))

			pruned, err := prune.Apply(t.Context(), f.Repository, f.AddBackup("c", "own", 30, 0), prune.Keep{Count: 2})
			must(t, err)
			if got := pruned.HasProblems(); got != test.want {
				t.Errorf("HasProblems = %t, want %t: %s", got, test.want, pruned.Describe(f.Repository, nil))
			}
		})
	}
}
