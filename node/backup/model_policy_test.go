package backup_test

import (
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// It checks the leader's automatic backups and pruning. The leader archives changes as deltas, and takes a backup once
// the deltas after the newest backup exceed MinReplayBytes. Some worlds use a "tight" archive.Policy, whose limits are
// so low that the leader backs up and prunes every few seconds.

// With the tight policy, every state of the last promisedPeriod must be restorable, and a restore may take up to
// restoreTime.
const (
	promisedPeriod = 15 * time.Second
	restoreTime    = 5 * time.Second
)

// choosePolicy gives every third seed the tight policy, with a backup after about five writes. Two thirds of those
// seeds have no backup schedules, because a schedule would take over the pruning.
func (w *world) choosePolicy(seed uint64) {
	// Each backup picks a random entry, so half of the backups belong to the schedule "often". "" means a manual
	// backup.
	w.schedules = []string{"", "often", "often", "seldom"}
	if seed%3 != 1 {
		return
	}

	w.policy = archive.Policy{
		MaxReplayDeltas: archive.DefaultPolicy().MaxReplayDeltas,
		MinReplayBytes:  120, // about five small writes
		KeepFor:         promisedPeriod + restoreTime,
		PruneInterval:   7 * time.Second,
	}
	// A world with a volume size writes bulky values, so scale the limit to their size.
	if w.volumeBytes > 0 {
		w.policy.MinReplayBytes = 6 * bulkyValueBytes
	}
	if seed%9 != 1 {
		w.schedules = []string{""}
	}
}

func (w *world) hasTightPolicy() bool { return w.policy != archive.Policy{} }

// hasSchedules reports whether the world takes scheduled backups, and not only manual backups.
func (w *world) hasSchedules() bool { return len(w.schedules) > 1 }

// oldestPromised returns the oldest state that the leader must keep if there is no schedule.
func (w *world) oldestPromised() *state {
	first := w.cluster.states[0]
	since := time.Now().Add(-promisedPeriod)
	if !w.hasTightPolicy() || since.Before(first.reachedAt) {
		return first
	}
	return &state{reachedAt: since, revision: w.cluster.during(since, since)[0].revision}
}

// checkPolicy waits for the leader to back up and prune, and then checks that it has followed the policy. It only
// applies to worlds with the tight policy and without faults.
func (w *world) checkPolicy() {
	if !w.hasTightPolicy() || w.faults.happened {
		return
	}
	// The oldest state of the retention period must be restorable.
	w.restoreAndCheck(catalog.Point{Cluster: w.cluster.cluster, Revision: w.oldestRestorable().revision})

	// Once the leader has had time to act, no backup may be overdue, and it must not have deleted any other backups
	// than its own.
	before := w.listBranch().ArchiveBackups()
	pause(2 * w.policy.PruneInterval)
	b := w.listBranch()
	if bytes := shortestReplayBytes(b); bytes > w.policy.MinReplayBytes {
		w.t.Errorf("%d bytes of events follow the newest backup, want at most %d", bytes, w.policy.MinReplayBytes)
	}
	if got, want := len(b.Backups)-len(b.ArchiveBackups()), len(w.backups); got != want {
		w.t.Errorf("%d manual and scheduled backups remain, want %d", got, want)
	}
	// If there is a scheduled backup, the leader does not prune at all.
	if slices.ContainsFunc(w.backups, format.Manifest.Scheduled) {
		return
	}

	// The retention period ends at the newest automatic backup. Of the backups before the period, only the last is
	// needed.
	newest := before[len(before)-1]
	old := slices.DeleteFunc(b.ArchiveBackups(), func(m format.Manifest) bool {
		return newest.Started.Sub(m.Stored) <= w.policy.KeepFor
	})
	if len(old) > 1 {
		w.t.Errorf("%d automatic backups precede the retention period, want at most 1", len(old))
	}
}

// shortestReplayBytes returns the size of the events on the shortest path of deltas from b's newest backup to its end.
//
// After a leader change, both leaders may upload the same revisions. A restore may read both copies, but the new leader
// only learns about the other copy from its next listing. The policy therefore bounds only the shortest path.
func shortestReplayBytes(b *catalog.Branch) int64 {
	// bytesUpTo maps each reachable revision to the size of the shortest path to it. One pass is enough, because the
	// deltas are sorted by revision. A delta extends every path that ends within it.
	bytesUpTo := map[int64]int64{b.Replay().Base.Revision: 0}
	for _, delta := range b.Deltas {
		for revision, bytes := range maps.Clone(bytesUpTo) {
			if revision < delta.Start.Revision || revision >= delta.End.Revision {
				continue
			}

			bytes += int64(delta.EventBytes)
			if known, ok := bytesUpTo[delta.End.Revision]; !ok || bytes < known {
				bytesUpTo[delta.End.Revision] = bytes
			}
		}
	}

	bytes, ok := bytesUpTo[b.End.Revision]
	if !ok { // a gap separates the backup from the end
		return math.MaxInt64
	}
	return bytes
}

// listBranch returns the cluster's first branch, which is its only branch if there were no faults.
func (w *world) listBranch() *catalog.Branch {
	c, err := w.repository(w.readerKeys).Catalog(w.t.Context(), w.cluster.cluster)
	nodetest.NoError(w.t, err)
	return c.Branches[0]
}

// checkLeadersDeletions checks that the leaders have deleted only automatic backups, even after faults. It only applies
// to worlds without schedules, and must run after all clusters have stopped.
func (w *world) checkLeadersDeletions() {
	if w.hasSchedules() {
		return
	}

	for _, o := range w.bucket.deleted {
		// Each deleted manifest stands for a deleted backup.
		if path.Ext(o.name) != ".json" {
			continue
		}
		w.totals.prunedByLeaders.Add(1)
		if !strings.HasPrefix(path.Base(o.name), format.ArchiveBackupPrefix) {
			w.t.Errorf("a leader deleted %s, want it to delete only automatic backups", o.name)
		}
	}
}
