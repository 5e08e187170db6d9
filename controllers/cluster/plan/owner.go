package plan

import (
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// A backup location records its owner, and whether that cluster runs, hibernates or has stopped for good. An archiving
// leader records that it runs. The operator records the rest with a Job, because no member is left to do it. That Job
// touches no member, so it is no step of the planner, and a failing bucket delays nothing.
//
// This file decides when the Job runs, and sets the condition OwnsBackupLocation. That condition is also the operator's
// memory of what it has recorded.

// The values of `raftsman backup owner --state`.
const (
	OwnerActive      = "active"
	OwnerHibernating = "hibernating"
	OwnerStopped     = "stopped"
)

// firstVersionWithOwners is the first release that has the Job's command.
const firstVersionWithOwners = "0.4.0"

// CanRecordOwner reports whether the cluster has a backup location, and a program that can record its state there.
func CanRecordOwner(c *api.RaftCluster) bool {
	hasLocation := c.Spec.Backup != nil && c.Status.ClusterID != "" && !c.IsStandby() && !c.Migrates()
	return hasLocation && !isLater(firstVersionWithOwners, c.Status.Version)
}

// OwnerStateToRecord returns the state that a Job must record for c now, or "".
func OwnerStateToRecord(c *api.RaftCluster, want Spec, seen Observation) string {
	if !CanRecordOwner(c) || want.Paused || want.Deleting {
		return ""
	}

	last := meta.FindStatusCondition(c.Status.Conditions, api.ConditionOwnsBackupLocation)
	isRecorded := last != nil && last.ObservedGeneration == c.Generation &&
		(last.Reason == api.ReasonHibernationRecorded || last.Reason == api.ReasonNotLocationOwner)
	switch {
	// The last members upload their changes while they stop, and their leader would record that it runs.
	case want.Replicas == 0 && len(seen.Pods) == 0 && !isRecorded:
		return OwnerHibernating
	// Without an archive, nothing else would end the recorded hibernation before the next backup.
	case want.Replicas > 0 && !want.Archive && last != nil:
		return OwnerActive
	}
	return ""
}

// OwnerRecord describes the attempt to record the result of OwnerStateToRecord.
type OwnerRecord struct {
	// State is "" if there is nothing to record.
	State string
	// Job is nil if the Job for State does not exist yet. Problem explains why it cannot be read or created.
	Job     *Job
	Problem string
}

// describeOwner sets or removes the condition OwnsBackupLocation.
func describeOwner(status *api.RaftClusterStatus, generation int64, want Spec, seen Observation, now time.Time) {
	c := metav1.Condition{
		Type:               api.ConditionOwnsBackupLocation,
		Status:             metav1.ConditionUnknown,
		Reason:             api.ReasonOwnerUnchecked,
		ObservedGeneration: generation,
		LastTransitionTime: statusTime(now),
	}
	record := seen.OwnerRecord
	hasEnded := record.Job != nil && (record.Job.Succeeded || record.Job.NoSuchState)
	last := meta.FindStatusCondition(status.Conditions, c.Type)

	switch {
	case !want.HasBackupTarget, record.State == OwnerActive && hasEnded:
		meta.RemoveStatusCondition(&status.Conditions, c.Type)
		return
	case record.State != "":
		c.Status, c.Reason, c.Message = record.describe()
	// Keep the result of the Job.
	case !want.Archive, len(seen.Pods) == 0 && last != nil && last.ObservedGeneration == generation:
		return
	default:
		c.Status, c.Reason, c.Message = reportedOwner(seen)
	}
	meta.SetStatusCondition(&status.Conditions, c)
}

func (r OwnerRecord) describe() (is metav1.ConditionStatus, reason, message string) {
	problem := r.Problem
	j := r.Job
	switch {
	case j == nil:
	case j.Succeeded:
		return metav1.ConditionTrue, api.ReasonHibernationRecorded,
			"the backup location records that this cluster hibernates, so only a takeover replaces it"
	case j.NoSuchState:
		return metav1.ConditionFalse, api.ReasonNotLocationOwner, j.Problem
	case j.Blocked != "":
		problem = fmt.Sprintf("Job %s cannot run: %s", j.Name, j.Blocked)
	default:
		problem = j.Problem
	}

	message = "the backup location does not record yet that this cluster is " + r.State + withReason(problem)
	return metav1.ConditionUnknown, api.ReasonOwnerUnchecked, message
}

// reportedOwner computes the condition from the leader's report.
func reportedOwner(seen Observation) (is metav1.ConditionStatus, reason, message string) {
	if leader, ok := seen.Leader(); ok && leader.Report.Archive != nil {
		o := leader.Report.Archive.Ownership
		switch {
		case o.Problem != "":
			return metav1.ConditionFalse, api.ReasonNotLocationOwner, o.Problem
		case o.Owner != "" && o.Caveat != "":
			return metav1.ConditionTrue, api.ReasonLocationOwned,
				"this cluster owns its backup location, but " + o.Caveat
		case o.Owner != "":
			return metav1.ConditionTrue, api.ReasonLocationOwned, "this cluster owns its backup location"
		}
	}

	message = "no leader has reported the owner of the backup location"
	if isLater(firstVersionWithOwners, commonVersion(seen)) {
		message = "the members' release records no owner, so a copy of this cluster can replace it while it is silent"
	}
	return metav1.ConditionUnknown, api.ReasonOwnerUnchecked, message
}
