package plan

import (
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// restoreState is what a world knows about restores in place.
type restoreState struct {
	job *jobState
	// jobsFail is true while every Job fails.
	jobsFail bool
	// stateVanished is true while the backups lack the requested state.
	stateVanished bool
	// requests are all that were ever confirmed, as Git or Helm's history would keep them.
	requests []api.RestoreInPlaceSpec
	// begun are the plans that the operator has begun.
	begun []string
	// replaced are the groups that a restore has replaced.
	replaced []string
	// dataLost reports that a person has destroyed volumes of the serving group, and may have to restore it.
	dataLost bool
}

// jobState is the Job of a restore or a recovery.
type jobState struct {
	Job
	// ordinal selects the volume on which it runs.
	ordinal               int
	recovers              bool
	claim, cluster, image string
}

// standby is the data of a member that is not in use on its volume.
type standby struct {
	member, cluster string
	corrupt         bool
	replaces        string
}

// restoreFaults request restores in place. Other faults occur while they run.
func restoreFaults() []fault {
	return []fault{
		{"a restore in place", (*world).restoreUnderFaults},
		{"all disks are lost, and restored", (*world).loseAllDisks},
		{"a restore is requested and not confirmed", func(w *world, _ int) bool { w.requestRestore(); return true }},
		{"an earlier request is applied again", (*world).repeatRequest},
	}
}

// faultsOfRestore need a restore in progress.
func faultsOfRestore() []fault {
	return []fault{
		{"Jobs fail, or work again", func(w *world, _ int) bool { w.jobsFail = !w.jobsFail; return true }},
		{"the Job is deleted", func(w *world, _ int) bool { return w.deleteJob() }},
		{"the request is removed", func(w *world, _ int) bool { w.setRequest(api.RestoreInPlaceSpec{}); return true }},
		{"an earlier request is applied again", (*world).repeatRequest},
		{"the restore is canceled", (*world).cancelRestore},
		{"the StatefulSet is raised", (*world).raiseByHand},
		{"the first claim is deleted", (*world).deleteFirstClaim},
	}
}

func (w *world) setRequest(r api.RestoreInPlaceSpec) {
	w.want.InPlace = RestoreInPlace{Request: r}
	w.resourceVersion++
}

// requestRestore requests a new restore, and returns the request with its confirmation.
func (w *world) requestRestore() api.RestoreInPlaceSpec {
	r := api.RestoreInPlaceSpec{ClusterID: api.ID(w.persisted.ClusterID)}
	r.Branch = w.id("branch")
	w.setRequest(r)
	if p := requestedRestore(w.want, Observation{Persisted: w.persisted}); p != nil {
		r.Confirm = p.Plan
	}
	return r
}

func (w *world) confirmRestore() {
	r := w.requestRestore()
	w.requests = append(w.requests, r)
	w.setRequest(r)
}

// restoreUnderFaults confirms a restore, and lets it run for a while. The operator is killed in every fourth step.
func (w *world) restoreUnderFaults(int) bool {
	if w.serving == nil || !w.persisted.Initialized || w.persisted.InPlace.InProgress() {
		return false
	}
	if first := w.claims[0]; first != nil {
		first.crowded = w.rng.IntN(3) == 0
	}
	w.jobsFail = w.rng.IntN(4) == 0
	w.confirmRestore()

	for range 10 + w.rng.IntN(30) {
		w.tick()
		if w.persisted.InPlace.InProgress() && w.rng.IntN(6) == 0 {
			w.injectFault([][]fault{faultsOfRestore(), faultsWithoutRestores()}[w.rng.IntN(2)])
		}
		if w.rng.IntN(12) == 0 {
			w.resumeOldOperator()
		}
		w.operate(w.rng.IntN(4) == 0)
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
	w.setRequest(w.requests[w.rng.IntN(len(w.requests))])
	return true
}

func (w *world) cancelRestore(int) bool {
	r := w.want.InPlace.Request
	r.Cancel = w.persisted.InPlace.Plan
	w.setRequest(r)
	return true
}

// raiseByHand starts all Pods. With a template that abandons their cluster, the old members give up their data.
func (w *world) raiseByHand(int) bool {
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

// healRestore ends the faults of Jobs, as a person would.
func (w *world) healRestore() {
	w.jobsFail = false
	if first := w.claims[0]; first != nil {
		first.crowded = false
	}
	if w.job != nil && w.job.Problem != "" {
		w.deleteJob()
	}
}

// restoreLostData restores a cluster whose majority a person has destroyed.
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
func (w *world) createJob(s Step, a RunJob) {
	n := w.ordinal(a.Member)
	if w.job != nil || count(w.pods) > 0 || w.statefulSet == nil || w.statefulSet.Replicas > 0 || w.claims[n] == nil {
		return // package act rejects this, too
	}

	j := &jobState{
		Job:     Job{Name: "db-restore", UID: w.id("job"), Key: a.Key},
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

// runJob lets the Job end. A restore writes a standby with the only member of a new group.
func (w *world) runJob() {
	j := w.job
	if j == nil {
		return
	}

	c := w.claims[j.ordinal]
	switch {
	case (w.persisted.InPlace == nil && !j.recovers) || w.rng.IntN(2) == 0:
	case j.Terminating:
		w.job = nil
	case j.Succeeded || j.Failed:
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
	case c.crowded:
		j.Blocked = ""
		j.Problem = "no space left"
		j.FullVolumeBytes = c.capacity.Value()
	default:
		j.Job = Job{Name: j.Name, UID: j.UID, Key: j.Key, Succeeded: true}
		if j.recovers {
			w.runRecoveryJob(c, j.cluster)
		} else if c.cluster != j.cluster {
			w.writeStandby(c, j.cluster)
		}
	}
}

func (w *world) writeStandby(c *claimState, cluster string) {
	if g := w.group(cluster); g != nil && g.openToClients {
		w.violation("cluster %s is restored again after it has served clients", cluster)
	}

	member := admin.Member{ID: w.id("m"), Name: w.names[0], Suffrage: admin.SuffrageVoter}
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

// chooseData does what a member does with its volume at its start.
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
		own.replaces = c.standbys[next].cluster
		own, c.standbys[next] = c.standbys[next], own
	case own.cluster != "":
		own = standby{}
	default:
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
		if !slices.ContainsFunc(w.requests, confirms) || slices.Contains(w.begun, next.Plan) {
			w.violation("restore %s begins without a confirmation, or for the second time", next.Plan)
		}
		w.begun = append(w.begun, next.Plan)
	}
	w.persisted.InPlace = next
	w.tally.events["restore "+string(next.Phase)]++

	if current, abandoned := next.Clusters(); current != "" {
		w.switchCluster(current, abandoned)
	}

	if next.Phase == api.PhaseCleaningUp {
		w.replaced = append(w.replaced, next.OldClusterID)
		w.serving = w.group(next.NewClusterID)
		if w.serving.term == 1 {
			w.violation("the way back is given up before the restored member has started")
		}
	}
}

// switchCluster makes one cluster the current one and abandons another, which changes the Pod template.
func (w *world) switchCluster(current, abandoned string) {
	others := slices.DeleteFunc(slices.Clone(w.persisted.AbandonedClusters),
		func(id string) bool { return id == current || id == abandoned })
	w.persisted.ClusterID, w.persisted.AbandonedClusters = current, append(others, abandoned)
	w.template(w.id("r"), slices.Contains(w.badRevisions, w.revision))
}

// checkCancelableRestore checks that the old group keeps the volumes of a quorum without a claim.
func (w *world) checkCancelableRestore(s Step, deleted *claimState) {
	var kept ids
	for _, c := range w.claims {
		if c != nil && c != deleted && !c.terminating {
			kept = append(kept, c.member)
		}
	}
	if !hasQuorum(w.serving.membership, kept) && !w.dataLost {
		w.violation("%s leaves no way back", s)
	}
	w.tally.events["restore on a new volume"]++
}

// checkOneCluster checks that at most one group accepts writes, and that no member of a replaced group runs.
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

// needsStatus reports whether only the status knows which data is the right one. Without it a person must decide.
func (w *world) needsStatus() bool {
	ofOtherGroup := func(c *claimState) bool {
		return c != nil && (len(c.standbys) > 0 || (c.cluster != "" && c.cluster != w.serving.id))
	}
	abandons := w.statefulSet != nil && slices.Contains(w.statefulSet.AbandonedClusters, w.serving.id)
	hadOtherGroup := len(w.begun) > 0 || len(w.replaced) > 0
	return w.dataLost || abandons || (hadOtherGroup && slices.ContainsFunc(w.claims[:], ofOtherGroup))
}
