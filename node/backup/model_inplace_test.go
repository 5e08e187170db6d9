package backup_test

import (
	"sync/atomic"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed. w.chance(n) is true in one of n cases, and w.restoreAndCheck restores from
// the bucket and checks the result. While a cluster's killed flag is set, it cannot reach the bucket.
//
// In an in-place restore, a new cluster replaces a running cluster and uses the same bucket. The new cluster lists the
// old cluster's ID as "abandoned". From then on, a restore with default settings must choose the new cluster, even if
// the old members upload later.

// restoreInPlace replaces the cluster with a restored cluster, as the operator does. The old members either stop
// gracefully, or are partitioned and upload once more after the new cluster has taken its first backup.
func (w *world) restoreInPlace() {
	w.stopOthers()
	w.waitForArchive()
	old := w.cluster
	status, healthy := w.healthyStatus()
	// Imitate a rolling shutdown, in which the leadership moves and clients are still writing.
	for range w.rand.IntN(3) { // each leader transfers its leadership when it shuts down
		pause(w.between(0, archiveInterval))
		old.elect(w.rand.IntN(len(old.members)))
	}
	w.write(old)
	last := old.save()

	// Either cut the old members off from the bucket, or stop them.
	cutOff := w.chance(2)
	w.logf("restore in place; the old members are cut off: %v", cutOff)
	if cutOff {
		old.killed.Store(true)
	} else {
		old.shutDown(gracefully)
	}
	pause(time.Second)

	// Sometimes the user cancels the restore. The old cluster then restarts, and abandons the ID of the new cluster.
	if !cutOff && w.chance(4) {
		w.logf("the restore is canceled")
		w.faults.happened = true // the seconds of the downtime cannot be restored, as after a restart
		w.abandoned = append(w.abandoned, w.newClusterID())
		w.runCluster(last)
		w.waitForArchive()
		return
	}

	w.replaceCluster()
	// The partition heals, and the old members upload their last writes.
	if cutOff {
		old.killed.Store(false)
		pause(w.between(0, 2*archiveInterval))
		old.shutDown(gracefully)
	}
	w.checkDefaultRestore()

	// The old cluster's branch must remain restorable, so that the user can undo the restore.
	if healthy && !cutOff {
		_, done, err := w.restoreAndCheck(catalog.Point{Branch: status.Branch})
		if err != nil || done.Revision != old.last().revision {
			w.t.Fatalf("undoing the restore = %+v, %v, want %v", done, err, old.last())
		}
	}
}

// replaceCluster starts a new cluster from the old cluster's backups, or from unrelated data. Sometimes it replaces the
// new cluster again before its first backup is complete.
func (w *world) replaceCluster() {
	store, done, err := w.restoreAndCheck(catalog.Point{Cluster: w.cluster.cluster})
	if err != nil || w.chance(2) {
		store, done = w.restoreForeign()
	}
	w.abandoned = append(w.abandoned, w.cluster.cluster)
	w.runRestored(store, done)

	if w.chance(4) {
		pause(w.between(0, time.Second))
		w.cluster.shutDown(abruptly)
		pause(time.Second)
		w.abandoned = append(w.abandoned, w.cluster.cluster)
		w.runRestored(w.restoreForeign())
	}

	// Wait for the new cluster's first backup.
	w.waitForArchive()
	w.waitForArchive() // the first backup takes longer, because it lists all earlier clusters
}

// restoreForeign restores an unrelated cluster from another bucket, either from its backup or from its snapshot file.
func (w *world) restoreForeign() (*kv.Store, restore.Result) {
	elsewhere := &bucket{objects: map[string]*storedObject{}}
	from := catalog.Repository{Store: connection{bucket: elsewhere, killed: new(atomic.Bool)}}
	created, err := backup.Create(w.t.Context(), from, backup.Request{
		Source: backup.StoreSource{Store: w.loadVolume(w.emptyVolume()), Cluster: w.newClusterID(), SortBytes: 1 << 20},
		Name:   "foreign",
	})
	nodetest.NoError(w.t, err)

	into := w.newLoader()
	request := restore.Request{File: pick(w, []string{"", created.DataPath()}), Scratch: w.t.TempDir()}
	done, err := restore.Into(w.t.Context(), from, into, request)
	nodetest.NoError(w.t, err)
	w.logf("restored the foreign cluster %s, file %q", created.ClusterID, request.File)
	return into.Store, done
}

// checkDefaultRestore checks that a restore with default settings returns the live cluster, unless the leader warns
// that it will not. Such a warning is only acceptable after a fault. In a world without faults, it also checks a
// restore to the latest time that the leader reports as restorable.
func (w *world) checkDefaultRestore() {
	w.cluster.elect(w.cluster.leader) // a new term makes the leader list the location again
	w.waitForArchive()
	status, healthy := w.healthyStatus()
	if !healthy {
		return
	}
	if status.RestoreProblem != "" || status.Ownership.Problem != "" {
		w.requireFault("the leader reports %+v", status)
		return
	}

	_, done, err := w.restoreAndCheck(catalog.Point{})
	if err != nil || done.Branch != status.Branch || done.Revision < status.Revision {
		w.t.Fatalf("default restore = %+v, %v, want the branch and at least the revision of the leader's status %+v",
			done, err, status)
	}

	// Without faults, the latest restorable time of an idle cluster must cover every write.
	if w.faults.happened {
		return
	}
	w.waitForArchive()
	status, _ = w.healthyStatus()
	_, done, _ = w.restoreAndCheck(catalog.Point{Time: status.RestorableTime})
	if status.RestorableTime.IsZero() {
		w.t.Fatalf("the idle leader reports no RestorableTime: %+v", status)
	}
	if want := w.cluster.last().revision; done.Revision != want {
		w.t.Fatalf("restore to RestorableTime %v = revision %d, want %d", status.RestorableTime, done.Revision, want)
	}
}
