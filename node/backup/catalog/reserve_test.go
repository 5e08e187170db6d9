package catalog_test

import (
	"context"
	"errors"
	"os"
	"path"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest/catalogtest"
)

// failingLists is a store whose listings fail.
type failingLists struct{ objectstore.Store }

func (failingLists) Each(context.Context, string, func(objectstore.Object)) error {
	return syscall.ECONNRESET
}

// Reserve fails if any cluster stores an object within the period, whatever the clocks say. Otherwise, it takes
// no longer than the period. The tests run in virtual time.
func TestReserveWithoutARecord(t *testing.T) {
	const quiet = 90 * time.Second
	backup := func(age time.Duration) func(*fixture) {
		return func(f *fixture) { f.AddBackup("a", "", 10, age) }
	}
	delta := func(f fixture) { f.AddDelta(11, 20) }

	for name, test := range map[string]struct {
		before func(*fixture)
		// change happens at the time after.
		change func(fixture)
		after  time.Duration
		want   error
		takes  time.Duration
	}{
		"a new location":       {before: func(*fixture) {}},
		"a cluster lost today": {before: backup(2 * time.Hour)},
		"a cluster just lost":  {before: backup(0), takes: quiet},
		"a busy cluster": {
			before: backup(0), change: delta, after: 4 * time.Second,
			want: ErrInUse, takes: WatchInterval,
		},
		"an upload in the last second": {
			before: backup(0), change: delta, after: quiet - time.Second,
			want: ErrInUse, takes: quiet,
		},
		"a cluster without a backup yet": {
			before: func(f *fixture) { f.Put(path.Join(testCluster, format.ArchiveDir, "of-any-release"), nil, 0) },
			change: delta, after: 4 * time.Second,
			want: ErrInUse, takes: WatchInterval,
		},
		"a schedule without an archive": {
			before: backup(time.Minute),
			change: func(f fixture) { f.AddBackup("b", "often", 10, 0) }, after: 54 * time.Second,
			want: ErrInUse, takes: 55 * time.Second,
		},
		"a cluster that was just restored": {
			before: backup(0),
			change: func(f fixture) { delta(f.Unrelated(otherCluster)) }, after: 4 * time.Second,
			want: ErrInUse, takes: WatchInterval,
		},
		"the store's clock is behind": {
			before: backup(45 * time.Minute),
			change: func(f fixture) { f.AddBackup("b", "", 20, 45*time.Minute) }, after: 4 * time.Second,
			want: ErrInUse, takes: WatchInterval,
		},
		"the store's clock was ahead": {
			before: backup(-day),
			change: func(f fixture) { f.AddBackup("b", "", 20, 0) }, after: 4 * time.Second,
			want: ErrInUse, takes: WatchInterval,
		},
		"the store's clock is ahead, and the cluster is lost": {before: backup(-day), takes: quiet},
		"a lifecycle rule deletes, and a person adds a note": {
			before: backup(0),
			change: func(f fixture) {
				must(f.T, os.Remove(f.File(format.ManifestPath(testCluster, "a"))))
				f.Put(path.Join(testCluster, format.ManifestDir, "README"), nil, 0)
			},
			after: 4 * time.Second, takes: quiet,
		},
		"the store fails": {
			before: func(f *fixture) {
				f.AddBackup("a", "", 10, 0)
				f.Store = failingLists{f.Store}
			},
			want: ErrUnreachable,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := catalogtest.New(t)
				test.before(&f)
				if test.change != nil {
					defer time.AfterFunc(test.after, func() { test.change(f) }).Stop()
				}

				err := f.Reserve(t.Context(), Claimant{Cluster: thirdCluster, QuietPeriod: quiet})
				if !errors.Is(err, test.want) {
					t.Errorf("Reserve = %v, want %v", err, test.want)
				}
				if took := time.Since(f.Began); took != test.takes {
					t.Errorf("Reserve took %v, want %v", took, test.takes)
				}
			})
		})
	}
}
