package clusterstatus

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// jobPhase returns the phase to show for a restore or a recovery. failed means that the step waits for the user to
// resolve a failure. jobPhase only switches between Running and Failed, the two phases for which AwaitsJob is true:
//
//	before              the step                          result
//	Running or Failed   waits for the user                Failed
//	Running or Failed   continues the operation           Running
//	Running or Failed   is unrelated, such as a pause     unchanged
//	any other phase     any                               unchanged
func jobPhase(before api.Phase, step model.Step, failed bool) api.Phase {
	if !before.AwaitsJob() {
		return before
	}
	if failed {
		return api.PhaseFailed
	}

	if api.ClassOf(step.Reason) == api.ClassRebuilding || step.Reason == api.ReasonPodBlocked {
		return api.PhaseRunning
	}
	return before
}

// describeRecovery updates the phase in status, which may be nil, to show whether the recovery Job has failed.
func describeRecovery(status *api.RecoveryStatus, step model.Step) {
	if status != nil {
		failed := step.Operation == api.OperationRecover && step.Stalled == api.ReasonQuorumLost
		status.Phase = jobPhase(status.Phase, step, failed)
	}
}

// describeRestore updates the phase, the Job error and the message in status, which may be nil.
func describeRestore(want model.Spec, status *api.RestoreStatus, job *model.Job, step model.Step) {
	if status == nil {
		return
	}

	failed := step.Reason == api.ReasonRestoreFailed
	status.Phase = jobPhase(status.Phase, step, failed)
	status.TargetInUse = step.Reason == api.ReasonBackupTargetInUse
	status.JobError = ""
	if status.Phase == api.PhaseFailed && job != nil {
		status.JobError = job.Problem
	}

	// The message is shown only if something is wrong: the restore has failed, its Job is retrying after an error, or
	// it is blocked. In the phase Failed, an unrelated step keeps the previous message.
	retries := step.Reason == api.ReasonRestoring && job != nil && job.Problem != "" && !job.Succeeded
	blocked := step.Reason == api.ReasonPodBlocked || step.Reason == api.ReasonBackupsUnreachable
	delayed := retries || blocked || status.TargetInUse
	switch {
	case status.Phase == api.PhaseSkipped:
		status.Message = fmt.Sprintf("nothing was restored, because the volumes already hold a cluster: "+
			"to replace its data, run kubectl raft restore -n %s %s --to-time TIME", want.Namespace, want.Name)
	case failed, status.InProgress() && delayed:
		status.Message = step.Message
	case status.Phase != api.PhaseFailed:
		status.Message = ""
	}
}

// RestoreInPlace computes status.restoreInPlace. It is the restore in progress if there is one, otherwise the
// plan for the current request, and otherwise the result of the last restore.
func RestoreInPlace(want model.Spec, seen model.Observation, decided Decisions) *api.RestoreInPlaceStatus {
	step := decided.Step
	status := seen.Persisted.InPlace.DeepCopy()
	if status.InProgress() {
		status.Phase = jobPhase(status.Phase, step, step.Reason == api.ReasonRestoreFailed)
		status.Message = step.Message
		return status
	}

	p := decided.RequestedRestore

	// Request is set when a restore starts, so without it there is no result to keep.
	if status == nil || status.Request == nil {
		return p
	}

	// The request for a canceled restore usually stays in the spec, and gets no new plan. A new plan would hide the
	// cancellation, and a script that is waiting for the plan of its next request would mistake it for that plan.
	request := want.InPlace.Request
	if p == nil || request.Confirm == status.Plan || request.Cancel == status.Plan {
		return status
	}
	return p
}
