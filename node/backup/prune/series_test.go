package prune_test

import (
	"testing"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest/catalogtest"
)

// The backups of a cluster that has not recorded its end stay for the longest pause that a living cluster could make.
func TestPruneWaitsForASilentOwner(t *testing.T) {
	for age, want := range map[time.Duration]string{catalog.MinPause - day: "a b", catalog.MinPause + day: ""} {
		old := catalogtest.New(t)
		old.AddBackup("a", "own", 10, 101*day)
		old.AddBackup("b", "own", 20, 100*day)
		old.Record(format.OwnerHibernating, 100*day)

		next := old.RestoredAs(otherCluster)
		next.Clock = func() time.Time { return next.Began.Add(-age) }
		next.Record(format.OwnerActive, age)
		next.AddBackup("x", "own", 100, day)
		next.Prune(next.AddBackup("y", "own", 110, 0), 1)
		old.WantBackups(want)
	}
}

// An abandoned cluster's backups expire even though it uploaded after it was replaced. However, they are kept until it
// has been silent for a whole period of the schedule.
func TestPruneAnAbandonedCluster(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "own", 10, 9*day)
	live := old.AbandonedFor(otherCluster)
	live.AddBackup("x", "own", 100, 3*day)
	old.AddBackup("late", format.AnySchedule, 20, 2*day)

	// prune keeps one backup of the schedule. The late backup is newer than x, so the old cluster has not been silent
	// yet.
	live.Prune(live.AddBackup("y", "own", 110, day), 1)
	old.WantBackups("a late")

	// The old cluster has uploaded nothing between y and z.
	live.Prune(live.AddBackup("z", "own", 120, 0), 1)
	old.WantBackups("")
}
