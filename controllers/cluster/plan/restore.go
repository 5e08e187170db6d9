package plan

import (
	"fmt"

	api "raftsman.dev/api/v1alpha1"
)

// Restore is spec.restore of a cluster that is not initialized.
type Restore struct {
	// Spec has the location, also if the RaftCluster names only a RaftBackup. Problem says why it is unknown.
	Spec    api.RestoreSpec
	Problem string
	// Digest changes with everything in the RaftCluster that may make a failed restore succeed.
	Digest string
}

// beginRestore takes the place of requestBootstrap. So a restore begins only when all volumes are empty, and a
// RaftCluster that is applied again to its old volumes keeps their data.
func beginRestore(want Spec) Step {
	s := Step{
		Reason:    api.ReasonRestoring,
		Operation: api.OperationRestore,
		Message:   "all members have empty volumes: restoring spec.restore",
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

	s := Step{Reason: api.ReasonRestoring, Operation: api.OperationRestore, Message: "restoring spec.restore"}
	if status.Phase == api.PhaseRunning {
		return runRestore(want, seen, s), true
	}
	if s, ok := startAfterJob(seen, s, want.Replicas); ok {
		return s, true
	}

	done := *status
	done.Phase = api.PhaseComplete
	s.Action, s.Event = PatchStatus{Restore: &done}, api.EventRestored
	s.Message = fmt.Sprintf("restored revision %d from %s; the cluster continues at revision %d",
		done.Revision, done.Source, done.NewRevision)
	return s, true
}

// runRestore stops the Pods, runs the Job on the volume of the first member, and records its result.
func runRestore(want Spec, seen Observation, s Step) Step {
	if want.Restore == nil { // the API server rejects its removal
		return failedRestore(s, "spec.restore is missing: delete the RaftCluster")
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
	if s, ok := stopForJob(seen, s, run); ok {
		return s
	}

	j := seen.Job
	if j.Failed {
		return failedRestore(s, fmt.Sprintf("%s; to try again, change spec.restore or delete Job %s",
			j.Problem, j.Name))
	}
	s.Action = PatchStatus{
		Restore: &api.RestoreStatus{
			Phase:       api.PhaseStarting,
			Source:      j.Result.Location,
			Revision:    j.Result.Revision,
			NewRevision: j.Result.NewRevision,
		},
	}
	return s
}

// describeRestore sets the message of a restore, if there is one.
func describeRestore(status *api.RestoreStatus, step Step) {
	if status == nil {
		return
	}
	switch {
	case status.Phase == api.PhaseSkipped:
		status.Message = "nothing was restored, because the volumes already hold a cluster: " +
			"to give up its data, delete the RaftCluster and its volume claims, and apply it again"
	case step.Reason == api.ReasonRestoreFailed:
		status.Message = step.Message
	default:
		status.Message = ""
	}
}
