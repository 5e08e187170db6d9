package backup_test

import (
	"path"
	"slices"
	"strings"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.

// hideObject is a fault that makes an object inaccessible, as cold storage or a lost KMS key would. If this is the only
// current problem, it also checks that the consequences are limited:
//
//   - A default restore either returns the newest state or fails.
//   - The next backup succeeds, and makes the newest state restorable.
//   - Pruning keeps everything that a backup with an unreadable manifest may need.
func (w *world) hideObject() {
	// The checks only apply if the newest state is restorable beforehand, and no other cluster uses the same ID.
	w.waitForArchive()
	newest := catalog.Point{Cluster: w.cluster.cluster}
	_, healthy := w.healthyStatus()
	isOnlyFault := healthy && len(w.others) == 0 && w.restoresLastState(newest)

	// Hide a random object, and note how many deletions came before that.
	var hidden string
	var deletedBefore int
	w.faults.harmed = true
	w.faults.flipped = true // a listing does not reveal the problem
	w.harmObject(func(o *storedObject) {
		o.inaccessible = true
		hidden = o.name
		deletedBefore = len(w.bucket.deleted)
	})
	// With the tight policy, the leader prunes every few seconds. It may have read the object just before, and may
	// still be deleting objects on that basis. Let it finish, and skip the checks if it has deleted the hidden object
	// itself.
	if w.hasTightPolicy() {
		w.waitForArchive()
		w.bucket.change(func() {
			deletedBefore = len(w.bucket.deleted)
			isOnlyFault = isOnlyFault && w.bucket.objects[hidden] != nil
		})
	}
	if !isOnlyFault {
		return
	}

	// A restore must not silently fall back to an older state.
	if _, done, err := w.restoreAndCheck(newest); err == nil && done.Revision != w.cluster.last().revision {
		w.t.Fatalf("without %s: restored revision %d, want %d or an error",
			hidden, done.Revision, w.cluster.last().revision)
	}

	// A new backup must succeed, and make the hidden object unnecessary.
	earlier := slices.Clone(w.backups)
	w.backUpAndPrune()
	isNew := func(m format.Manifest) bool {
		return !slices.ContainsFunc(earlier, func(old format.Manifest) bool { return old.Name == m.Name })
	}
	if !slices.ContainsFunc(w.backups, isNew) {
		w.t.Fatalf("without %s, the next backup failed", hidden)
	}
	if !w.restoresLastState(newest) {
		w.t.Fatalf("without %s, the newest state cannot be restored even after a new backup", hidden)
	}

	// The pruning after that backup must have spared whatever the hidden object may need.
	w.bucket.change(func() {
		for _, o := range w.bucket.deleted[deletedBefore:] {
			if mayNeed(hidden, o.name) {
				w.t.Errorf("%s was pruned while %s could not be read", o.name, hidden)
			}
		}
	})
}

// mayNeed reports whether manifest is the path of a manifest whose backup may depend on object. A backup needs its own
// manifest and snapshot. Its revision is unknown while the manifest is unreadable, so it may also need any delta in the
// cluster's archive.
func mayNeed(manifest, object string) bool {
	name, isManifest := strings.CutSuffix(path.Base(manifest), ".json")
	cluster := path.Dir(path.Dir(manifest))
	isOwn := object == manifest || strings.HasPrefix(object, path.Join(cluster, "data", name+"-"))
	return isManifest && (isOwn || path.Dir(object) == path.Join(cluster, "archive"))
}

// revealObjects makes all objects readable again. Other objects may have been written in the meantime by writers that
// could not read them.
func (w *world) revealObjects() {
	w.bucket.change(func() {
		for _, o := range w.bucket.objects {
			o.inaccessible = false
		}
	})
}
