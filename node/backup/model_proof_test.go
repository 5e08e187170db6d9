package backup_test

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// It takes verified backups at the end of a run, when the archive has been through the world's elections, pruning and
// faults. It works on a copy of the bucket, so that its damage and its backups do not disturb the later checks.

// checkProofs checks that:
//
//   - Every revision and second of a proven period restores, even if a fault has damaged other objects.
//   - Without faults, nothing is reported, and two verified backups prove one period that ends at the second backup.
//   - If a delta is damaged before a verified backup, that backup finds it, and its period is no longer offered.
//
// Only every third world does this, because a verification restores onto a real disk.
func (w *world) checkProofs() {
	if !w.chance(3) {
		return
	}
	w.logf("backups are verified")

	// The copy gets the leader's new objects, but none of its deletions.
	copied := &bucket{objects: map[string]*storedObject{}}
	proceed := func() {
		for range 1 + w.rand.IntN(3) {
			w.write(w.cluster)
			pause(archiveInterval)
		}
		w.waitForArchive()
		w.copyNewObjects(copied)
	}

	proceed()
	first := w.takeVerifiedBackup(copied)
	proceed()
	second := w.takeVerifiedBackup(copied)
	b := w.branchIn(copied, second)
	w.checkProvenPeriods(copied, b)

	proven := b.Proof().Proven
	isJoined := len(proven) == 1 && proven[0].First <= first.Revision && proven[0].Last == second.Revision
	if !isJoined || first.Proof.Problem() != "" || second.Proof.Problem() != "" {
		w.requireFault("the verified backups have recorded %+v and %+v, want one period", first.Proof, second.Proof)
	}

	proceed()
	w.checkDamageIsFound(copied, second)
}

// copyNewObjects copies the objects of the world's bucket that into lacks.
func (w *world) copyNewObjects(into *bucket) {
	w.bucket.change(func() {
		for name, o := range w.bucket.objects {
			if into.objects[name] == nil {
				into.objects[name] = new(*o)
			}
		}
	})
}

func repositoryIn(b *bucket, keys format.Keys) catalog.Repository {
	return catalog.Repository{Store: connection{bucket: b, killed: new(atomic.Bool)}, Keys: keys}
}

func (w *world) takeVerifiedBackup(in *bucket) format.Manifest {
	keys := w.writerKeys
	keys.IdentityFile = w.readerKeys.IdentityFile
	created, err := backup.Create(w.t.Context(), repositoryIn(in, keys), backup.Request{
		Source:   w.cluster.caughtUpLeader().source(),
		Name:     fmt.Sprint("verified", w.unique()),
		VerifyIn: w.t.TempDir(),
	})
	nodetest.NoError(w.t, err)
	w.logf("backup %s, branch %d, revision %d: %+v", created.Name, created.Branch, created.Revision, created.Proof)

	// No fault makes a member archive other changes than it has applied.
	isMismatch := func(d format.Damage) bool { return d.Mismatch }
	if created.Proof != nil && slices.ContainsFunc(created.Proof.Damage, isMismatch) {
		w.t.Fatalf("backup %s reports that the archive leads to other keys: %+v", created.Name, created.Proof)
	}
	if created.Proof == nil {
		w.requireFault("backup %s has found no archive", created.Name)
		created.Proof = &format.Proof{}
	}
	return created.Manifest
}

// branchIn returns the branch of the backup m.
func (w *world) branchIn(in *bucket, m format.Manifest) *catalog.Branch {
	c, err := repositoryIn(in, w.readerKeys).Catalog(w.t.Context(), m.ClusterID)
	nodetest.NoError(w.t, err)

	isM := func(other format.Manifest) bool { return other.Name == m.Name }
	hasM := func(b *catalog.Branch) bool { return slices.ContainsFunc(b.OwnBackups(), isM) }
	return c.Branches[slices.IndexFunc(c.Branches, hasM)]
}

// checkProvenPeriods restores a random revision and a random second of each proven period of b.
func (w *world) checkProvenPeriods(in *bucket, b *catalog.Branch) {
	for _, p := range b.Proof().Proven {
		point := catalog.Point{Branch: b.ID, Revision: p.First + w.rand.Int64N(p.Last-p.First+1)}
		if err := w.restoreFrom(in, point); err != nil {
			w.t.Fatalf("%v are proven, but the restore of revision %d fails: %v", p, point.Revision, err)
		}

		// A second without a mark, or with the mark of a wrong clock, cannot be restored although no object is lost.
		at := p.From.Add(w.between(0, p.Until.Sub(p.From)+1)).Truncate(time.Second)
		if at.Before(p.From) || w.faults.timeMayBeWrong(at) {
			continue
		}
		err := w.restoreFrom(in, catalog.Point{Branch: b.ID, Time: at})
		if catalog.IsLost(err) || (err != nil && !w.faults.happened) {
			w.t.Fatalf("%v are proven, but the restore to %v fails: %v", p, at, err)
		}
	}
}

// restoreFrom restores p from the given bucket. It fails the test if the restored state is wrong.
func (w *world) restoreFrom(in *bucket, p catalog.Point) error {
	into := w.newLoader()
	request := restore.Request{Point: p, Scratch: noRoom}
	done, err := restore.Into(w.t.Context(), repositoryIn(in, w.readerKeys), into, request)
	if err != nil {
		return err
	}

	got, err := readState(into.Store)
	nodetest.NoError(w.t, err)
	got.revision = done.Revision
	if problem := w.findRestoreError(p, done, got); problem != "" {
		w.t.Fatalf("the restore of %+v %s\nresult %+v\nstate %v", p, problem, done, got)
	}
	return nil
}

// checkDamageIsFound overwrites a delta that is proven, or that follows the verified backup last. It then takes another
// verified backup.
func (w *world) checkDamageIsFound(in *bucket, last format.Manifest) {
	b := w.branchIn(in, last)
	proven := b.Proof().Proven
	candidates := map[string]format.Delta{}
	for _, d := range b.OwnDeltas() {
		isProven := slices.ContainsFunc(proven, func(p format.Proven) bool { return p.Contains(d.Period()) })
		isNew := d.End.Revision > last.Revision && d.Start != d.End
		if o := in.objects[d.Path]; (isProven || isNew) && d.Intact() && o.original == nil {
			candidates[d.Path] = d
		}
	}
	if len(candidates) == 0 {
		return
	}

	damaged := candidates[pick(w, slices.Sorted(maps.Keys(candidates)))]
	w.logf("the delta %+v is overwritten", damaged.Period())
	o := in.objects[damaged.Path]
	o.content = make([]byte, len(o.content))
	o.modified = time.Now()

	verified := w.takeVerifiedBackup(in)
	if verified.Branch != last.Branch {
		w.requireFault("a backup started a new branch")
		return
	}
	covers := func(d format.Damage) bool { return d.Covers(damaged) }
	if verified.Proof.Problem() == "" || !slices.ContainsFunc(verified.Proof.Damage, covers) {
		w.t.Fatalf("backup %s has recorded %+v, want the damaged delta", verified.Name, verified.Proof)
	}

	b = w.branchIn(in, verified)
	if i := slices.IndexFunc(b.Deltas, damaged.Is); b.Deltas[i].Intact() {
		w.t.Fatal("the listing still offers the damaged delta")
	}
	w.checkProvenPeriods(in, b)
}
