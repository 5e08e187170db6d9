package backup_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// In a "contested" world, other clusters compete for the location. Whatever the faults, a default restore never returns
// a cluster that has not been recorded as the owner (findRestoreError), and at most one concurrent claim succeeds. The
// other outcomes are exact only until a fault is injected.

// claimTime is long enough for every running leader to read the ownership record again.
const claimTime = catalog.ContestTime

// contest runs one random incident with several clusters.
func (w *world) contest() {
	w.stopOthers()
	w.waitForArchive()
	// The seconds in which no cluster ran cannot be restored, as after a restart.
	w.faults.happened = true
	pick(w, []func(){w.rehearse, w.recoverConcurrently, w.recreate, w.returnAsOwner})()
}

// require fails the test if a condition does not hold, unless a fault has been injected.
func (w *world) require(holds bool, format string, args ...any) {
	if !holds && !w.faults.injected {
		w.t.Fatalf("no fault was injected, but "+format, args...)
	}
}

// hasOwned reports whether any record has ever named the cluster as the owner.
func (b *bucket) hasOwned(cluster string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Contains(b.owners, cluster)
}

// recordState stops the cluster gracefully and records the state, as the operator does. It returns the volume.
func (w *world) recordState(state format.OwnerState) volume {
	saved := w.cluster.save()
	w.cluster.shutDown(gracefully)

	c := catalog.Claimant{Cluster: w.cluster.cluster, Abandoned: w.abandoned}
	owner, err := w.repository(w.writerKeys).SetState(w.t.Context(), c, state)
	w.logf("recorded %s: %+v, %v", state, owner, err)
	w.require(err == nil && owner.State == state, "SetState(%s) = %+v, %v", state, owner, err)
	pause(time.Second)
	return saved
}

// claimedRestore is a restore for a new cluster that claims the location first, as under the operator.
type claimedRestore struct {
	cluster string
	store   *kv.Store
	done    restore.Result
	err     error
}

// newClaimedRestore returns the restore, and a function that runs it on any goroutine.
func (w *world) newClaimedRestore() (*claimedRestore, func()) {
	id := raft.ClusterID(w.rand.Uint64())
	into, from := w.newLoader(), w.repository(w.readerKeys)
	request := restore.Request{Scratch: noRoom, QuietPeriod: admin.QuietPeriod(archiveInterval)}
	request.Point.Cluster = w.cluster.cluster
	request.Target.Cluster = id

	r := &claimedRestore{cluster: id.String()}
	return r, func() {
		r.done, r.err = restore.Into(w.t.Context(), from, into, request)
		r.store = into.Store
		w.logf("claimed restore for cluster %s: %q, %v", r.cluster, r.done.Warnings, r.err)
	}
}

func (r *claimedRestore) hasClaimed() bool {
	isUnclaimed := func(warning string) bool { return strings.Contains(warning, "not claimed") }
	return r.err == nil && !slices.ContainsFunc(r.done.Warnings, isUnclaimed)
}

// continueWith makes the cluster of r the cluster under test. If r has failed, the old cluster restarts from saved.
func (w *world) continueWith(r *claimedRestore, saved volume) {
	if r.err != nil {
		w.runCluster(saved)
		pause(claimTime)
		return
	}
	w.abandoned = nil
	w.runRestoredAs(r.cluster, r.store, r.done)
	w.waitForArchive()
	w.waitForArchive() // the first backup takes longer, because it lists all earlier clusters
}

// requireDefault checks that a default restore returns the current state of the cluster under test.
func (w *world) requireDefault() {
	w.require(w.restoresLastState(catalog.Point{Cluster: w.firstCluster}),
		"the default restore did not return %v of cluster %s", w.cluster.last(), w.cluster.cluster)
}

// requireNoPruning takes a scheduled backup of c, which does not own the location, and checks that it prunes nothing.
func (w *world) requireNoPruning(c *modelCluster) {
	r := w.repository(w.writerKeys)
	request := backup.Request{Source: c.members[0].source(), Name: fmt.Sprint("backup", w.unique()), Schedule: "often"}
	created, err := backup.Create(w.t.Context(), r, request)
	w.require(err == nil && created.OwnerProblem != nil,
		"the backup of a cluster that is no owner = %+v, %v", created, err)
	if err != nil {
		return
	}

	pruned, err := prune.Apply(w.t.Context(), r, created.Manifest, prune.Keep{Count: 1})
	w.require(err != nil && len(pruned.Backups)+pruned.Deltas == 0, "a cluster that is no owner pruned %+v", pruned)
}

// rehearse starts a copy of the cluster while the cluster runs or hibernates. The copy claims nothing before it starts,
// as without the operator.
func (w *world) rehearse() {
	hibernates := w.chance(2)
	w.logf("a rehearsal; the owner hibernates: %t", hibernates)
	var saved volume
	if hibernates {
		saved = w.recordState(format.OwnerHibernating)
	}

	refused, run := w.newClaimedRestore()
	run()
	w.require(errors.Is(refused.err, catalog.ErrInUse), "a restore beside the owner = %v, want ErrInUse", refused.err)

	if store, done, err := w.restoreAndCheck(catalog.Point{Cluster: w.cluster.cluster}); err == nil {
		abandoned := w.abandoned
		w.abandoned = nil
		guest := w.start(w.restoredVolume(w.newClusterID(), store, done), 1, w.signingKeyFile)
		w.abandoned = abandoned
		w.genuine = append(w.genuine, guest.history)

		w.write(guest)
		// Even before the owner has noticed the copy, a restore must not choose the copy.
		w.waitForArchive()
		w.requireDefault()

		pause(claimTime + w.between(0, 2*time.Minute))
		w.requireNoPruning(guest)
		guest.shutDown(w.chance(2))
	}

	w.requireDefault()
	if hibernates {
		w.runCluster(saved)
		w.waitForArchive()
		w.requireDefault()
	}
}

// recoverConcurrently loses the cluster, and starts several recoveries within two seconds.
func (w *world) recoverConcurrently() {
	w.logf("concurrent recoveries")
	saved := w.cluster.save()
	w.cluster.shutDown(abruptly)

	var all []*claimedRestore
	var running sync.WaitGroup
	for range 2 + w.rand.IntN(2) {
		r, run := w.newClaimedRestore()
		all = append(all, r)
		running.Go(run)
		pause(pick(w, []time.Duration{0, w.between(0, time.Second)}))
	}
	running.Wait()

	claimed := slices.DeleteFunc(slices.Clone(all), func(r *claimedRestore) bool { return !r.hasClaimed() })
	if len(claimed) > 1 {
		w.t.Fatalf("%d recoveries have claimed the location, want at most 1", len(claimed))
	}
	w.require(len(claimed) == 1, "no recovery has succeeded: %v", all[0].err)
	w.continueWith(append(claimed, all...)[0], saved)
	w.requireDefault()
}

// recreate deletes the cluster cleanly, and creates it again from its backups.
func (w *world) recreate() {
	w.logf("the cluster is deleted and created again")
	saved := w.recordState(format.OwnerStopped)

	began := time.Now()
	r, run := w.newClaimedRestore()
	run()
	took := time.Since(began)
	w.require(r.hasClaimed() && took < time.Minute, "the restore after a deletion took %v: %v", took, r.err)

	w.continueWith(r, saved)
	w.requireDefault()
}

// returnAsOwner replaces the owner while it is cut off, or by a takeover while it hibernates. The old owner then
// returns.
func (w *world) returnAsOwner() {
	hibernates := w.chance(2)
	w.logf("the owner is replaced and returns; it hibernates: %t", hibernates)
	old, abandoned := w.cluster, w.abandoned
	r, run := w.newClaimedRestore()

	saved := old.save()
	if hibernates {
		w.recordState(format.OwnerHibernating)
		w.takeOver(r.cluster)
	} else {
		old.shutDown(abruptly)
	}
	run()
	w.require(r.hasClaimed(), "the replacement's restore has failed: %v", r.err)
	w.continueWith(r, saved)
	if r.err != nil {
		return
	}
	w.requireDefault()

	w.abandoned = abandoned
	returned := w.start(saved, 1, w.signingKeyFile)
	w.abandoned = nil
	w.genuine = append(w.genuine, returned.history)
	w.write(returned)
	pause(claimTime)

	status := returned.members[0].archiver.Status()
	reports := status != nil && status.Problem == "" && status.Ownership.Owner == r.cluster
	w.require(reports && status.Ownership.Problem != "", "the returned owner reports %+v", status)
	w.requireNoPruning(returned)
	if reports {
		_, done, err := w.restoreAndCheck(catalog.Point{Branch: status.Branch})
		w.require(done.Revision == returned.last().revision, "the returned owner's branch = %+v, %v", done, err)
	}
	_, done, err := w.restoreAndCheck(catalog.Point{Cluster: w.firstCluster})
	w.require(err != nil, "the default restore chose %s, want it to ask", done.Branch)

	// The runbook: stop one cluster, and confirm the other.
	returned.shutDown(gracefully)
	w.takeOver(r.cluster)
	w.requireDefault()
}

// followOwnerRunbook confirms the cluster under test if its leader reports another owner. That happens if a fault has
// kept the cluster silent while it was replaced. Only a person can then say which history is meant.
func (w *world) followOwnerRunbook() {
	status := w.cluster.caughtUpLeader().archiver.Status()
	if status != nil && status.Ownership.Problem != "" {
		w.require(false, "the leader reports %s", status.Ownership.Problem)
		w.takeOver(w.cluster.cluster)
	}
}

func (w *world) takeOver(cluster string) {
	owner, err := w.repository(w.writerKeys).TakeOver(w.t.Context(), cluster)
	w.logf("takeover: %+v, %v", owner, err)
	if !w.faults.injected {
		nodetest.NoError(w.t, err)
	}
}
