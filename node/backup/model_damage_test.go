package backup_test

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// This file is the last step of TestModel (model_test.go), a randomized test that runs simulated clusters against an
// in-memory bucket. A world is one run with one seed.
//
// Pruning deletes old backups because newer backups can restore the retained states. If a newer backup is damaged, an
// older backup must survive in its place. The checks here damage objects, let pruning run, and then compare a restore
// with and without the deletions (see requireNotPruned).

// checkPruningWithDamage damages objects in ways that a listing does not reveal, and then lets a schedule or the leader
// prune. Regardless of earlier faults, pruning must not make any state within the retention period unrestorable.
func (w *world) checkPruningWithDamage() {
	w.logf("objects are damaged before pruning")
	if w.hasSchedules() {
		w.checkSchedulePruningWithDamage()
	} else {
		w.checkLeaderPruningWithDamage()
	}
}

// checkSchedulePruningWithDamage takes five backups, damages some of them, and prunes the schedule "often". The first
// and the third backup have a random schedule, so they may be manual or belong to the schedule "seldom".
func (w *world) checkSchedulePruningWithDamage() {
	var backups []format.Manifest
	for _, schedule := range []string{pick(w, w.schedules), "often", pick(w, w.schedules), "often", "often"} {
		w.write(w.cluster)
		pause(archiveInterval)
		created, err := backup.Create(w.t.Context(), w.repository(w.writerKeys), backup.Request{
			Source:   w.cluster.caughtUpLeader().source(),
			Name:     fmt.Sprint("backup", w.unique()),
			Schedule: schedule,
		})
		nodetest.NoError(w.t, err)
		w.logf("backup %s of schedule %q, revision %d", created.Name, schedule, created.Revision)
		backups = append(backups, created.Manifest)
	}

	// Both retention policies keep the last two backups, so the states of those backups must remain restorable.
	oldest, newest := backups[len(backups)-2], backups[len(backups)-1]
	keep := pick(w, []prune.Keep{{Count: 2}, {MaxAge: newest.Finished.Sub(oldest.Started) + time.Second}})
	retained := []format.Manifest{oldest, newest}

	// Damage about half of the snapshots.
	// w.chance(n) is true with a probability of 1/n.
	for _, m := range backups {
		if w.chance(2) && m.Name != newest.Name { // if the newest backup is damaged, nothing is pruned at all
			w.flipBit(m.DataPath())
		}
	}
	// Add at most one more problem: a damaged manifest, another damaged object, or a lost delta.
	switch {
	case w.chance(4):
		w.flipBit(format.ManifestPath(oldest.ClusterID, oldest.Name))
	case w.chance(4):
		w.damageObject()
	case !w.faults.happened:
		// The schedule "seldom" retains every state from its first backup on, even beyond a gap in the archive. Pruning
		// can only ensure that if the listing shows all gaps, so this is checked only in worlds without other faults.
		if i := slices.IndexFunc(backups, func(m format.Manifest) bool { return m.Schedule == "seldom" }); i >= 0 {
			retained = backups[i:]
			w.loseDeltaAfter(backups[i])
		}
	}

	deletedBefore := w.bucket.deletions()
	pruned, err := prune.Apply(w.t.Context(), w.repository(w.writerKeys), newest, keep)
	w.logf("kept %+v, pruned %+v: %v", keep, pruned, err)
	for _, m := range retained {
		w.requireNotPruned(catalog.Point{Branch: m.BranchID(), Revision: m.Revision}, deletedBefore)
	}
}

// checkLeaderPruningWithDamage damages the leader's newest automatic backup, and waits until that backup is the last
// one before the retention period. The leader would normally delete everything before that backup, but must now keep an
// older backup.
func (w *world) checkLeaderPruningWithDamage() {
	c, err := w.repository(w.readerKeys).Catalog(w.t.Context(), w.cluster.cluster)
	nodetest.NoError(w.t, err)
	b := c.Branches[len(c.Branches)-1]
	if backups := b.ArchiveBackups(); len(backups) > 0 {
		w.flipBit(backups[len(backups)-1].DataPath())
	}
	pause(w.policy.KeepFor)

	// The current state must stay restorable for promisedPeriod. Write enough to trigger another backup, which moves
	// the retention period forward, and give the leader time to prune.
	deletedBefore := w.bucket.deletions()
	promised := catalog.Point{Branch: b.ID, Revision: w.cluster.last().revision}
	const writesForABackup = 10
	for range writesForABackup {
		w.write(w.cluster)
	}
	pause(promisedPeriod)
	w.requireNotPruned(promised, deletedBefore)
}

// loseDeltaAfter randomly deletes the delta that follows the backup m. Pruning must then keep a later backup to bridge
// the gap.
func (w *world) loseDeltaAfter(m format.Manifest) {
	next, _ := catalog.Chain(w.listBranch().Deltas, m.Revision, m.Revision+1)
	if len(next) > 0 && w.chance(2) {
		w.logf("the delta after revision %d is lost", m.Revision)
		w.bucket.change(func() { delete(w.bucket.objects, next[0].Path) })
	}
}

// flipBit damages the named object without changing its size or modification time.
func (w *world) flipBit(name string) {
	w.logf("a bit flips in %s", name)
	where := w.rand.Float64()
	w.bucket.change(func() {
		if o := w.bucket.objects[name]; o != nil && len(o.content) > 0 {
			o.content = bytes.Clone(o.content)
			o.content[int(where*float64(len(o.content)))] ^= 1
		}
	})
}

// requireNotPruned fails the test if pruning has made p unrestorable. To exclude other causes, it repeats a failed
// restore on a copy of the bucket in which all deletions after the first deletedBefore are undone.
func (w *world) requireNotPruned(p catalog.Point, deletedBefore int) {
	restoreFrom := func(b *bucket) error {
		from := catalog.Repository{Store: connection{bucket: b, killed: new(atomic.Bool)}, Keys: w.readerKeys}
		_, err := restore.Into(w.t.Context(), from, w.newLoader(), restore.Request{Point: p, Scratch: noRoom})
		return err
	}

	pruned := &bucket{objects: map[string]*storedObject{}}
	unpruned := &bucket{objects: map[string]*storedObject{}}
	w.bucket.change(func() {
		for _, o := range w.bucket.deleted[deletedBefore:] {
			unpruned.objects[o.name] = o
		}
		for name, o := range w.bucket.objects {
			pruned.objects[name] = o
			unpruned.objects[name] = o
		}
	})

	if err := restoreFrom(pruned); err != nil && restoreFrom(unpruned) == nil {
		w.t.Fatalf("revision %d was restorable before pruning, but now the restore fails: %v", p.Revision, err)
	}
}

// deletions returns the number of objects that have been deleted so far.
func (b *bucket) deletions() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.deleted)
}
