package plan

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// An in-place restore replaces the data of an initialized cluster with a backup. The operator first shows a plan in the
// status, and the user confirms it by copying the plan's ID into the spec. The operator then stops all Pods, and runs a
// Job that writes the restored data into a standby directory on the first member's volume, next to the old data.
//
// The restored data has a new cluster ID. To switch between the old and the restored data, the operator "abandons" one
// of the two cluster IDs, by listing it in the Pod template. A member starts with whichever data is not abandoned. The
// restore can therefore be canceled until the old data is deleted:
//
//	phase        cluster ID  abandoned  running Pods       the old data
//	Running      old                    none               stays
//	Starting     new         old        the first          stays; the restored member is closed to clients
//	CleaningUp   new         old        the first          is deleted
//	Complete     new         old        all, as they join  is unused; the cluster then opens to clients
//	Canceling    old         new        none               stays; this phase follows Running or Starting
//	Canceled     old         new        all                is in use again
//
// Invariants:
//
//   - All old Pods are gone before the Job runs, and the restored cluster is opened to clients only after Complete.
//     There are therefore never two clusters that accept writes.
//   - A confirmation takes effect only once. The plan's ID is a hash that covers the RaftCluster's UID and the
//     abandoned clusters, and every attempt ends by abandoning another cluster.
//   - The restore does not start while an unresponsive node would block it (see checkPodsStop).
//   - A cluster that may be serving clients is stopped only if nothing is known that would keep it from starting again
//     (see checkRestart).
//   - From Running on, the steps depend only on the status. The only field of the request that is still read is cancel.
//
// Every function here looks at want (the spec) and seen (the observed state), and changes nothing itself. There are
// three kinds:
//
//   - A rule returns the operator's next step, or false if it does not apply. The planner runs one step per reconcile.
//   - A check that returns a string gives the reason to refuse the restore, or "".
//   - A check that returns a finding adds an explanation to the message of the step that a rule has chosen.
//
// Step.Recreates names the objects that a step deletes and expects to get back: a Pod (NewPod), or a Pod and its claim
// (newMember). The operator first tests their creation with a dry run. seen.Refused holds the API server's error if
// that has failed.

// requestedRestore returns the plan for the request in the spec, in phase Planned or Refused. It returns nil if there
// is no request, or if the request has already been performed.
func requestedRestore(want Spec, seen Observation) *api.RestoreInPlaceStatus {
	request := want.InPlace.Request
	if request.ClusterID == "" || slices.Contains(seen.Persisted.AbandonedClusters, string(request.ClusterID)) {
		return nil
	}

	// Derive the plan's ID and the new cluster ID from a hash, so that every reconcile computes the same plan without
	// storing it. Encoding API types cannot fail.
	abandoned := seen.Persisted.AbandonedClusters
	facts, _ := json.Marshal([]any{want.UID, request.ClusterID, request.RestoreOptions, abandoned})
	hash := sha256.Sum256(facts)
	p := &api.RestoreInPlaceStatus{
		Plan:         fmt.Sprintf("plan-%x", hash[:6]),
		OldClusterID: string(request.ClusterID),
		NewClusterID: fmt.Sprintf("%x", hash[6:14]),
	}

	p.Phase = api.PhasePlanned
	p.Message = fmt.Sprintf("set spec.restoreInPlace.confirm to %q to stop all members and replace their data; "+
		"all writes after the requested state are lost", p.Plan)
	for _, c := range discardedByRestore(want, seen) {
		p.Message += "; " + c.loss
	}
	if request.Confirm != "" && request.Confirm != p.Plan {
		p.Message = "spec.restoreInPlace.confirm is not the current plan, " +
			"because the request has changed or the value is mistyped: " + p.Message
	}
	if refusal := checkRestoreInPlace(want, seen); refusal != "" {
		p.Phase, p.Message = api.PhaseRefused, refusal
	}
	return p
}

// checkRestoreInPlace explains why the requested restore must not be performed now. It returns "" if the restore may
// start.
func checkRestoreInPlace(want Spec, seen Observation) string {
	named := string(want.InPlace.Request.ClusterID)
	switch {
	case !seen.Persisted.Initialized || seen.StatefulSet == nil:
		return "the cluster is still being created: to restore into a new cluster, use spec.bootstrap.restore"
	case named != seen.Persisted.ClusterID:
		return fmt.Sprintf("the request specifies cluster %s, but status.clusterID is %s",
			named, seen.Persisted.ClusterID)
	case want.Standby || want.Migration != nil:
		return "the spec makes the cluster follow another one: restore that cluster instead, or change the spec"
	case want.InPlace.Restore.Problem != "":
		return want.InPlace.Restore.Problem
	case seen.Persisted.Recovery.InProgress():
		return "a recovery is in progress"
	case want.TemplateProblem != "":
		return want.TemplateProblem
	case objectsRejected(seen):
		return "the restore must change the StatefulSet, but the spec cannot be applied: see the Ready condition"
	case seen.Refused[model.NewPod(want.Pod(0))] != "":
		return "the members would not start again, because " + seen.Refused[model.NewPod(want.Pod(0))]
	}

	// These rules keep the operator from changing the cluster. If one of them applies, its message is the reason.
	for _, r := range []rule{deleting, paused, tooOld, foreignMembers, hibernate} {
		if s, applies := r(want, seen); applies {
			return s.Message
		}
	}

	if why := checkPodsStop(seen); why != "" {
		return why
	}
	if loss := seen.LossIfAllPodsStop(); loss != "" {
		return "the old data could not be brought back if the restore fails, because " + loss
	}
	// A cluster that is down anyway loses nothing by being stopped, so this check applies only if it could be serving.
	if why := checkRestart(want, seen); why != "" && mayServe(seen) {
		return "the cluster is not stopped, because it could stay down: " + why
	}
	return checkDiscarded(discardedByRestore(want, seen), want.InPlace.Request.AcceptDataLoss, "restoreInPlace")
}

// beginRestoreInPlace is the rule that starts an in-place restore once the user has confirmed its plan.
func beginRestoreInPlace(want Spec, seen Observation) (Step, bool) {
	p, request := requestedRestore(want, seen), want.InPlace.Request
	if p == nil || p.Phase != api.PhasePlanned || request.Confirm != p.Plan || request.Cancel == p.Plan {
		return Step{}, false
	}

	if seen.StatefulSet.Revision == "" {
		// The StatefulSet controller has not observed the template yet, so checkRestart proves nothing.
		return Step{}, false
	}

	p.Phase, p.Message = api.PhaseRunning, ""
	p.Request = &want.InPlace.Restore.Spec.RestoreOptions
	if leader, ok := seen.Leader(); ok {
		m := leader.Membership()

		// Record the number of voters if every Pod runs a voter that keeps up. Only then can othersHoldQuorum later
		// conclude that a rollback does not need the first member's volume.
		if n := model.CountKeepingUp(leader, m.Voters(), nil); !m.Joint && n == m.RequiredPods(want) {
			p.OldVoters = n
		}
	}

	// If the image in the spec is not the last one with which all members were healthy, its rollout waits until
	// after the restore.
	return Step{
		Action:    model.PatchStatus{InPlace: p, DeferredImage: unprovenImage(seen, want)},
		Reason:    api.ReasonRestoring,
		Operation: api.OperationRestore,
		Message:   "beginning the confirmed restore " + p.Plan,
	}, true
}

// continueRestoreInPlace is the rule that returns the next step of an in-place restore that is in progress.
func continueRestoreInPlace(want Spec, seen Observation) (Step, bool) {
	status := seen.Persisted.InPlace
	if !status.InProgress() {
		return Step{}, false
	}

	s := Step{Reason: api.ReasonRestoring, Operation: api.OperationRestore, Message: "restoring in place"}
	switch {
	case status.Cancelable() && want.InPlace.Request.Cancel == status.Plan:
		canceling := *status
		canceling.Phase, canceling.Message = api.PhaseCanceling, "rolling back to the old data"
		s.Action = model.PatchStatus{InPlace: &canceling, DeferredImage: unprovenImage(seen, want)}
		s.Message = canceling.Message
		return s, true
	case status.Phase == api.PhaseCanceling:
		return cancelRestore(seen, s), true
	case status.Phase == api.PhaseStarting:
		return startRestoredMember(want, seen, s), true
	case status.Phase == api.PhaseCleaningUp:
		return deleteOldVolumes(want, seen, s), true
	}
	return writeStandby(want, seen, s), true
}

// enterPhase turns s into the step that records phase and message in the restore's status.
func enterPhase(s Step, status *api.RestoreInPlaceStatus, phase api.Phase, message string) Step {
	next := *status
	next.Phase, next.Message = phase, message
	s.Action, s.Message = model.PatchStatus{InPlace: &next}, message
	return s
}

// writeStandby returns the next step of the phase Running. Normally, advanceRestoreJob stops the Pods and runs the Job
// that writes the standby directory, and the Job's success leads to the phase Starting. removeObstacle handles
// everything that can get in the way.
func writeStandby(want Spec, seen Observation, s Step) Step {
	status, j := seen.Persisted.InPlace, seen.Job
	claim, _ := seen.Claim(want.Pod(0))
	run := model.RunJob{
		Member:  want.Pod(0),
		Image:   seen.Image(want),
		Key:     restoreJobKey(want, claim, status.NewClusterID+"-"+want.InPlace.Restore.Digest+"-"+claim.UID),
		Restore: &api.RestoreSpec{RestoreOptions: *status.Request},
	}

	if step, found := removeObstacle(want, seen, s, run); found {
		return step
	}
	if !restoreJobSucceeded(seen, run) {
		return advanceRestoreJob(want, seen, s, run)
	}

	restored := *status
	restored.RestoreStatus = *restoredStatus(j.Result)
	return enterPhase(s, &restored, api.PhaseStarting,
		fmt.Sprintf("cluster %s replaces cluster %s", status.NewClusterID, status.OldClusterID))
}

// removeObstacle returns the step that deals with a problem of the restore Job or of the first member's claim. It
// returns false if there is no such problem. run describes the Job that is wanted.
func removeObstacle(want Spec, seen Observation, s Step, run model.RunJob) (_ Step, found bool) {
	j := seen.Job
	claim, _ := seen.Claim(want.Pod(0))
	stopped := allPodsStopped(seen)
	// Discard the Job if another client has started a Pod, which could have changed the volume. Also discard it if the
	// claim is being deleted, because the Job's Pod blocks that deletion.
	if j != nil && !j.Terminating && (!stopped || claim.Terminating) {
		return deleteJob(j, s), true
	}
	if stopped && claim.Terminating {
		return s.WithWait("%s: waiting until claim %s is gone", s.Message, claim.Name), true
	}

	// A claim without a volume might never be bound if its StorageClass or attributes differ from the spec.
	if stopped && claim.Empty && (claim.OtherClass || hasEarlierAttributes(claim, want)) {
		s.Action = model.DeleteEmptyClaim{Claim: claim}
		return s, true
	}

	// The remaining problems are failures that the wanted Job has reported.
	if j == nil || j.Key != run.Key || j.Succeeded {
		return Step{}, false
	}
	if j.FullVolumeBytes > 0 {
		return makeRoomForRestore(want, seen, s, claim), true
	}
	if j.NoSuchState && !j.Terminating {
		// Waiting cannot help: the request is fixed, and no member is running that could still upload the state.
		return failedRestore(s, "the backups do not have the requested state, so cancel the restore instead of "+
			"waiting; Job "+j.Name+" reports: "+j.Problem), true
	}
	return Step{}, false
}

// makeRoomForRestore returns the next step after the Job has run out of space on claim, which has to hold both the old
// and the restored data. The operator gives up the old data only if the other members suffice for a rollback. Otherwise
// the user must decide.
func makeRoomForRestore(want Spec, seen Observation, s Step, claim Claim) Step {
	if allPodsStopped(seen) && othersHoldQuorum(want, seen) && isReplaceable(seen, claim) {
		s.Action, s.Recreates = model.DeleteClaim{Claim: claim}, newMember(claim.Pod)
		s.Message = fmt.Sprintf("volume %s has no room for both the old and the restored data: replacing it",
			claim.Name)
		return s
	}

	problem := seen.Job.Problem
	if claim.MemberID == "" { // there is no old data that could be discarded
		return failedRestore(s, problem+"; raise storage.size")
	}
	return failedRestore(s, fmt.Sprintf("%s; raise storage.size or, to discard the old data of %s, delete claim %s",
		problem, claim.Pod, claim.Name))
}

// othersHoldQuorum reports whether the old cluster could start again without its first member's volume. OldVoters is 0
// unless all members were healthy voters when the restore began, and the result is then false.
func othersHoldQuorum(want Spec, seen Observation) bool {
	voters := seen.Persisted.InPlace.OldVoters
	var others int32
	for n := int32(1); n < voters; n++ {
		if c, _ := seen.Claim(want.Pod(n)); c.MemberID != "" && !c.Terminating {
			others++
		}
	}
	return others >= model.Quorum(int(voters))
}

// isReplaceable reports whether claim c holds an old member's data, and Kubernetes would provide a new volume if it
// were deleted.
func isReplaceable(seen Observation, c Claim) bool {
	return c.MemberID != "" && !c.Terminating && !c.Static && seen.Refused[newMember(c.Pod)] == ""
}

// startRestoredMember returns the next step of the phase Starting, which starts only the first Pod. Starting any other
// Pod would make a rollback impossible, because its member would move its old data aside.
func startRestoredMember(want Spec, seen Observation, s Step) Step {
	status, set := seen.Persisted.InPlace, seen.StatefulSet
	first, _ := seen.Pod(want.Pod(0))
	claim, hasClaim := seen.Claim(want.Pod(0))
	_, hasLeader := seen.Leader()

	// Start the first Pod only once the template abandons the old cluster. Otherwise its member would use the old data.
	var replicas int32
	if templateAbandons(seen, status.OldClusterID) {
		replicas = 1
	}
	exists := first.Name != "" && !first.Terminating
	isOutdated := exists && seen.IsOutdated(first) // the Pod was created from an earlier template

	// A member with the current template reports that it has not joined a cluster only if it found no restored data.
	foundNoData := exists && !isOutdated && first.Report != nil && first.Report.State == admin.StateUnjoined
	volumeLost := !hasClaim || claim.Terminating || claim.Empty || (foundNoData && replicas == 1)

	switch {
	case seen.Job != nil:
		return deleteJob(seen.Job, s)
	// The restored data is gone, so run the Job again.
	case volumeLost:
		return enterPhase(s, status, api.PhaseRunning, "the restored volume was lost before it served clients")
	case set.Replicas != replicas:
		s.Action = model.ScaleStatefulSet{StatefulSet: set, Replicas: replicas}
		s.Message += ": starting only the restored member"
	case replicas == 0:
		return s.WithWait("%s: waiting until the StatefulSet's template marks the old cluster as abandoned", s.Message)
	// A Pod from an older template must be recreated. It can simply be deleted if no member runs in it. If it runs
	// anything but the restored member, it is deleted only if a dry run shows that it can be recreated.
	case isOutdated && !first.Running && first.Report == nil:
		s.Action = model.DeletePod{Pod: first, StatefulSet: set}
	case isOutdated && !seen.IsMember(first) && seen.Refused[model.NewPod(first.Name)] == "":
		s.Action, s.Recreates = model.DeletePod{Pod: first, StatefulSet: set}, model.NewPod(first.Name)
	case !hasLeader || len(seen.Pods) > 1:
		return s.WithWait("%s: waiting for the restored member: %s", s.Message, describeVolumes(want, seen))
	default:
		return enterPhase(s, status, api.PhaseCleaningUp, "the restored member has started")
	}
	return s
}

// templateAbandons reports whether new Pods get a template that lists the given cluster ID as abandoned.
func templateAbandons(seen Observation, cluster string) bool {
	return seen.StatefulSet.Revision != "" && slices.Contains(seen.StatefulSet.AbandonedClusters, cluster)
}

// deleteOldVolumes returns the next step of the phase CleaningUp, which deletes the claims of the other old members. If
// a claim cannot be replaced, it is kept, and its member later moves the old data aside.
func deleteOldVolumes(want Spec, seen Observation, s Step) Step {
	for _, c := range seen.Claims {
		// Skip the first member's claim, which holds the restored data, and any claim that a Pod uses or is about to
		// use.
		_, hasPod := seen.Pod(c.Pod)
		unused := !hasPod && want.Ordinal(c.Pod) >= max(1, seen.StatefulSet.Replicas)
		if unused && want.IsDesired(c.Pod) && isReplaceable(seen, c) {
			s.Action, s.Recreates = model.DeleteClaim{Claim: c}, newMember(c.Pod)
			s.Message = fmt.Sprintf("%s: deleting the old volume %s", s.Message, c.Name)
			return s
		}
	}

	status := seen.Persisted.InPlace
	result := status.RestoreStatus
	result.Unused = nil // discarding newer data is the purpose of an in-place restore, so do not warn about it

	s.Event = api.EventRestored
	return enterPhase(s, status, api.PhaseComplete, restoredMessage(result))
}

// cancelRestore returns the next step of the phase Canceling, which stops the Job and the restored member. It does not
// wait for terminating Pods that no longer respond, because their node may be lost.
func cancelRestore(seen Observation, s Step) Step {
	status, set := seen.Persisted.InPlace, seen.StatefulSet
	stopping := slices.ContainsFunc(seen.Pods, func(p Pod) bool { return !p.Terminating || p.Report != nil })

	s.Message = "canceling the restore"
	switch {
	case seen.Job != nil:
		return deleteJob(seen.Job, s)
	case set.Replicas > 0:
		s.Action = model.ScaleStatefulSet{StatefulSet: set}
	case !templateAbandons(seen, status.NewClusterID):
		return s.WithWait("%s: waiting until the StatefulSet's template marks the new cluster as abandoned", s.Message)
	case stopping:
		return s.WithWait("%s: waiting for the Pods to stop", s.Message)
	default:
		return enterPhase(s, status, api.PhaseCanceled, "the restore is canceled, and the old members start again; "+
			"another attempt needs a new request")
	}
	return s
}

// checkCancelableRestore tells the user how to cancel an in-place restore that is stuck.
func checkCancelableRestore(s *situation) finding {
	status := s.seen.Persisted.InPlace
	if !status.Cancelable() || s.step.Acts() || s.want.Deleting || s.want.Paused {
		return finding{}
	}

	// Mention the rollback only if the restore is in trouble, and old data is left to roll back to.
	retries := s.seen.Job != nil && s.seen.Job.Problem != ""
	inTrouble := retries || s.step.Reason != api.ReasonRestoring || s.step.Stalled != ""
	hasOldData := slices.ContainsFunc(s.seen.Claims, func(c Claim) bool { return c.MemberID != "" && !c.Terminating })
	if !inTrouble || !hasOldData {
		return finding{}
	}
	return finding{
		detail: fmt.Sprintf("to roll back to the old data, run kubectl raft restore -n %s %s --cancel, "+
			"or set spec.restoreInPlace.cancel to %q", s.want.Namespace, s.want.Name, status.Plan),
	}
}

// checkClosedAfterRestore tells the user when a restored cluster that is waiting for its other members will
// open to clients, and how to open it if they cannot join.
func checkClosedAfterRestore(s *situation) finding {
	leader, ok := s.seen.Leader()
	if !ok || leader.Report.Open || !s.step.Waiting() || s.seen.Persisted.StoppedForJob() {
		return finding{}
	}

	// A cluster that is bootstrapped from a backup (isNew) waits for its voters before it is initialized. After an
	// in-place restore, it waits afterwards.
	m, initial := leader.Membership(), s.seen.Persisted.Restore
	isNew := !s.seen.Persisted.Initialized && initial != nil && !initial.StartedEmpty
	isRestored := isNew || len(s.seen.Persisted.AbandonedClusters) > 0
	startsEmpty := !isRestored && !s.seen.Persisted.Initialized
	if startsEmpty || (!isNew && !awaitsVoters(s.want, s.seen, m)) {
		return finding{}
	}

	subject := "the new cluster"
	if isRestored {
		subject = "the restored cluster"
	}
	if s.step.Reason == api.ReasonWaitingForLearnerCatchUp && s.step.Stalled == "" {
		return finding{detail: subject + " will then open to clients"}
	}

	// Scaling in keeps the lowest ordinals, so the first missing member determines the size to suggest.
	for n := int32(1); n < s.want.Replicas; n++ {
		if p, _ := s.seen.Pod(s.want.Pod(n)); p.Report != nil && model.KeepsUp(leader, p.Report.MemberID) {
			continue
		}

		detail := fmt.Sprintf("%s opens to clients once %d members have joined", subject, s.want.Replicas)
		if s.step.Stalled != "" || s.seen.HasFailedToStart(s.want.Pod(n)) {
			detail += "; if they cannot join, scale it down: " + scaleCommand(s.want, n)
		}
		return finding{detail: detail}
	}
	return finding{}
}
