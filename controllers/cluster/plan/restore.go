package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Restore is the restore with which a cluster that is not initialized begins, see api.RaftCluster.InitialRestore.
type Restore struct {
	// Spec has the location, also if the RaftCluster names only a RaftBackup. Problem says why it is unknown.
	Spec    api.RestoreSpec
	Problem string
	// Digest changes with everything in the RaftCluster that may make a failed restore succeed.
	Digest string
}

// restoreGoesFirst reports whether the Pods must not start before the restore. Kubernetes binds a new volume to the
// node or zone of its first Pod. If the backups are on a volume, only the Job's Pod is sure to run where they are.
// Without claims there is no data to keep, so no member needs to report an empty volume.
func restoreGoesFirst(want Spec, seen Observation) bool {
	if want.Restore == nil || seen.Persisted.ClusterID != "" || len(seen.Claims) > 0 || len(seen.Pods) > 0 {
		return false
	}
	return want.Restore.Problem != "" || restoresFromVolume(&want.Restore.Spec)
}

func restoresFromVolume(r *api.RestoreSpec) bool { return r.From != nil && r.From.Volume != nil }

// restoreBeforePods begins a restore that must precede the Pods.
func restoreBeforePods(want Spec, seen Observation) (Step, bool) {
	if !restoreGoesFirst(want, seen) || seen.StatefulSet.Replicas > 0 {
		return Step{}, false
	}

	s := Step{
		Action:    PatchStatus{NewCluster: true, Restore: &api.RestoreStatus{Phase: api.PhaseRunning}},
		Reason:    api.ReasonRestoring,
		Operation: api.OperationRestore,
		Message:   "no member has a volume yet: restoring a backup",
	}
	if want.Restore.Problem != "" {
		return failedRestore(s, want.Restore.Problem), true
	}
	return s, true
}

// beginRestore takes the place of requestBootstrap. So a restore begins only when all volumes are empty, and a
// RaftCluster that is applied again to its old volumes keeps their data.
func beginRestore(want Spec) Step {
	s := Step{
		Reason:    api.ReasonRestoring,
		Operation: api.OperationRestore,
		Message:   "all members have empty volumes: restoring a backup",
	}
	s.Action = PatchStatus{Restore: &api.RestoreStatus{Phase: api.PhaseRunning}}
	if want.Restore.Problem != "" {
		return failedRestore(s, want.Restore.Problem)
	}
	return s
}

// failedRestore turns s into a step that waits for a person.
func failedRestore(s Step, problem string) Step {
	s.Action = None{}
	s.Reason = api.ReasonRestoreFailed
	s.Stalled = api.ReasonRestoreFailed
	s.Message = "nothing was restored: " + problem
	return s
}

// continueRestore performs a restore that has begun. The restored member is closed to clients. The cluster then grows
// like a new one, and is restored again if it loses that member before it is initialized.
func continueRestore(want Spec, seen Observation) (Step, bool) {
	status := seen.Persisted.Restore
	if !status.InProgress() {
		return Step{}, false
	}

	s := Step{Reason: api.ReasonRestoring, Operation: api.OperationRestore, Message: "restoring a backup"}
	if status.Phase.AwaitsJob() {
		return runRestore(want, seen, s), true
	}
	if s, ok := startAfterJob(seen, s, want.Replicas); ok {
		return s, true
	}

	done := *status
	done.Phase = api.PhaseComplete
	s.Action, s.Event = PatchStatus{Restore: &done}, api.EventRestored
	s.Message = restoredMessage(done)
	return s, true
}

// restoredMessage says which state a restore has returned, and what the user should know about it.
func restoredMessage(r api.RestoreStatus) string {
	if r.StartedEmpty {
		return "spec.backup.target has no backups of this cluster, so it starts empty"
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

	if r.Salvage != "" { // it comes first, because an event may cut off the end of the message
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

// runRestore stops the Pods, runs the Job on the volume of the first member, and records its result.
func runRestore(want Spec, seen Observation, s Step) Step {
	if want.Restore == nil { // the API server rejects its removal
		return failedRestore(s, "spec.bootstrap.restore is missing: delete the RaftCluster")
	}
	if seen.Job == nil && want.Restore.Problem != "" {
		return failedRestore(s, want.Restore.Problem)
	}

	run := RunJob{
		Member:  want.Pod(0),
		Image:   seen.Image(want),
		Key:     seen.Persisted.ClusterID + "-" + want.Restore.Digest,
		Restore: &want.Restore.Spec,
	}
	if s, ok := runRestoreJob(want, seen, s, run); ok {
		return s
	}
	s.Action = PatchStatus{Restore: restoredStatus(seen.Job.Result)}
	return s
}

// runRestoreJob returns the steps that stop all Pods, prepare a member's volume and run a restore on it, as changes of
// s. It returns false once that Job has succeeded.
func runRestoreJob(want Spec, seen Observation, s Step, run RunJob) (Step, bool) {
	stopped := seen.StatefulSet.Replicas == 0 && len(seen.Pods) == 0
	claim, hasClaim := seen.claim(run.Member)
	if stopped && !hasClaim {
		s.Action = CreateClaim{Member: run.Member, Size: seen.restoredSize(want), ForJob: true}
		s.Message = fmt.Sprintf("%s: creating the volume claim of %s", s.Message, run.Member)
		return s, true
	}
	if !want.MaxStorage.IsZero() && stopped && seen.Job == nil && claim.awaitsExpansion() {
		return s.wait("%s: waiting for the expansion of volume %s to %s", s.Message, claim.Name, &claim.Size)
	}

	run.Key = run.key(want, claim)
	return followRestoreJob(want, seen, s, run)
}

// key returns the key of the Job on a claim. A volume that has grown gets a new Job.
func (r RunJob) key(want Spec, claim Claim) string {
	if want.MaxStorage.IsZero() {
		return r.Key
	}
	return r.Key + "-" + claim.Size.String()
}

// restoredSize returns the size of a new volume for a restore. The volumes of an initialized cluster may have grown.
func (o Observation) restoredSize(want Spec) resource.Quantity {
	if !o.Persisted.Initialized {
		return want.Storage
	}
	return larger(want.Storage, o.StatefulSet.Storage)
}

// awaitsExpansion reports whether a Pod that starts now would get less than the requested size.
func (c Claim) awaitsExpansion() bool {
	return c.Bound && c.Capacity.Cmp(c.Size) < 0 && !c.FileSystemResizePending
}

// followRestoreJob is runRestoreJob once the volume is ready.
func followRestoreJob(want Spec, seen Observation, s Step, run RunJob) (Step, bool) {
	j := seen.Job
	unreachable := j != nil && j.Key == run.Key && j.Unreachable && !j.Succeeded
	if unreachable {
		s.Reason, s.Message = api.ReasonBackupsUnreachable, "waiting for the backups"
	}
	if s, ok := stopForJob(want, seen, s, run); ok {
		return s, true
	}

	if unreachable { // the next Job tries again; the delays between a Job's attempts limit the rate
		s.Message += ": " + j.Problem
		return deleteJob(j, s), true
	}
	if c, refused := seen.rejectedExpansion(want); refused && j.Failed && j.FullVolumeBytes > 0 {
		return failedRestore(s, fmt.Sprintf("%s; %s cannot be expanded (%s): "+
			"delete the RaftCluster and its volume claims, and apply it with a larger storage.size",
			j.Problem, c.Name, c.Refusal)), true
	}
	if j.Failed {
		return failedRestore(s, j.Problem+"; to try again, correct the spec or delete Job "+j.Name), true
	}
	return s, false
}

// restoredStatus returns the status after a Job has succeeded. The result is empty if its Pod was deleted before it was
// read.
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
		status.Time = new(statusTime(r.Time))
	}
	return status
}

// jobPhase returns the phase of a restore or a recovery after a step. failed reports that the step waits for a person
// to correct it. A step of another kind, such as a pause, says nothing about the Job.
func jobPhase(before api.Phase, step Step, failed bool) api.Phase {
	continues := slices.Contains([]string{api.ReasonRestoring, api.ReasonBackupsUnreachable, api.ReasonRecovering,
		api.ReasonPodBlocked}, step.Reason)

	switch {
	case before.AwaitsJob() && failed:
		return api.PhaseFailed
	case before.AwaitsJob() && continues:
		return api.PhaseRunning
	}
	return before
}

// describeRecovery shows whether the Job of a recovery has failed.
func describeRecovery(status *api.RecoveryStatus, step Step) {
	if status != nil {
		failed := step.Operation == api.OperationRecover && step.Stalled == api.ReasonQuorumLost
		status.Phase = jobPhase(status.Phase, step, failed)
	}
}

// describeRestore shows whether a restore has failed, and sets its message.
func describeRestore(want Spec, status *api.RestoreStatus, job *Job, step Step) {
	if status == nil {
		return
	}

	status.Phase = jobPhase(status.Phase, step, step.Reason == api.ReasonRestoreFailed)
	status.JobError = ""
	if status.Phase == api.PhaseFailed && job != nil {
		status.JobError = job.Problem
	}

	retries := step.Reason == api.ReasonRestoring && job != nil && job.Problem != "" && !job.Succeeded
	held := retries || step.Reason == api.ReasonPodBlocked || step.Reason == api.ReasonBackupsUnreachable
	switch {
	case status.Phase == api.PhaseSkipped:
		status.Message = fmt.Sprintf("nothing was restored, because the volumes already hold a cluster: "+
			"to replace its data, run kubectl raft restore -n %s %s --to-time TIME", want.Namespace, want.Name)
	case step.Reason == api.ReasonRestoreFailed, status.InProgress() && held:
		status.Message = step.Message
	case status.Phase != api.PhaseFailed:
		status.Message = ""
	}
}
