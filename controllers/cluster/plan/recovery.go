package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A recovery resolves a permanent quorum loss. It turns the volume of one member, the survivor, into a new
// single-member cluster, which the other members then join with empty data. Writes that the survivor lacks are lost, so
// the operator first shows a plan in status.recovery, and the user confirms it by copying the plan's ID into the spec.
// The recovery goes through these phases:
//
//   - Planned: the plan waits for the user's confirmation (proposeRecovery).
//   - Stopping: the Pods are stopped, and a Job is created. The recovery has a new cluster ID from this phase on.
//   - Running: the Job converts the survivor's volume (runRecovery, which also handles Stopping and Failed).
//   - Starting: the new ID replaces the old ID, which is listed as "abandoned", and the Pods start again. A member that
//     finds data of an abandoned cluster moves it aside (finishRecovery).
//   - Complete: the survivor is the first member of the new cluster.
//
// These safeguards prevent needless data loss and split brain:
//
//   - The members that respond cannot form a quorum, and their state is the same in two observations that are several
//     election timeouts apart.
//   - The survivor has the newest log of all usable disks, and the user has confirmed a plan for exactly this state.
//   - Writes that may still exist elsewhere, in the archive or on the volumes of members that do not respond, are
//     discarded only if the user has accepted that. The code calls these places "discarded copies".
//   - All Pods are gone before the survivor's volume is changed. The survivor gets a new cluster ID, so old and new
//     members reject each other forever.
//   - No Pod starts again before its template lists the old cluster as abandoned. Otherwise, old members that return
//     could form their old quorum behind the same Service.
//
// Each step depends only on want (the spec) and seen (the observation), so the operator can be interrupted at any time.
// seen.Persisted is the stored status of the RaftCluster, and seen.Persisted.Recovery is status.recovery. A PatchStatus
// with an empty RecoveryStatus removes that field. The actions None and Wait change nothing. Step.Stalled, if set, is
// the reason for the Stalled condition.

// minObservationGap is the minimum time between the two observations. They are also at least three election timeouts
// apart.
const minObservationGap = 3 * time.Second

// proposeRecovery returns the step for spec.recovery while there is no quorum. It rejects the request, publishes a
// plan, or starts the recovery once the plan is confirmed.
func proposeRecovery(want Spec, seen Observation, now time.Time) Step {
	s := Step{Action: model.None{}, Reason: api.ReasonRecoveryPlanned, Stalled: api.ReasonQuorumLost}
	status := seen.Persisted.Recovery
	planned := status != nil && status.Phase == api.PhasePlanned
	if refusal := checkRecovery(want, seen); refusal != "" {
		s.Reason = api.ReasonRecoveryRefused
		s.Stalled, _ = model.DescribeNoLeader(seen)
		s.Message = fmt.Sprintf("spec.recovery is rejected: %s; members: %s", refusal, describeVolumes(want, seen))
		if planned {
			s.Action = model.PatchStatus{Recovery: &api.RecoveryStatus{}}
		}
		return s
	}

	p := recoveryPlan(want, seen, now)
	s.Message = fmt.Sprintf(
		"the quorum is lost; read the plan in status.recovery, and set spec.recovery.confirm to %q to perform it; %s",
		p.Plan, p.MayBeLost)
	if !planned || status.Plan != p.Plan {
		s.Action = model.PatchStatus{Recovery: p}
		return s
	}
	if want.Recovery.Confirm == "" {
		return s
	}
	if want.Recovery.Confirm != p.Plan {
		s.Message = "spec.recovery.confirm is not the current plan, " +
			"because the state of the members has changed or the value is mistyped: " + s.Message
		return s
	}

	// The plan's ID is a hash of the members' state. It still matches, so this is the second observation of that state,
	// provided that enough time has passed since the plan was published.
	gap := max(minObservationGap, 3*want.ElectionTimeout) + time.Second // PlanTime is rounded down
	if now.Sub(status.PlanTime.Time).Abs() < gap {
		s.Action, s.Stalled = model.Wait{}, ""
		s.Message = "the recovery is confirmed: checking that no quorum forms by itself"
		return s
	}

	// The recovery starts all members at once. If the spec has an image that the members have not run successfully yet,
	// that image is deferred until the cluster works again.
	stopping := status.DeepCopy()
	stopping.Phase = api.PhaseStopping
	return Step{
		Action:    model.PatchStatus{Recovery: stopping, DeferredImage: unprovenImage(seen, want)},
		Reason:    api.ReasonRecovering,
		Operation: api.OperationRecover,
		Message:   "beginning the confirmed recovery " + p.Plan,
	}
}

// checkRecovery explains why spec.recovery must not be performed. It returns "" if the recovery may proceed, and so do
// the check functions that it calls.
func checkRecovery(want Spec, seen Observation) string {
	r, m := want.Recovery, seen.Membership()
	survivor, _ := seen.Pod(string(r.Survivor))
	switch {
	case string(r.ClusterID) != seen.Persisted.ClusterID:
		return fmt.Sprintf("it specifies cluster %s, but status.clusterID is %s", r.ClusterID, seen.Persisted.ClusterID)
	case m == nil || !seen.IsMember(survivor):
		return fmt.Sprintf(
			"%s does not report any data of this cluster: choose a survivor that has data, or restore a backup",
			r.Survivor)
	case haveQuorumOfData(seen, m.Voters()) && haveQuorumOfData(seen, m.OldVoters()):
		return "a majority of the voters still has its data, and can elect a leader without losing data: " +
			"check their logs and the network between them"
	}

	return cmp.Or(
		checkPodsStop(seen),
		checkSurvivor(seen, survivor),
		checkReadyPods(seen),
		checkNewerLogs(seen, survivor),
		checkAbandon(want, m, survivor),
		checkDiscarded(discardedCopies(want, seen, survivor), r.AcceptDataLoss, "recovery"),
	)
}

// checkSurvivor explains why the survivor's volume cannot become the new cluster.
func checkSurvivor(seen Observation, survivor Pod) string {
	claim, _ := seen.Claim(survivor.Name)
	disk := survivor.Report.Disk
	switch {
	case survivorProblem(survivor.Report) != "":
		return fmt.Sprintf("%s cannot be the survivor, because %s", survivor.Name, survivorProblem(survivor.Report))
	case survivor.Terminating || claim.Terminating || claim.Name == "":
		return fmt.Sprintf("the Pod or the volume claim of %s is being deleted: "+
			"a claim that is being deleted disappears when its Pod stops, so copy the volume first", survivor.Name)
	case disk != nil && (disk.Low || disk.Out):
		return fmt.Sprintf("the volume of %s is too full: raise storage.size first", survivor.Name)
	}

	return ""
}

// checkReadyPods reports a member that may be serving clients although it does not respond to the operator.
func checkReadyPods(seen Observation) string {
	for _, p := range seen.Pods {
		if p.Report == nil && p.Ready && !p.Terminating {
			return fmt.Sprintf("%s does not answer the operator, but Kubernetes reports it as ready, "+
				"so it may serve clients with a quorum: stop it, or wait until it is no longer ready", p.Name)
		}
	}
	return ""
}

// checkNewerLogs reports a usable member that has a newer log than the survivor.
func checkNewerLogs(seen Observation, survivor Pod) string {
	for _, p := range seen.Pods {
		if seen.IsMember(p) && survivorProblem(p.Report) == "" && compareLogs(p.Report, survivor.Report) > 0 {
			return fmt.Sprintf("%s has a newer log than %s: choose the member with the highest lastTerm and, "+
				"among equals, the highest lastIndex", p.Name, survivor.Name)
		}
	}
	return ""
}

// checkAbandon explains how to correct spec.recovery.abandon, unless it lists all members except the survivor. The list
// may also include Pods outside the membership, because the user cannot always tell them apart in the status.
func checkAbandon(want Spec, m *Membership, survivor Pod) string {
	isAbandoned := func(name string) bool { return slices.Contains(want.Recovery.Abandon, api.ObjectName(name)) }
	isKept := func(name string) bool { return !isAbandoned(name) }

	others := otherMembers(want, m, survivor.Name)
	if isAbandoned(survivor.Name) || slices.ContainsFunc(others, isKept) {
		return fmt.Sprintf("the recovery keeps only the survivor: set abandon to [%s]", strings.Join(others, ", "))
	}
	return ""
}

// survivorProblem explains why the disk of the joined member with report r cannot become a cluster on its own. It
// returns "" if it can.
func survivorProblem(r *admin.Status) string {
	switch {
	case r.Lost > 0:
		return "its log has lost entries"
	case r.Rebuilding:
		return "its store is missing"
	case r.Damage != "":
		return "its store is damaged"
	case r.Diverged != nil:
		return "its state differs from the majority's state"
	case r.LastTerm == 0:
		return "its log is empty"
	}
	return ""
}

// compareLogs orders two logs as an election does (Raft thesis §3.6.1).
func compareLogs(a, b *admin.Status) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// otherMembers returns the names of all members other than except, sorted by ordinal.
func otherMembers(want Spec, m *Membership, except string) (names []string) {
	for _, e := range m.Members {
		if e.Name != except && !slices.Contains(names, e.Name) {
			names = append(names, e.Name)
		}
	}
	slices.SortFunc(names, want.Compare)
	return names
}

// recoveryPlan returns the plan for a request that checkRecovery accepts.
func recoveryPlan(want Spec, seen Observation, now time.Time) *api.RecoveryStatus {
	survivor, _ := seen.Pod(string(want.Recovery.Survivor))
	others := otherMembers(want, seen.Membership(), survivor.Name)
	members := append([]string{survivor.Name}, others...)

	p := &api.RecoveryStatus{
		Phase:      api.PhasePlanned,
		Plan:       planHash(seen, members, discardedCopies(want, seen, survivor)),
		PlanTime:   model.StatusTime(now),
		Survivor:   survivor.Name,
		SurvivorID: survivor.Report.MemberID,
		MayBeLost:  describeLoss(want, seen, survivor, members),
	}
	for _, name := range members {
		p.Evidence = append(p.Evidence, describeEvidence(seen, name))
	}
	p.Steps = []string{
		"stop all Pods, and wait until they are gone",
		fmt.Sprintf("make %s, with its whole log, the only member of a cluster with a new ID", survivor.Name),
		"raise the revision far above the old revisions and compact at the new revision, so that watchers list again",
		fmt.Sprintf("start all Pods; %s move their old data aside, and join with new IDs", strings.Join(others, ", ")),
	}
	return p
}

// planHash returns the plan's ID, with which the user confirms it. The hash covers the cluster ID, the members with the
// survivor first, the end of each responding member's log, and the discarded copies. It omits terms and incarnations,
// which change even while nothing is written.
func planHash(seen Observation, members []string, copies []discardedCopy) string {
	facts := []any{seen.Persisted.ClusterID}
	for _, name := range members {
		facts = append(facts, name)
		if pod, _ := seen.Pod(name); seen.IsMember(pod) {
			facts = append(facts, pod.Report.MemberID, pod.Report.LastTerm, pod.Report.Last)
		}
	}
	for _, c := range copies {
		facts = append(facts, c.name)
	}

	// The prefix keeps YAML from parsing the ID as a number.
	return fmt.Sprintf("plan-%.6x", sha256.Sum256(fmt.Appendln(nil, facts...)))
}

// describeEvidence describes what is known about the named member's disk, including its last report if it no longer
// responds.
func describeEvidence(seen Observation, name string) string {
	text := describeVolume(seen, name)
	pod, _ := seen.Pod(name)
	last := seen.LastReports[name]
	if last.Status == nil || seen.IsMember(pod) {
		return text
	}
	at := last.At.UTC().Format(time.RFC3339)
	return fmt.Sprintf("%s; member %s last answered at %s: %s", text, last.MemberID, at, describeLog(last.Status))
}

// continueRecovery is the planner rule that returns the next step of a recovery in progress. It also drops a plan that
// is no longer needed. As for all rules, the step is taken only if the second result is true.
func continueRecovery(want Spec, seen Observation) (Step, bool) {
	status := seen.Persisted.Recovery
	if status == nil || status.Phase == api.PhaseComplete {
		return Step{}, false
	}

	s := Step{
		Reason:    api.ReasonRecovering,
		Operation: api.OperationRecover,
		Message:   "recovering from the volume of " + status.Survivor,
	}
	switch status.Phase {
	case api.PhaseStopping, api.PhaseRunning, api.PhaseFailed:
		return runRecovery(want, seen, s), true
	case api.PhaseStarting:
		return finishRecovery(want, seen, s), true
	}

	// The recovery is only planned. Drop the plan if the quorum has returned, or the user has withdrawn the request.
	s.Action = model.PatchStatus{Recovery: &api.RecoveryStatus{}}
	s.Operation = ""
	s.Message = "dropping the plan of a recovery that is not needed or not requested"
	return s, seen.Available() || !model.RequestsRecovery(want, seen)
}

// runRecovery returns the next step toward stopping the Pods and running the recovery Job. The recovery can be canceled
// only until the Job exists, because a half-converted survivor can start in neither the old nor the new cluster.
func runRecovery(want Spec, seen Observation, s Step) Step {
	status, j := seen.Persisted.Recovery, seen.Job
	claim, exists := seen.Claim(status.Survivor)
	volumeGone := !exists || claim.Terminating
	hasJob := j != nil && !j.Foreign // a foreign Job has the same name, but belongs to something else
	stopping := status.Phase == api.PhaseStopping

	var canceled string
	if volumeGone {
		canceled = "the survivor's claim is deleted"
	} else if stopping {
		canceled = checkStopping(want, seen)
	}

	switch {
	case !hasJob && canceled != "":
		// No Job has touched the volume yet, so it is safe to cancel.
		s.Action = model.PatchStatus{Recovery: &api.RecoveryStatus{}}
		s.Message = "the recovery is canceled: " + canceled
		return s
	case j != nil && j.Failed && volumeGone:
		// The user has given up on the survivor. Once the failed Job is gone, the case above cancels the recovery.
		return deleteJob(j, s)
	case hasJob && j.Key == status.NewClusterID && stopping:
		// The Job for this recovery now exists. Its key is the new cluster ID, which tells it from an earlier Job.
		running := status.DeepCopy()
		running.Phase = api.PhaseRunning
		s.Action = model.PatchStatus{Recovery: running}
		return s
	}

	// advanceJob stops the Pods, creates the Job and waits for it, one step at a time.
	run := model.RunJob{Member: status.Survivor, Image: seen.Image(want), Key: status.NewClusterID}
	switch outcomeOf(seen, run) {
	case jobUnfinished:
		return advanceJob(want, seen, s, run)
	case jobFailed:
		s.Action, s.Stalled = model.None{}, api.ReasonQuorumLost
		s.Message = fmt.Sprintf("the recovery has failed: %s; correct that and delete Job %s to try again; "+
			"to discard the data of %s instead, delete its volume claim", j.Problem, j.Name, status.Survivor)
		return s
	}

	// The Job has succeeded.
	starting := status.DeepCopy()
	starting.Phase = api.PhaseStarting
	s.Action = model.PatchStatus{Recovery: starting}
	s.Message = fmt.Sprintf("cluster %s replaces cluster %s", status.NewClusterID, seen.Persisted.ClusterID)
	return s
}

// checkStopping explains why a recovery that is stopping the Pods must be canceled, or returns "" if it may continue.
// After a cancellation the Pods start again, and a request that is still in the spec gets a new plan or is rejected.
func checkStopping(want Spec, seen Observation) string {
	status := seen.Persisted.Recovery
	switch {
	case want.Recovery == nil || want.Recovery.Confirm != status.Plan:
		return "it is no longer confirmed"
	case seen.Available():
		return "a quorum answers"
	}

	// A member may have returned after the plan was made. Its writes can still be saved.
	survivor, _ := seen.Pod(status.Survivor)
	if seen.IsMember(survivor) {
		if why := checkNewerLogs(seen, survivor); why != "" {
			return why
		}
	}
	return checkPodsStop(seen)
}

// adoptAbandonedClusters is the rule that restores the abandoned cluster IDs after the status was lost, from the Pod
// template or the claims. It must precede applyObjects, which would remove the IDs from the Pod template.
func adoptAbandonedClusters(_ Spec, seen Observation) (Step, bool) {
	var ids []string
	if seen.StatefulSet != nil {
		ids = seen.StatefulSet.AbandonedClusters
	}
	// Each recovery adds an ID, so the longest list is the newest.
	for _, c := range seen.Claims {
		if len(c.AbandonedClusters) > len(ids) {
			ids = c.AbandonedClusters
		}
	}
	statusLost := len(seen.Persisted.AbandonedClusters) == 0 && seen.Persisted.ClusterID == ""
	if len(ids) == 0 || !statusLost {
		return Step{}, false
	}

	return Step{
		Action:    model.PatchStatus{AbandonedClusters: ids},
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Message:   "earlier recoveries have abandoned the clusters " + strings.Join(ids, ", "),
	}, true
}

// finishRecovery returns the next step of the phase Starting, which starts the Pods. Other rules then add the members
// to the survivor's cluster.
func finishRecovery(want Spec, seen Observation, s Step) Step {
	status, set := seen.Persisted.Recovery, seen.StatefulSet
	if set.Revision == "" || !slices.Equal(set.AbandonedClusters, seen.Persisted.AbandonedClusters) {
		return s.WithWait("%s: waiting until the StatefulSet's template marks the old cluster as abandoned", s.Message)
	}

	replicas := max(want.Replicas, want.Ordinal(status.Survivor)+1)
	if !startedAfterJob(seen, replicas) {
		return startAfterJob(seen, s, replicas)
	}

	done := status.DeepCopy()
	done.Phase = api.PhaseComplete
	s.Action, s.Event = model.PatchStatus{Recovery: done}, api.EventRecovered
	s.Message = fmt.Sprintf("%s is the first member of the recovered cluster %s; %s",
		status.Survivor, status.NewClusterID, status.MayBeLost)
	return s
}

// checkStrandedAfterRecovery tells the user how an abandoned member can rejoin if its old volume is on a lost node. The
// operator does not delete that volume itself, because the volume may hold writes that the recovery has discarded.
func checkStrandedAfterRecovery(s *situation) finding {
	if !s.step.Waiting() || !s.seen.IsBlockedAfterRecovery(s.want) {
		return finding{}
	}

	claim, _ := s.seen.Claim(s.seen.Blocked[0].Name)
	return finding{detail: describeStranded(s.seen, s.want, claim)}
}
