package backup_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

// This file is the oracle of TestModel (model_test.go), a randomized test that runs simulated clusters against an
// in-memory bucket. A world is one run with one seed. It records every state that each cluster passes through, and the
// states of one cluster run form a history.
//
// w.cluster is the cluster under test, and w.cluster.cluster is its ID. w.neighbor is an unrelated cluster in the same
// bucket, and w.genuine lists the histories that are not forged. A catalog.Point selects what to restore. A branch's ID
// has the form CLUSTER-NUMBER. w.chance(n) is true in one of n cases.
//
// A restore is correct if it returns one of those states, and reports that state's revision and time. Before the first
// injected fault, every restore must succeed. Afterwards a restore may fail, but it must still never return a wrong
// state.

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// requireFault reports a failure that is only acceptable after an injected fault. It fails the test if no fault has
// been injected yet.
func (w *world) requireFault(format string, args ...any) {
	if !w.faults.happened {
		w.t.Fatalf("no fault was injected, but "+format, args...)
	}
}

// checkAndRecordPruning removes the pruned backups from the model. Pruning must never delete newest, or a backup of
// another schedule. Without faults, it must delete exactly the schedule's backups before the last keep.Count.
func (w *world) checkAndRecordPruning(pruned []string, newest format.Manifest, keep prune.Keep) {
	inSchedule := func(m format.Manifest) bool { return m.Schedule != "" && m.Schedule == newest.Schedule }
	want := slices.DeleteFunc(slices.Clone(w.backups), func(m format.Manifest) bool { return !inSchedule(m) })
	want = want[:max(len(want)-keep.Count, 0)]

	w.backups = slices.DeleteFunc(w.backups, func(m format.Manifest) bool {
		isPruned := slices.Contains(pruned, m.Name)
		isExpired := slices.ContainsFunc(want, func(other format.Manifest) bool { return other.Name == m.Name })
		if isPruned && (!inSchedule(m) || m.Name == newest.Name) {
			w.t.Fatalf("backup %s was pruned, but it is the newest backup or belongs to another schedule", m.Name)
		}
		if isPruned != isExpired {
			w.requireFault("backup %s: pruned = %t, want %t", m.Name, isPruned, isExpired)
		}
		return isPruned
	})
}

// restoreAndCheck restores p, and checks the result against the model. The restore may only fail after an injected
// fault, and the error is then returned.
func (w *world) restoreAndCheck(p catalog.Point) (*kv.Store, restore.Result, error) {
	into := w.newLoader()
	from := w.repository(w.readerKeys)
	if route, err := from.FindRoute(w.t.Context(), p); err == nil { // errors are checked below
		nodetest.NoError(w.t, route.CheckInvariants())
	}

	done, err := restore.Into(w.t.Context(), from, into, restore.Request{Point: p, Scratch: noRoom})
	if err != nil {
		w.logf("the restore of %+v failed: %v", p, err)
		w.totals.refused.Add(1)
		w.requireFault("the restore of %+v failed: %v", p, err)
		return nil, done, err
	}

	got, err := readState(into.Store)
	nodetest.NoError(w.t, err)
	got.revision = done.Revision
	w.logf("restore of %+v has branch %s as of %s, %v", p, done.Branch, done.Time.Format("04:05.000"), got)

	if problem := w.findRestoreError(p, done, got); problem != "" {
		w.t.Fatalf("the restore of %+v %s\nresult %+v\nstate %v", p, problem, done, got)
	}
	w.totals.exact.Add(1)
	return into.Store, done, nil
}

// findRestoreError describes what is wrong with the restored state got, or returns "" if it is correct.
func (w *world) findRestoreError(p catalog.Point, done restore.Result, got *state) string {
	cluster, _, _ := strings.Cut(done.Branch, "-")
	switch {
	case w.neighbor != nil && cluster == w.neighbor.cluster:
		return "has the state of an unrelated cluster"
	case p.Branch == "" && p.Backup == "" && cluster != p.Cluster && !w.bucket.hasOwned(cluster):
		return "has the state of a cluster that has never owned the location"
	case p.Revision != 0 && done.Revision != p.Revision, !p.Time.IsZero() && !done.Time.Equal(p.Time):
		return "reports a different revision or time than requested"
	case p.Branch != "" && done.Branch != p.Branch:
		return "reports a different branch than requested"
	case done.SignaturesVerified != (w.signingKeyFile != ""):
		return "misreports its signatures"
	case !got.hasValidLeases():
		return "has the wrong leases"
	// Every restored lease must be non-renewable.
	case len(got.nonRenewable) != len(got.leases):
		return "has a lease that can be renewed"
	}

	// After a rollback, or with a copy of the cluster, several histories share a cluster ID. The state is correct if it
	// matches any one of them.
	problem := "has a state that the cluster never had"
	for _, h := range w.genuine {
		if h.cluster != cluster || !slices.ContainsFunc(h.states, got.hasKeysOf) {
			continue
		}
		if problem = w.compareWithHistory(h, p, done.Time, got); problem == "" {
			break
		}
	}
	return problem
}

// compareWithHistory checks the roles and the time of a restored state against h, a history that contains the restored
// keys. It returns "" if they are correct.
func (w *world) compareWithHistory(h *history, p catalog.Point, reported time.Time, got *state) string {
	// A state fits if it has both the restored keys and the restored roles. A restore to a revision is less strict:
	// role changes do not create revisions, so it may return the roles of a later state.
	fits := got.hasDataOf
	if p.Revision != 0 {
		fits = func(s *state) bool { return s.revision >= got.revision && slices.Equal(got.roles, s.roles) }
	}
	if !slices.ContainsFunc(h.states, fits) {
		return "has roles that the cluster never had with its keys"
	}
	// The remaining checks depend on the time, which is meaningless if a member trusted a wrong clock.
	if w.faults.timeMayBeWrong(reported) {
		return ""
	}

	// A restore to a time must return a state that was current then. The archiver needs a moment to read the state for
	// a second, so a state from up to MarkTolerance later is acceptable too.
	if !p.Time.IsZero() && !slices.ContainsFunc(h.during(p.Time, p.Time.Add(format.MarkTolerance)), fits) {
		return fmt.Sprintf("differs from the state at that time, %v", h.during(p.Time, p.Time))
	}
	// Every restore reports the time of its state, and must include all writes from before that time.
	for _, s := range h.states {
		if s.reachedAt.Before(reported) && s.revision > got.revision {
			return fmt.Sprintf("lacks a write from before its reported time, %v", s)
		}
	}
	return ""
}

// hasKeysOf reports whether both states have the same revision and keys. It ignores leases and roles.
func (s *state) hasKeysOf(other *state) bool {
	return s.revision == other.revision && maps.Equal(s.keys, other.keys)
}

// hasDataOf is like hasKeysOf, but also compares the roles.
func (s *state) hasDataOf(other *state) bool {
	return s.hasKeysOf(other) && slices.Equal(s.roles, other.roles)
}

// hasValidLeases reports whether every lease that a key refers to exists, and every lease has its original TTL. A lease
// that ended before it was archived gets unknownTTL instead.
func (s *state) hasValidLeases() bool {
	const unknownTTL = 60 // as in package restore
	for id, ttl := range s.leases {
		if ttl != ttlOf(id) && ttl != unknownTTL {
			return false
		}
	}
	for _, v := range s.keys {
		if v.lease != 0 && s.leases[v.lease] == 0 {
			return false
		}
	}
	return true
}

// checkRandomRestore restores a random point. Before the first fault, it chooses a point that must be restorable.
// Afterwards, it chooses any point.
func (w *world) checkRandomRestore() {
	p := catalog.Point{Cluster: pick(w, []string{w.firstCluster, w.cluster.cluster})}
	if w.faults.happened {
		w.restoreAndCheck(w.anyPoint(p))
		return
	}
	if w.neighbor == nil && w.chance(2) {
		p.Cluster = ""
	}

	// Wait until the last write is archived, along with the timestamps of all earlier seconds.
	w.waitForArchive()
	last := w.cluster.last()
	oldest := w.oldestRestorable()
	// The times in [from, until) must be restorable. The range starts at a whole second safely after the oldest state.
	// It ends at the last change of a key, because an idle cluster uploads the later seconds only once a minute.
	lastChange := slices.IndexFunc(w.cluster.states, last.hasKeysOf)
	from := oldest.reachedAt.Add(2 * time.Second).Truncate(time.Second)
	until := w.cluster.states[lastChange].reachedAt

	// Restore a backup, a revision, a time, or the newest state.
	dice := w.rand.IntN(4)
	switch {
	case dice == 0 && len(w.backups) > 0:
		p.Backup = pick(w, w.backups).Name
	case dice == 1:
		p.Revision = oldest.revision + w.rand.Int64N(last.revision-oldest.revision+1)
		// The revision of a switchover is in two histories, so a restore asks for the branch.
		if promoted := w.cluster.members[0].store.Standby(); p.Revision == int64(promoted.Adopted) {
			p = catalog.Point{Branch: format.BranchID(w.cluster.cluster, 1), Revision: p.Revision}
		}
	case dice == 2 && from.Before(until):
		p.Time = from.Add(w.between(0, until.Sub(from))).Truncate(time.Second)
	default:
		if !w.restoresLastState(p) {
			w.t.Fatalf("no fault was injected, but the restore did not return the current state %v", last)
		}
		return
	}
	w.restoreAndCheck(p)
}

// oldestRestorable returns the time and revision of the oldest state that pruning must have kept. That is the oldest
// remaining scheduled backup, or without a schedule, the start of the leader's retention period.
func (w *world) oldestRestorable() *state {
	if i := slices.IndexFunc(w.backups, func(m format.Manifest) bool { return m.Schedule != "" }); i >= 0 {
		return &state{reachedAt: w.backups[i].Finished, revision: w.backups[i].Revision}
	}
	return w.oldestPromised()
}

// anyPoint randomly adds a branch, revision, time or backup from any history to p. The result need not exist, and in
// one of five cases it asks for the newest state.
func (w *world) anyPoint(p catalog.Point) catalog.Point {
	h := pick(w, w.genuine)
	if w.chance(3) && (w.neighbor == nil || h != w.neighbor.history) {
		p = catalog.Point{Branch: format.BranchID(h.cluster, 1+w.rand.IntN(2))}
	}

	switch w.rand.IntN(5) {
	case 0:
		p.Revision = pick(w, h.states).revision
	case 1, 2:
		p.Time = w.began.Add(w.between(0, time.Since(w.began))).Truncate(time.Second)
	case 3:
		if len(w.backups) > 0 {
			p.Backup = pick(w, w.backups).Name
		}
	}
	return p
}

// restoresLastState reports whether restoring p returns the cluster's current state.
func (w *world) restoresLastState(p catalog.Point) bool {
	store, done, err := w.restoreAndCheck(p)
	if err != nil {
		return false
	}

	got, err := readState(store)
	nodetest.NoError(w.t, err)
	got.revision = done.Revision
	return got.hasDataOf(w.cluster.last())
}

// healthyStatus returns the leader's archive status. healthy is true if the leader reports no problem, and there is
// also no injected problem that the leader may not have noticed yet.
func (w *world) healthyStatus() (status *admin.Archive, healthy bool) {
	status = w.cluster.caughtUpLeader().archiver.Status()
	reportsHealthy := status != nil && status.Problem == "" && !status.NeedsBackup
	return status, reportsHealthy && !w.faults.harmed && w.bucket.isFaultFree()
}

// checkStatus checks that the revision that a healthy leader reports as archived can be restored.
func (w *world) checkStatus() {
	status, healthy := w.healthyStatus()
	if !healthy {
		return
	}

	_, done, err := w.restoreAndCheck(catalog.Point{Cluster: w.cluster.cluster})
	if err != nil || done.Branch != status.Branch || done.Revision < status.Revision {
		w.t.Fatalf("restore = %+v, %v, want the branch and at least the revision of the leader's status %+v",
			done, err, status)
	}
}

// checkRecovery ends all faults, and checks that new writes become restorable.
func (w *world) checkRecovery() {
	w.logf("the faults end")
	w.stopOthers()
	w.retainBytes.Store(1 << 30)
	w.bucket.change(func() { w.bucket.nextPut = putFault{} })
	pause(time.Until(w.bucket.unreachableUntil))

	// The leader does not verify old objects again, so a flipped bit is only repaired by another backup.
	if w.faults.flipped {
		w.backUpAndPrune()
	}

	// In the worst case, the leader waits for a stopped copy's branch to stop growing, and then for its backup retry
	// delay.
	const rounds = 12
	for range rounds {
		w.write(w.cluster)
		w.waitForArchive()
		if w.restoresLastState(catalog.Point{Cluster: w.cluster.cluster}) {
			return
		}
		w.requireFault("the restore did not return the current state %v", w.cluster.last())
		w.followOwnerRunbook()
		pause(time.Minute)
	}
	w.t.Fatalf("%d minutes after the last fault, %v cannot be restored; the leader reports %+v",
		rounds, w.cluster.last(), w.cluster.caughtUpLeader().archiver.Status())
}
