package catalog_test

import (
	"fmt"
	"maps"
	"runtime"
	"testing"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest/catalogtest"
)

// addRollbacks stores count branches with one delta and one backup each. Every branch continues the history of the
// earlier branches, so it inherits all their objects. Its backup records the ends of the last MaxBranches branches.
func addRollbacks(f fixture, count int) {
	ends := map[string]format.End{}
	for i := range count {
		f.Branch = i + 1
		f.Replaces = maps.Clone(ends)
		revision := int64(10 + i)
		f.AddDelta(revision, revision)
		m := f.AddBackup(fmt.Sprint("b", f.Branch), "", revision, day)

		ends[m.BranchID()] = m.BranchEnd()
		delete(ends, format.BranchID(f.Cluster, f.Branch-MaxBranches))
	}
}

// allocatedBy returns the bytes that do allocates. Its callers must not run in parallel with other tests.
func allocatedBy(do func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Once a location is listed, no decision about its branches may copy their inherited objects.
func TestChoiceAllocatesLittleForEachBranch(t *testing.T) {
	const branches, maxBytesPerBranch = 100, 1 << 10
	f := catalogtest.New(t)
	addRollbacks(f, branches)
	all, err := f.Catalogs(t.Context())
	must(t, err)
	newest := all[0].NewestBranch()
	if len(newest.Backups) != branches {
		t.Fatalf("the newest branch has %d own and inherited backups, want %d", len(newest.Backups), branches)
	}

	for name, decide := range map[string]func(){
		"choose the newest state": func() {
			if chosen, err := Choose(f.Repository, all, Point{}); chosen != newest || err != nil {
				t.Errorf("choose = %v, %v, want %v", chosen, err, newest)
			}
		},
		"place a writer": func() {
			if got := PlaceIf(all[0], func(*Branch) bool { return true }); got.Branch != newest {
				t.Errorf("place = %v, want %v", got.Branch, newest)
			}
		},
		"describe all branches": func() {
			for _, b := range all[0].Branches {
				if got := Lineage(all).DescribeBranch(b); (got == "the newest") != (b == newest) {
					t.Errorf("DescribeBranch(%s) = %q", b.ID, got)
				}
			}
		},
	} {
		if got := allocatedBy(decide) / branches; got > maxBytesPerBranch {
			t.Errorf("%s: %d bytes allocated for each branch, want at most %d", name, got, maxBytesPerBranch)
		}
	}
}

// Many branches inherit the same backup, but the clusters that it refers to are collected only once.
func TestLineagesExamineEachBackupOnce(t *testing.T) {
	const branches, maxBytesPerBranch = 100, 1 << 10
	f := catalogtest.New(t).AbandonedFor(otherCluster)
	addRollbacks(f, branches)
	all, err := f.Catalogs(t.Context())
	must(t, err)

	if got := allocatedBy(func() { LinkLineages(all) }) / branches; got > maxBytesPerBranch {
		t.Errorf("%d bytes allocated for each branch, want at most %d", got, maxBytesPerBranch)
	}
}

func BenchmarkFindRouteAfterRollbacks(b *testing.B) {
	for _, branches := range []int{96, 192, 384, 768} {
		b.Run(fmt.Sprint(branches), func(b *testing.B) {
			f := catalogtest.New(b)
			addRollbacks(f, branches)

			b.ReportAllocs()
			for b.Loop() {
				_, err := f.FindRoute(b.Context(), Point{})
				must(b, err)
			}
		})
	}
}
