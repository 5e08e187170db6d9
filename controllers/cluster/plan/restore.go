package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the rules that create a new cluster from a backup. status.restore.phase records the progress:
//
//	Running   All Pods are stopped, and a Job restores the backup onto the first member's volume.
//	Failed    The Job has failed. The restore continues once the user corrects the spec or deletes the Job.
//	Starting  The Job has succeeded. The operator deletes it and starts the Pods.
//	Complete  The other rules add the remaining members, and then open the cluster to clients.
//
// A restore never overwrites data. It starts either after all members have reported empty volumes (beginRestore), or
// while no member has a volume at all (restoreBeforePods). An in-place restore (inplace.go) runs its Job with the same
// functions.
//
// A rule is a function that returns the operator's next step, or false if it does not apply. want is the spec, seen is
// the observed state, and seen.Persisted is the stored status. A parameter s is a partly filled Step with the caller's
// reason and message, which the function completes. A cluster is "initialized" once it has had all its voters, or has
// served clients.

// restoreGoesFirst reports whether the restore Job must run before any member's Pod is created.
//
// Kubernetes binds a new volume to the node or zone of the first Pod that uses it. If the backups are on a volume, only
// the Job's Pod is certain to be scheduled where it can reach them, so the Job must come first. The same applies while
// the backup location is still unknown. Skipping the members' reports is safe only if there are no claims, and
// therefore no data to keep.
func restoreGoesFirst(want Spec, seen Observation) bool {
	if want.Restore == nil || seen.Persisted.ClusterID != "" || len(seen.Claims) > 0 || len(seen.Pods) > 0 {
		return false
	}
	return want.Restore.Problem != "" || restoresFromVolume(&want.Restore.Spec)
}

func restoresFromVolume(r *api.RestoreSpec) bool { return r.From != nil && r.From.Volume != nil }

// restoreBeforePods is the rule that starts a restore that must run before the Pods are created.
func restoreBeforePods(want Spec, seen Observation) (Step, bool) {
	if !restoreGoesFirst(want, seen) || seen.StatefulSet.Replicas > 0 {
		return Step{}, false
	}

	s := Step{
		Action:    model.PatchStatus{NewCluster: true, Restore: &api.RestoreStatus{Phase: api.PhaseRunning}},
		Reason:    api.ReasonRestoring,
		Operation: api.OperationRestore,
		Message:   "no member has a volume yet: restoring a backup",
	}
	if want.Restore.Problem != "" {
		return failedRestore(s, want.Restore.Problem), true
	}
	return s, true
}

// beginRestore returns the step that starts a restore. requestBootstrap calls it instead of bootstrapping, after all
// members have reported empty volumes. A RaftCluster that is recreated on top of its old volumes therefore keeps their
// data.
func beginRestore(want Spec) Step {
	s := Step{
		Reason:    api.ReasonRestoring,
		Operation: api.OperationRestore,
		Message:   "all members have empty volumes: restoring a backup",
	}
	s.Action = model.PatchStatus{Restore: &api.RestoreStatus{Phase: api.PhaseRunning}}
	if want.Restore.Problem != "" {
		return failedRestore(s, want.Restore.Problem)
	}
	return s
}

// failedRestore turns s into a step that changes nothing, and asks the user to resolve problem.
func failedRestore(s Step, problem string) Step {
	s.Action = model.None{}
	s.Reason = api.ReasonRestoreFailed
	s.Stalled = api.ReasonRestoreFailed
	s.Message = "nothing was restored: " + problem
	return s
}

// continueRestore is the rule that returns the next step of a restore in progress. The restored member starts closed to
// clients, and the cluster then grows like any new cluster. If it loses that member before it is initialized, the
// backup is restored again.
func continueRestore(want Spec, seen Observation) (Step, bool) {
	status := seen.Persisted.Restore
	if !status.InProgress() {
		return Step{}, false
	}

	s := Step{Reason: api.ReasonRestoring, Operation: api.OperationRestore, Message: "restoring a backup"}
	if status.Phase.AwaitsJob() {
		return runRestore(want, seen, s), true
	}
	if !startedAfterJob(seen, want.Replicas) {
		return startAfterJob(seen, s, want.Replicas), true
	}

	done := *status
	done.Phase = api.PhaseComplete
	s.Action, s.Event = model.PatchStatus{Restore: &done}, api.EventRestored
	s.Message = restoredMessage(done)
	return s, true
}

// restoredMessage describes the state that a restore has produced, including any warnings for the user.
func restoredMessage(r api.RestoreStatus) string {
	if r.StartedEmpty {
		const empty = "spec.backup.target has no backups of this cluster, so it starts empty"
		return strings.Join(append([]string{empty}, r.Warnings...), "; ")
	}
	if r.Source == "" {
		return "the restore is complete, but its Job has not reported which state it has restored"
	}

	state := fmt.Sprint("revision ", r.Revision)
	if r.Time != nil {
		state += " of " + r.Time.UTC().Format(time.RFC3339)
	}
	parts := []string{
		fmt.Sprintf("restored %s from %s", state, r.Source),
		fmt.Sprint("the cluster continues at revision ", r.NewRevision),
	}

	if r.Salvage != "" { // put this first, because an event may truncate the message
		parts = slices.Insert(parts, 0, r.Salvage)
	}
	if r.SignaturesVerified == nil || !*r.SignaturesVerified {
		parts = append(parts, "signatures were not verified")
	}
	if len(r.Unused) > 0 {
		parts = append(parts, "newer data was not used: see status.restore.unused")
	}
	return strings.Join(append(parts, r.Warnings...), "; ")
}

// runRestore returns the next step in the phases Running and Failed. Once the Job has succeeded, that step records the
// Job's result and enters the phase Starting.
func runRestore(want Spec, seen Observation, s Step) Step {
	if model.IsStandby(want, seen) {
		return cancelRestoreOfStandby(seen, s)
	}
	if want.Restore == nil { // the API server rejects removing the field, so this should not happen
		return failedRestore(s, "spec.bootstrap.restore is missing: delete the RaftCluster")
	}
	if seen.Job == nil && want.Restore.Problem != "" {
		return failedRestore(s, want.Restore.Problem)
	}

	claim, _ := seen.Claim(want.Pod(0))
	run := model.RunJob{
		Member:  want.Pod(0),
		Image:   seen.Image(want),
		Key:     restoreJobKey(want, claim, seen.Persisted.ClusterID+"-"+want.Restore.Digest),
		Restore: &want.Restore.Spec,
	}
	if !restoreJobSucceeded(seen, run) {
		return advanceRestoreJob(want, seen, s, run)
	}

	s.Action = model.PatchStatus{Restore: restoredStatus(seen.Job.Result)}
	return s
}

// restoreJobSucceeded reports whether the Job that run describes has succeeded, and the restored claim still exists.
func restoreJobSucceeded(seen Observation, run model.RunJob) bool {
	_, hasClaim := seen.Claim(run.Member)
	return hasClaim && outcomeOf(seen, run) == jobSucceeded
}

// advanceRestoreJob returns the next step for a restore Job that has not succeeded yet. run describes the Job that is
// wanted. The existing Job, if there is one, counts as that Job only if it has the same Key. The first matching row
// applies:
//
//	Pods are gone, and the claim is missing      create the claim
//	Pods are gone, and the volume is growing     wait before creating the Job
//	the Job has no result                        stop the Pods, start the Job, or wait for it (advanceJob)
//	the Job could not reach the backups          delete the Job, so that a new Job tries again
//	the Job has found another writer             the same
//	the Job has failed for another reason        ask the user
func advanceRestoreJob(want Spec, seen Observation, s Step, run model.RunJob) Step {
	j := seen.Job
	claim, hasClaim := seen.Claim(run.Member)
	growsAutomatically := !want.MaxStorage.IsZero()

	// Prepare the volume only after the Pods are gone. Until then, advanceJob below stops them.
	if allPodsStopped(seen) {
		if !hasClaim {
			s.Action = model.CreateClaim{Member: run.Member, Size: restoredSize(seen, want), ForJob: true}
			s.Message = fmt.Sprintf("%s: creating the volume claim of %s", s.Message, run.Member)
			return s
		}
		if growsAutomatically && j == nil && awaitsExpansion(claim) {
			return s.WithWait("%s: waiting for the expansion of volume %s to %s%s",
				s.Message, claim.Name, &claim.Size, model.WithReason(claim.Expansion.Error))
		}
	}

	backupsUnreachable := j != nil && j.Key == run.Key && j.Unreachable && !j.Succeeded
	if backupsUnreachable {
		s.Reason, s.Message = api.ReasonBackupsUnreachable, "waiting for the backups"
	}
	if targetInUse(seen, run) {
		s.Reason, s.Message = api.ReasonBackupTargetInUse, targetInUseMessage
	}
	if outcomeOf(seen, run) == jobUnfinished {
		return advanceJob(want, seen, s, run)
	}

	// The Job has failed. Recreating it cannot become a busy loop, because Kubernetes pauses between a Job's attempts.
	if backupsUnreachable || j.InUse {
		s.Message += ": " + j.Problem
		return deleteJob(j, s)
	}
	if c, rejected := rejectedExpansion(seen, want); rejected && j.FullVolumeBytes > 0 {
		return failedRestore(s, fmt.Sprintf("%s; %s cannot be expanded (%s): "+
			"delete the RaftCluster and its volume claims, and apply it with a larger storage.size",
			j.Problem, c.Name, c.Refusal))
	}
	return failedRestore(s, j.Problem+"; to try again, correct the spec or delete Job "+j.Name)
}

// targetInUseMessage gives the ways out. It does not offer bootstrap.empty, because that cluster would not own the
// directory either.
const targetInUseMessage = "another cluster owned this cluster's backup directory at the last attempt: " +
	"to replace that cluster, stop it, and the restore continues by itself, but if it hibernates, " +
	"run kubectl raft take-over; to run both clusters, set a different prefix or path in spec.backup.target; " +
	"trying again"

// targetInUse reports whether the last attempt of the restore that run describes has found another writer. An attempt
// may take a minute to find the writer, so the stored status bridges the time in which a new Job has no result yet.
func targetInUse(seen Observation, run model.RunJob) bool {
	j, status := seen.Job, seen.Persisted.Restore
	switch {
	case j != nil && (j.Key != run.Key || j.Succeeded):
		return false
	case j != nil && j.Problem != "" && !j.Terminating: // a Job that is being deleted loses its Pods' results first
		return j.InUse
	}
	return status != nil && status.TargetInUse
}

// restoreJobKey returns the RunJob.Key for a restore onto claim. A Job with any other key is deleted and replaced. task
// identifies what is restored. If volumes grow automatically, the key includes the claim's size, so that a Job that ran
// out of space is replaced once the volume has grown.
func restoreJobKey(want Spec, claim Claim, task string) string {
	if want.MaxStorage.IsZero() {
		return task
	}
	return task + "-" + claim.Size.String()
}

// restoredSize returns the size of a new volume for a restore. In an initialized cluster, the volumes may have grown
// beyond the size in the spec.
func restoredSize(seen Observation, want Spec) resource.Quantity {
	if !seen.Persisted.Initialized {
		return want.Storage
	}
	return model.Larger(want.Storage, seen.StatefulSet.Storage)
}

// awaitsExpansion reports whether a Pod that started now would get a smaller volume than the claim requests.
func awaitsExpansion(c Claim) bool {
	return c.Bound && c.Capacity.Cmp(c.Size) < 0 && !c.FileSystemResizePending
}

// restoredStatus converts the result of a successful Job into status.restore. The result r is empty if the Job's Pod
// was deleted before the operator could read it.
func restoredStatus(r admin.JobResult) *api.RestoreStatus {
	status := &api.RestoreStatus{
		Phase:        api.PhaseStarting,
		StartedEmpty: r.Empty,
		Source:       r.Location,
		Revision:     r.Revision,
		Branch:       r.Branch,
		NewRevision:  r.NewRevision,
		Salvage:      r.Salvage,
		Unused:       r.Unused,
		Warnings:     r.Warnings,
	}
	if r.Location != "" {
		status.SignaturesVerified = &r.SignaturesVerified
	}
	if !r.Time.IsZero() {
		status.Time = new(model.StatusTime(r.Time))
	}
	return status
}
