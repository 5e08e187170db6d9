package clusterstatus

import (
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The leader continuously uploads the cluster's changes to the backup archive, which enables point-in-time recovery.
// This file turns the leader's report about the archive into status.archive and the conditions Archiving,
// PruningFailed and ArchiveUnproven.

// describeArchive sets status.archive and the archive's conditions. Without a report from the leader, status.archive
// keeps its last values.
func describeArchive(
	status *api.RaftClusterStatus, generation int64, want model.Spec, seen model.Observation, now time.Time,
) {
	if !want.Archive {
		status.Archive = nil
		meta.RemoveStatusCondition(&status.Conditions, api.ConditionArchiving)
		meta.RemoveStatusCondition(&status.Conditions, api.PruningFailed)
		meta.RemoveStatusCondition(&status.Conditions, api.ArchiveUnproven)
		return
	}

	if leader, ok := seen.Leader(); ok && leader.Report.Archive != nil {
		status.Archive = archiveStatus(status.Archive, leader.Report)
		describeProof(status, generation, leader.Report.Archive, now)
	} else if status.Archive != nil {
		status.Archive.Idle = false
	}

	c := metav1.Condition{
		Type:               api.ConditionArchiving,
		ObservedGeneration: generation,
		LastTransitionTime: model.StatusTime(now),
	}
	c.Status, c.Reason, c.Message = archiving(seen)
	if c.Status == metav1.ConditionTrue && !want.ContinuesBackups {
		c.Message += "; after a disaster, spec.bootstrap would not restore the latest changes: remove spec.bootstrap"
	}
	meta.SetStatusCondition(&status.Conditions, c)
	describePruning(status, generation, now)
}

// describePruning sets the condition PruningFailed while status.archive reports a pruning problem.
func describePruning(status *api.RaftClusterStatus, generation int64, now time.Time) {
	if status.Archive == nil || status.Archive.PruneProblem == "" {
		meta.RemoveStatusCondition(&status.Conditions, api.PruningFailed)
		return
	}

	meta.SetStatusCondition(&status.Conditions, metav1.Condition{
		Type:               api.PruningFailed,
		Status:             metav1.ConditionTrue,
		Reason:             api.PruningFailed,
		Message:            "the leader could not prune the archive: " + status.Archive.PruneProblem,
		ObservedGeneration: generation,
		LastTransitionTime: model.StatusTime(now),
	})
}

// archiveStatus computes status.archive from the leader's report and the previous value before. The result stays the
// same while the cluster is idle, so that the status need not be written.
func archiveStatus(before *api.ArchiveStatus, leader *admin.Status) *api.ArchiveStatus {
	reported := leader.Archive
	a := &api.ArchiveStatus{
		Branch:       reported.Branch,
		Notice:       reported.Notice,
		ReplaySize:   replaySize(reported.ReplayBytes),
		Schedule:     reported.Schedule,
		PruneProblem: reported.PruneProblem,
	}
	// Until is the time of the newest restorable state, and is zero if there is none. RestorableTime is the latest time
	// that a restore can specify, and may still be unknown.
	if reported.Until.IsZero() {
		return a
	}

	a.Revision = reported.Revision
	if reported.RestorableTime.IsZero() {
		return a
	}
	a.LatestRestorableTime = new(model.StatusTime(reported.RestorableTime))
	if !reported.EarliestTime.IsZero() {
		a.EarliestRestorableTime = new(model.StatusTime(reported.EarliestTime))
	}

	// The archive is idle if uploads work, nothing was archived since the last status, and the newest write is
	// restorable. The leader keeps advancing the restorable time even then, so freeze that time in the status,
	// until it is pruned.
	uploadsWork := reported.Problem == "" && !reported.NeedsBackup
	unchanged := before != nil && before.Branch == a.Branch && before.Revision == a.Revision
	a.Idle = uploadsWork && unchanged && reported.RestorableRevision == leader.Revision
	if a.Idle && before.Idle && !before.LatestRestorableTime.Before(a.EarliestRestorableTime) {
		a.LatestRestorableTime = before.LatestRestorableTime
	}
	return a
}

// replaySize converts bytes to a quantity, rounded up to whole MiB so that it is printed with a unit. It returns nil if
// the size is unknown.
func replaySize(bytes *int64) *resource.Quantity {
	if bytes == nil {
		return nil
	}
	const unit = 1 << 20
	return resource.NewQuantity((*bytes+unit-1)/unit*unit, resource.BinarySI)
}

// archiving computes the Archiving condition.
func archiving(seen model.Observation) (is metav1.ConditionStatus, reason, message string) {
	const unreported = "waiting for a leader with the current spec.backup to report the archive status"
	leader, ok := seen.Leader()
	if !ok || leader.Report.Archive == nil {
		return metav1.ConditionUnknown, api.ReasonWaitingForArchive, unreported
	}

	reported := leader.Report.Archive
	switch {
	case reported.Problem != "":
		message = fmt.Sprintf("%s cannot archive changes: %s", leader.Name, reported.Problem)
		if name := seen.MissingArchiveSecret; name != "" {
			message = fmt.Sprintf("the Secret %s does not exist: create it, or correct spec.backup; %s", name, message)
		}
		return metav1.ConditionFalse, api.ReasonArchiveFailing, message
	case seen.IsOutdated(leader) || len(seen.Outdated) > 0: // the leader may still archive to an old target
		return metav1.ConditionUnknown, api.ReasonWaitingForArchive, unreported
	case reported.NeedsBackup:
		message = leader.Name + " is taking the base backup that is required to restore from the archive"
		return metav1.ConditionFalse, api.ReasonBackupNeeded, message
	case reported.RestoreProblem != "":
		return metav1.ConditionFalse, api.ReasonRestoreAmbiguous, reported.RestoreProblem
	case reported.Until.IsZero():
		message = leader.Name + " has not reported a restorable state yet"
		return metav1.ConditionUnknown, api.ReasonWaitingForArchive, message
	}
	message = "all changes are archived, and a backup exists on which they can be replayed"
	return metav1.ConditionTrue, api.ReasonChangesArchived, message
}

// describeProof adds the period that verified backups have proven to status.archive, and sets the condition
// ArchiveUnproven while the leader reports that the newest of them had a problem.
func describeProof(status *api.RaftClusterStatus, generation int64, reported *admin.Archive, now time.Time) {
	proof := reported.Proof
	if !proof.Time.IsZero() {
		status.Archive.ProvenFromTime = new(model.StatusTime(proof.From))
		status.Archive.ProvenUntilTime = new(model.StatusTime(proof.Until))
		status.Archive.LastProofTime = new(model.StatusTime(proof.Time))
	}

	switch {
	case reported.Branch == "": // the leader could not list the location, so the damage may still be there
	case proof.Problem == "":
		meta.RemoveStatusCondition(&status.Conditions, api.ArchiveUnproven)
	default:
		meta.SetStatusCondition(&status.Conditions, metav1.Condition{
			Type:               api.ArchiveUnproven,
			Status:             metav1.ConditionTrue,
			Reason:             api.ArchiveUnproven,
			Message:            proof.Problem,
			ObservedGeneration: generation,
			LastTransitionTime: model.StatusTime(now),
		})
	}
}
