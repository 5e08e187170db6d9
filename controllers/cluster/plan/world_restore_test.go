package plan

import (
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds in-place restores to the simulated cluster (see world_test.go), together with the Job that restores
// and recoveries share.
//
// In a restore, the user confirms the operator's plan, and the operator stops all Pods. A Job then writes the restored
// data, with a new cluster ID, into a standby directory next to the first member's old data. The Pod template lists the
// old cluster ID as abandoned, which makes that member switch to the standby directory (see chooseData). To cancel the
// restore, the operator abandons the new cluster ID instead.
//
// The file checks that:
//
//   - a restore runs only once, and only after its confirmation (patchRestore);
//   - it can be rolled back until the restored member has started (checkRollbackPossible);
//   - two clusters never accept writes at the same time (checkOneCluster).

// restoreState is the part of a world that tracks in-place restores.
type restoreState struct {
	job *jobState
	// jobsFail is true while every Job fails.
	jobsFail bool
	// stateVanished is true while the backups lack the requested state.
	stateVanished bool
	// requests are all requests that were ever confirmed. They may be applied again, for example from Git or Helm
	// history.
	requests []api.RestoreInPlaceSpec
	// startedPlans are the IDs of the plans that the operator has started.
	startedPlans []string
	// replaced are the IDs of the clusters that a restore or a recovery has replaced.
	replaced []string
	// dataLost is true if the user has destroyed volumes of the serving cluster, and may have to restore it.
	dataLost bool
}

// jobState is the Job of a restore or a recovery.
type jobState struct {
	model.Job
	// ordinal selects the volume on which the Job runs.
	ordinal int
	// recovers is true for a recovery, and false for a restore.
	recovers bool
	// claim is the UID of the claim for which the Job was created, and cluster is the ID of the cluster that it writes.
	claim, cluster, image string
}

// standby is a data directory that is on a volume but not in use. replaces is the ID of the cluster whose data it
// replaces once that cluster is abandoned.
type standby struct {
	member, cluster string
	corrupt         bool
	replaces        string
}

// restoreFaults returns the faults that request in-place restores. Other faults occur while those restores run. Each
// fault function receives a Pod ordinal, which most of them ignore, and reports whether the fault was possible.
func restoreFaults() []fault {
	return []fault{
		{"a restore in place", (*world).restoreUnderFaults},
		{"all disks are lost, and restored", (*world).loseAllDisks},
		{"a restore is requested and not confirmed", func(w *world, _ int) bool {
			w.requestRestore()
			return true
		}},
		{"an earlier request is applied again", (*world).repeatRequest},
	}
}

// faultsDuringRestore are faults that apply only while a restore is in progress.
func faultsDuringRestore() []fault {
	return []fault{
		{"Jobs fail, or work again", func(w *world, _ int) bool {
			w.jobsFail = !w.jobsFail
			return true
		}},
		{"the Job is deleted", func(w *world, _ int) bool { return w.deleteJob() }},
		{"the request is removed", func(w *world, _ int) bool {
			w.setRestoreRequest(api.RestoreInPlaceSpec{})
			return true
		}},
		{"an earlier request is applied again", (*world).repeatRequest},
		{"the restore is canceled", (*world).cancelRestore},
		{"the StatefulSet is scaled up manually", (*world).scaleUpByHand},
		{"the first claim is deleted", (*world).deleteFirstClaim},
	}
}

func (w *world) setRestoreRequest(r api.RestoreInPlaceSpec) {
	w.want.InPlace = model.RestoreInPlace{Request: r}
	w.resourceVersion++
}

// requestRestore puts an unconfirmed restore request into the spec, and returns the same request with the confirmation
// added.
func (w *world) requestRestore() api.RestoreInPlaceSpec {
	r := api.RestoreInPlaceSpec{ClusterID: api.ID(w.persisted.ClusterID)}
	r.Branch = w.newID("branch")
	w.setRestoreRequest(r)
	if p := requestedRestore(w.want, Observation{Persisted: w.persisted}); p != nil {
		r.Confirm = p.Plan
	}
	return r
}

func (w *world) confirmRestore() {
	r := w.requestRestore()
	w.requests = append(w.requests, r)
	w.setRestoreRequest(r)
}

// restoreUnderFaults confirms a restore, and lets it run for a while under random faults. The operator crashes in one
// of four reconciles.
func (w *world) restoreUnderFaults(int) bool {
	if w.serving == nil || !w.persisted.Initialized || w.persisted.InPlace.InProgress() {
		return false
	}
	if first := w.claims[0]; first != nil {
		first.noRoomForStandby = w.oneIn(3)
	}
	w.jobsFail = w.oneIn(4)
	w.confirmRestore()

	for range 10 + w.rng.IntN(30) {
		w.tick()
		if w.persisted.InPlace.InProgress() && w.oneIn(6) {
			w.injectFault([][]fault{faultsDuringRestore(), faultsWithoutRestores()}[w.rng.IntN(2)])
		}
		if w.oneIn(12) {
			w.resumeOldOperator()
		}
		w.reconcileOrCrash(w.oneIn(4))
	}
	return true
}

func (w *world) loseAllDisks(n int) bool {
	if w.serving == nil || !w.persisted.Initialized || w.persisted.InPlace.InProgress() {
		return false
	}

	for n, c := range w.claims {
		if c != nil {
			c.terminating = true
			w.deletePod(n)
		}
	}
	w.dataLost = true
	return w.restoreUnderFaults(n)
}

func (w *world) repeatRequest(int) bool {
	if len(w.requests) == 0 {
		return false
	}
	w.setRestoreRequest(w.requests[w.rng.IntN(len(w.requests))])
	return true
}

func (w *world) cancelRestore(int) bool {
	r := w.want.InPlace.Request
	r.Cancel = w.persisted.InPlace.Plan
	w.setRestoreRequest(r)
	return true
}

// scaleUpByHand scales up the StatefulSet, as another client would. After the phase Running, the template may list the
// old cluster as abandoned. The old members that start then give up their data, which is not the operator's fault.
func (w *world) scaleUpByHand(int) bool {
	if w.statefulSet == nil {
		return false
	}
	w.statefulSet.Replicas = max(w.statefulSet.Replicas, w.want.Replicas)
	w.dataLost = w.dataLost || w.persisted.InPlace.Phase != api.PhaseRunning
	return true
}

func (w *world) deleteFirstClaim(int) bool {
	if w.claims[0] == nil {
		return false
	}
	w.claims[0].terminating = true
	w.deletePod(0)
	w.dataLost = true
	return true
}

func (w *world) deleteJob() bool {
	if w.job != nil {
		w.job.Terminating = true
	}
	return w.job != nil
}

// endRestoreFaults ends the faults of Jobs, and deletes a failed Job as the user would.
func (w *world) endRestoreFaults() {
	w.jobsFail = false
	if first := w.claims[0]; first != nil {
		first.noRoomForStandby = false
	}
	if w.job != nil && w.job.Problem != "" {
		w.deleteJob()
	}
}

// restoreLostData requests a restore if the user has destroyed the data of a majority.
func (w *world) restoreLostData() {
	if !w.dataLost || w.persisted.InPlace.InProgress() || w.want.Deleting {
		return
	}

	var left ids
	for _, c := range w.claims {
		if c != nil && !c.corrupt {
			left = append(left, c.member)
			for _, s := range c.standbys {
				left = append(left, s.member)
			}
		}
	}
	if !hasQuorum(w.serving.membership, left) {
		w.confirmRestore()
	}
}

// createJob performs RunJob.
func (w *world) createJob(s Step, a model.RunJob) {
	n := w.ordinal(a.Member)
	allStopped := countExisting(w.pods) == 0 && w.statefulSet != nil && w.statefulSet.Replicas == 0
	if w.job != nil || !allStopped || w.claims[n] == nil {
		return // package act rejects this, too
	}

	j := &jobState{
		Job:     model.Job{Name: "db-restore", UID: w.newID("job"), Key: a.Key},
		ordinal: n,
		claim:   w.claims[n].uid,
		image:   a.Image,
	}
	switch {
	case w.persisted.Recovery.InProgress():
		j.Name = "db-recovery"
		j.recovers = true
		j.cluster = w.persisted.Recovery.NewClusterID
	case w.persisted.InPlace.Cancelable():
		j.cluster = w.persisted.InPlace.NewClusterID
	default:
		w.violation("%s without a restore or a recovery that has begun", s)
		return
	}
	w.job = j
}

// runJob advances the Job, which may finish, fail or be blocked. A successful restore writes a standby directory with
// the only member of a new cluster.
func (w *world) runJob() {
	j := w.job
	if j == nil {
		return
	}

	c := w.claims[j.ordinal]
	switch {
	case w.persisted.InPlace == nil && !j.recovers: // the status was lost, and with it the restore's parameters
	case w.oneIn(2): // the Job makes no progress in this iteration
	case j.Terminating:
		w.job = nil
	case j.Succeeded || j.Failed: // the Job has ended, and stays until it is deleted
	case c == nil || c.uid != j.claim || c.isLost() || c.isEmpty():
		j.Blocked = "no volume"
	case !w.canSchedule(j.ordinal):
		j.Blocked = "Unschedulable"
	case isBroken(j.image):
		j.Blocked = "ImagePullBackOff"
	case w.jobsFail:
		j.Blocked = ""
		j.Problem = "the backup is damaged"
		j.Failed = true
	case w.stateVanished:
		j.Problem = "the location does not have the requested time"
		j.Failed = true
		j.NoSuchState = true
	case c.noRoomForStandby:
		j.Blocked = ""
		j.Problem = "no space left"
		j.FullVolumeBytes = c.capacity.Value()
	default:
		j.Job = model.Job{Name: j.Name, UID: j.UID, Key: j.Key, Succeeded: true}
		if j.recovers {
			w.runRecoveryJob(c, j.cluster)
		} else if c.cluster != j.cluster {
			w.writeStandby(c, j.cluster)
		}
	}
}

// writeStandby writes the result of a restore to the volume c: a standby directory with the only member of the given
// cluster. It replaces the result of an earlier attempt.
func (w *world) writeStandby(c *claimState, cluster string) {
	if g := w.group(cluster); g != nil && g.openToClients {
		w.violation("cluster %s is restored again after it has served clients", cluster)
	}

	member := admin.Member{ID: w.newID("m"), Name: w.names[0], Suffrage: admin.SuffrageVoter}
	c.standbys = slices.DeleteFunc(c.standbys, func(s standby) bool { return s.cluster == cluster })
	c.standbys = append(c.standbys, standby{
		member:   member.ID,
		cluster:  cluster,
		replaces: w.persisted.InPlace.OldClusterID,
	})

	w.groups = slices.DeleteFunc(w.groups, func(g *group) bool { return g.id == cluster })
	w.groups = append(w.groups, &group{
		id:         cluster,
		term:       1,
		minor:      minorIn(w.persisted.ClusterVersion + ".0"),
		membership: &Membership{Index: 1, Committed: true, Members: []admin.Member{member}},
	})
}

// chooseData simulates how a starting member chooses its data directory. It keeps its data unless that cluster is
// abandoned. Otherwise it switches to a standby directory that replaces an abandoned cluster, or else starts empty.
func (c *claimState) chooseData(abandoned []string) {
	isCurrent := func(s standby) bool { return s.cluster != "" && !slices.Contains(abandoned, s.cluster) }
	own := standby{member: c.member, cluster: c.cluster, corrupt: c.corrupt}
	next := slices.IndexFunc(c.standbys, func(s standby) bool {
		return isCurrent(s) && slices.Contains(abandoned, s.replaces)
	})

	switch {
	case isCurrent(own):
		return
	case next >= 0:
		// Swap the two directories. The old data becomes the standby that takes over if the restore is canceled.
		own.replaces = c.standbys[next].cluster
		own, c.standbys[next] = c.standbys[next], own
	case own.cluster != "": // the data is abandoned, and nothing replaces it
		own = standby{}
	default: // the member has not joined any cluster yet
		return
	}

	c.member = own.member
	c.cluster = own.cluster
	c.corrupt = own.corrupt
	c.removed = false
	c.caughtUp = own.cluster != ""
}

// patchRestore records the next phase of a restore, as package act does.
func (w *world) patchRestore(next *api.RestoreInPlaceStatus) {
	if !w.persisted.InPlace.InProgress() {
		confirms := func(r api.RestoreInPlaceSpec) bool { return r.Confirm == next.Plan }
		if !slices.ContainsFunc(w.requests, confirms) || slices.Contains(w.startedPlans, next.Plan) {
			w.violation("restore %s begins without a confirmation, or for the second time", next.Plan)
		}
		w.startedPlans = append(w.startedPlans, next.Plan)
	}
	w.persisted.InPlace = next
	w.tally.events["restore "+string(next.Phase)]++

	if current, abandoned := next.Clusters(); current != "" {
		w.switchCluster(current, abandoned)
	}

	if next.Phase == api.PhaseCleaningUp {
		w.replaced = append(w.replaced, next.OldClusterID)
		w.serving = w.group(next.NewClusterID)
		if w.serving.term == 1 { // writeStandby sets term 1, and the member's first election raises it
			w.violation("the old data is given up before the restored member has started")
		}
	}
}

// switchCluster sets the cluster ID to current and abandons the other cluster, which changes the Pod template.
func (w *world) switchCluster(current, abandoned string) {
	others := slices.DeleteFunc(slices.Clone(w.persisted.AbandonedClusters),
		func(id string) bool { return id == current || id == abandoned })
	w.persisted.ClusterID, w.persisted.AbandonedClusters = current, append(others, abandoned)
	w.template(w.newID("r"), slices.Contains(w.badRevisions, w.revision))
}

// checkRollbackPossible checks that the old cluster keeps the volumes of a quorum when step s deletes a claim.
func (w *world) checkRollbackPossible(s Step, deleted *claimState) {
	var kept ids
	for _, c := range w.claims {
		if c != nil && c != deleted && !c.terminating {
			kept = append(kept, c.member)
		}
	}
	if !hasQuorum(w.serving.membership, kept) && !w.dataLost {
		w.violation("%s makes a rollback impossible", s)
	}
	w.tally.events["restore on a new volume"]++
}

// checkOneCluster checks that at most one cluster accepts writes, and that no member of a replaced cluster is running.
func (w *world) checkOneCluster() {
	writable := 0
	for _, g := range w.groups {
		if g.openToClients && g.leader != "" {
			writable++
		}
		if slices.Contains(w.replaced, g.id) && len(w.healthyMembers(g)) > 0 {
			w.violation("a member of the replaced cluster %s runs", g.id)
		}
	}
	if writable > 1 {
		w.violation("%d clusters accept writes", writable)
	}
}

// needsStatus reports whether only the status records which data is current. If such a status were lost, the user would
// have to decide, so the simulation does not lose it. That is the case if the user has destroyed data, if the Pod
// template abandons the serving cluster, or if a restore or a recovery has left another cluster's data on a volume.
func (w *world) needsStatus() bool {
	ofOtherGroup := func(c *claimState) bool {
		return c != nil && (len(c.standbys) > 0 || (c.cluster != "" && c.cluster != w.serving.id))
	}
	abandons := w.statefulSet != nil && slices.Contains(w.statefulSet.AbandonedClusters, w.serving.id)
	hadOtherGroup := len(w.startedPlans) > 0 || len(w.replaced) > 0
	return w.dataLost || abandons || (hadOtherGroup && slices.ContainsFunc(w.claims[:], ofOtherGroup))
}
