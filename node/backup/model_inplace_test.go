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

// restoreInPlace replaces the cluster as the operator does. Its members stop gracefully, or they are cut off, and
// upload once more after the new cluster has taken its first backup.
func (w *world) restoreInPlace() {
	w.stopOthers()
	w.settle()
	old := w.cluster
	status, healthy := w.healthyStatus()
	for range w.rand.IntN(3) { // each leader transfers its leadership when it shuts down
		pause(w.between(0, archiveInterval))
		old.elect(w.rand.IntN(len(old.members)))
	}
	w.write(old)
	last := old.save()

	cutOff := w.chance(2)
	w.logf("restore in place; the old members are cut off: %v", cutOff)
	if cutOff {
		old.killed.Store(true)
	} else {
		old.shutDown(false)
	}
	pause(time.Second)

	if !cutOff && w.chance(4) {
		w.logf("the restore is canceled")
		w.faults.happened = true // as after a restart, the seconds of the outage have no marks
		w.abandoned = append(w.abandoned, w.newClusterID())
		w.runCluster(last)
		w.settle()
		return
	}

	w.replaceCluster()
	if cutOff {
		old.killed.Store(false)
		pause(w.between(0, 2*archiveInterval))
		old.shutDown(false)
	}
	w.checkDefaultRestore()

	if healthy && !cutOff {
		_, done, err := w.restore(catalog.Point{Branch: status.Branch})
		if err != nil || done.Revision != old.last().revision {
			w.t.Fatalf("undoing the restore returns %+v instead of %v: %v", done, old.last(), err)
		}
	}
}

// replaceCluster starts a cluster on the old cluster's own backups, or on foreign data. It may replace that cluster too
// before its first backup is complete.
func (w *world) replaceCluster() {
	store, done, err := w.restore(catalog.Point{Cluster: w.cluster.cluster})
	if err != nil || w.chance(2) {
		store, done = w.restoreForeign()
	}
	w.abandoned = append(w.abandoned, w.cluster.cluster)
	w.runRestored(store, done)

	if w.chance(4) {
		pause(w.between(0, time.Second))
		w.cluster.shutDown(true)
		pause(time.Second)
		w.abandoned = append(w.abandoned, w.cluster.cluster)
		w.runRestored(w.restoreForeign())
	}

	w.settle()
	w.settle() // the first backup lists all earlier clusters
}

// restoreForeign restores a backup of an unrelated cluster in another bucket, or its snapshot file.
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

// checkDefaultRestore checks that a restore without a cluster or a branch returns the live cluster, unless the leader
// reports otherwise. Only an unrelated cluster, as after bootstrap.empty, or a fault excuses such a report.
func (w *world) checkDefaultRestore() {
	w.cluster.elect(w.cluster.leader) // a new term lists the location again
	w.settle()
	status, healthy := w.healthyStatus()
	if !healthy {
		return
	}
	if status.RestoreProblem != "" {
		if w.neighbor == nil {
			w.requireFault("the leader reports %+v", status)
		}
		return
	}

	_, done, err := w.restore(catalog.Point{})
	if err != nil || done.Branch != status.Branch || done.Revision < status.Revision {
		w.t.Fatalf("the leader reports %+v, but a default restore returns %+v: %v", status, done, err)
	}

	if w.faults.happened {
		return
	}
	w.settle()
	status, _ = w.healthyStatus()
	_, done, _ = w.restore(catalog.Point{Time: status.RestorableTime})
	if status.RestorableTime.IsZero() || done.Revision != w.cluster.last().revision {
		w.t.Fatalf("the idle leader reports %+v, but a restore to that time returns %+v", status, done)
	}
}
