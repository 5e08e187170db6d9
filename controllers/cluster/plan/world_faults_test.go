package plan

import (
	"slices"
	"strconv"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the basic faults that TestRandomWorlds injects into the simulated cluster (see world_test.go), and
// endFaults, which ends all faults. A fault is anything that the planner must react to, including spec changes.
//
// Most methods here have the signature of fault.inject: n is the ordinal of the affected Pod, and the result is false
// if the fault is not possible now. A fault that changes the spec increments resourceVersion, as the API server would.
// w.serving is the Raft group that serves clients, and is nil until the cluster has been created.

// fault is an event in the simulated cluster that the planner must handle. The basic faults never destroy the data of a
// majority. inject applies the fault, to the Pod with ordinal n if it affects a single Pod, and reports whether the
// fault was possible at this moment.
type fault struct {
	name   string
	inject func(w *world, n int) bool
}

// faults returns all faults. Each entry is picked with equal probability, so a fault that is listed twice is twice as
// frequent.
func faults() []fault {
	return slices.Concat(
		faultsWithoutRestores(), restoreFaults(), incidentFaults(), recoveryFaults(), attributeFaults(),
		upgradeBackupFaults(),
	)
}

func faultsWithoutRestores() []fault {
	return slices.Concat(basicFaults(), healthFaults(), upgradeFaults())
}

// basicFaults are the faults with which the seeds in TestEarlierFailures were found. Changing the list changes the
// worlds that these seeds produce.
func basicFaults() []fault {
	return []fault{
		{"the replica count changes", (*world).changeReplicas},
		{"the replica count changes", (*world).changeReplicas},
		{"the template changes", func(w *world, _ int) bool {
			w.setGoodTemplate()
			return true
		}},
		{"the version changes", (*world).changeVersion},
		{"the version changes", (*world).changeVersion},
		{"a bad template", func(w *world, _ int) bool {
			w.setBadTemplate()
			return true
		}},
		{"larger volumes", (*world).growVolumes},
		{"storage.size is rolled back", (*world).rollBackSize},
		{"volumes cannot be expanded, or can again", func(w *world, _ int) bool {
			w.expansionRejected = !w.expansionRejected
			return true
		}},
		{"a disk fills", (*world).fillDisk},
		{"another StorageClass", (*world).changeClass},
		{"a node is powered off, or on again", (*world).togglePower},
		{"two nodes are off, and one returns", (*world).loseTwoNodes},
		{"a power cut, after which one node is late", (*world).cutPower},
		{"the operator is older than the image, or catches up", (*world).setOperatorVersion},
		{"a member is to be replaced", (*world).requestReplacement},
		{"a Pod is deleted", (*world).deletePod},
		{"a disk is lost", (*world).loseDisk},
		{"a disk is lost", (*world).loseDisk},
		{"a disk is damaged", (*world).corruptDisk},
		{"a Pod is unreachable, or reachable again", func(w *world, n int) bool {
			w.unreachable[n] = !w.unreachable[n]
			return true
		}},
		{"a claim is deleted", (*world).deleteClaimOfRunningPod},
		{"the StatefulSet is scaled down manually", (*world).scaleDownByHand},
		{"hibernation", (*world).hibernate},
		{"the status is lost", (*world).loseStatus},
		{"an object is deleted", (*world).deleteObject},
		{"housekeeping is rejected, or accepted again", (*world).toggleRejectedAction},
		{"new objects are refused, or accepted again", (*world).toggleRefusedKind},
		{"a claim with wrong owners or labels", func(w *world, n int) bool {
			if w.claims[n] != nil {
				w.claims[n].wrongMetadata = true
			}
			return w.claims[n] != nil
		}},
		{"a user edits the template", (*world).editTemplate},
		{"paused, or resumed", func(w *world, _ int) bool {
			w.want.Paused = !w.want.Paused
			w.resourceVersion++
			return true
		}},
		{"the RaftCluster is deleted", (*world).deleteRaftCluster},
	}
}

// injectFault injects one random fault from all.
func (w *world) injectFault(all []fault) {
	f := all[w.rng.IntN(len(all))]
	n := w.rng.IntN(max(1, countExisting(w.pods)))
	if !w.want.Deleting && f.inject(w, n) {
		w.tally.faults[f.name]++
		w.logf("    fault: %s (%d)", f.name, n)
	}
}

func (w *world) changeReplicas(int) bool {
	w.want.Replicas = []int32{1, 3, 5, 7}[w.rng.IntN(4)]
	w.resourceVersion++
	return true
}

// template changes the Pod template in the spec to the one named revision. If bad is true, its Pods never start.
func (w *world) template(revision string, bad bool) {
	if bad {
		w.badRevisions = append(w.badRevisions, revision)
	}
	w.revision, w.objectsOutdated = revision, true
	w.resourceVersion++
}

// setGoodTemplate puts a new, working Pod template into the spec.
func (w *world) setGoodTemplate() { w.template(w.newID("r"), false) }

// setBadTemplate puts a new Pod template into the spec, whose Pods never start.
func (w *world) setBadTemplate() { w.template(w.newID("r"), true) }

// changeVersion changes the version in the spec by up to two minor versions in either direction, so the operator must
// sometimes reject it. One in six of the new images does not start.
func (w *world) changeVersion(int) bool {
	current := w.minor
	if newest, ok := w.newestVersion(); ok {
		current = newest
	}
	w.setVersion(max(0, current+w.rng.IntN(5)-2))
	w.template(w.newID("r"), w.oneIn(6))
	return true
}

// setVersion sets the minor version of the image in the spec.
func (w *world) setVersion(minor int) {
	w.minor = minor
	w.want.Version = tagOf(minor)
	w.want.Image = image(tagOf(minor))
}

func (w *world) deletePod(n int) bool {
	if w.pods[n] == nil {
		return false
	}
	w.pods[n].terminating = true
	return true
}

// loseDisk deletes Pod n and its claim, so that the member comes back with an empty disk.
func (w *world) loseDisk(n int) bool {
	if !w.canLoseDisk() || w.pods[n] == nil {
		return false
	}
	w.pods[n].terminating, w.claims[n].terminating = true, true
	return true
}

func (w *world) corruptDisk(n int) bool {
	if !w.canLoseDisk() || w.pods[n] == nil || w.serving == nil {
		return false
	}
	w.claims[n].corrupt = true
	return true
}

// deleteClaimOfRunningPod deletes only the claim. The member keeps its data until its Pod stops.
func (w *world) deleteClaimOfRunningPod(n int) bool {
	if !w.canLoseDisk() || w.pods[n] == nil || w.serving == nil {
		return false
	}
	w.claims[n].terminating = true
	return true
}

// scaleDownByHand scales the StatefulSet down behind the operator's back.
func (w *world) scaleDownByHand(int) bool {
	if w.statefulSet == nil || w.statefulSet.Replicas < 2 || w.serving == nil {
		return false
	}
	w.statefulSet.Replicas = int32(w.rng.IntN(int(w.statefulSet.Replicas)))
	return true
}

// hibernate sets the replica count to zero. It declines half of the time, to make hibernation rarer than other faults.
func (w *world) hibernate(int) bool {
	if w.serving == nil || w.oneIn(2) {
		return false
	}
	w.want.Replicas = 0
	w.resourceVersion++
	return true
}

// loseStatus clears the status, as if the RaftCluster had been recreated from its manifest while the members kept
// running.
func (w *world) loseStatus(int) bool {
	if w.serving == nil || w.needsStatus() {
		return false
	}
	w.persisted = model.PersistedState{}
	w.want.UID += "+"
	w.job = nil
	w.resourceVersion++
	return true
}

// deleteObject deletes the PodDisruptionBudget or the StatefulSet. The Pods keep running.
func (w *world) deleteObject(int) bool {
	if w.statefulSet == nil {
		return false
	}
	if w.oneIn(2) {
		w.minAvailable = nil
	} else {
		w.statefulSet = nil
	}
	w.objectsOutdated = true
	return true
}

// deleteRaftCluster starts the deletion of the RaftCluster, which runGarbageCollector completes. It declines two times
// out of three, to make this fault rare.
func (w *world) deleteRaftCluster(int) bool {
	if w.serving == nil || w.needsStatus() || !w.oneIn(3) {
		return false
	}
	w.want.Deleting, w.deletionIterations = true, 4
	w.resourceVersion++
	return true
}

// canLoseDisk reports whether the cluster can lose one disk without losing committed data. That requires at least three
// voters, all of them running with intact data, and neither a joint configuration nor a claim deletion in progress.
func (w *world) canLoseDisk() bool {
	g := w.currentGroup()
	if g == nil {
		return w.serving == nil
	}

	voters := 0
	for _, e := range g.membership.Members {
		if votesInNew(e) {
			voters++
		}
	}

	if g.membership.Joint || voters < 3 {
		return false
	}

	for _, c := range w.claims {
		if c != nil && c.terminating {
			return false
		}
	}

	up := w.healthyMembers(g)
	isDownVoter := func(e admin.Member) bool { return votesInNew(e) && !up.has(e.ID) }
	return !slices.ContainsFunc(g.membership.Members, isDownVoter)
}

// revertVersion reverts a rejected version in the spec, as the user would. It chooses the newest version that the
// cluster already uses.
func (w *world) revertVersion() {
	newest := 0
	if w.serving != nil {
		newest = w.serving.minor
	}
	for _, v := range w.observe().seen.RunningVersions() {
		newest = max(newest, int(v.Minor()))
	}
	if w.want.Version == tagOf(newest) {
		return // already done; the image may still be queued
	}

	w.setVersion(newest)
	w.setGoodTemplate()
}

// endFaults ends all temporary faults, and corrects a spec that can never be reached, as the user would. Lost and
// corrupt disks stay that way, because replacing their members is the operator's job.
func (w *world) endFaults() {
	w.endRestoreFaults()
	w.endIncidents()
	w.blocking = model.BlockingCluster{}
	w.want.OperatorVersion = "" // an operator without a version supports every cluster version
	w.rejectedAction = nil
	w.refusedKind = ""
	w.unreachable, w.expansionRejected = [maxPods]bool{}, false
	if slices.Contains(w.badRevisions, w.revision) {
		w.setGoodTemplate()
	}
	if w.revision == w.slowRevision {
		w.template(w.newID("faster"), false)
	}

	for _, c := range w.claims {
		if c != nil {
			c.nodeLostAt = time.Time{}
			c.impairment = unimpaired
		}
	}
	if !providesVolumes(w.want.Class) {
		w.want.Class = "fast"
	}
	if !providesVolumes(w.want.AttributesClass) {
		w.want.AttributesClass = "gold"
	}

	w.want.Paused = false
	if w.want.Replicas == 0 {
		w.want.Replicas = 3
	}
	if slices.ContainsFunc(w.claims[:], func(c *claimState) bool { return c != nil && c.terminating }) {
		w.want.Replicas = max(w.want.Replicas, 3) // the status asks the user to do this
	}
	if w.want.Replicas < 3 {
		w.want.ReplaceMember = "" // no member can be replaced with fewer than three voters
	}

	w.resourceVersion++
	w.logf("    healed: replicas %s", strconv.Itoa(int(w.want.Replicas)))
}

// requestReplacement requests the replacement of member n, as the user would.
func (w *world) requestReplacement(n int) bool {
	c := w.claims[n]
	if c == nil || c.member == "" {
		return false
	}
	w.want.ReplaceMember = c.member
	w.resourceVersion++
	return true
}

// editTemplate simulates a kubectl patch of the StatefulSet's template.
func (w *world) editTemplate(int) bool {
	if w.statefulSet == nil {
		return false
	}
	w.statefulSet.Revision = w.newID("edited")
	w.statefulSet.Edited = true
	w.objectsOutdated = true
	return true
}
