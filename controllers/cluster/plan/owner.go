package plan

import (
	"k8s.io/apimachinery/pkg/api/meta"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A backup location records its owner, and whether that cluster runs, hibernates or has stopped for good. An archiving
// leader records that it runs. The operator records the rest with a Job, because no member is left to do it. That Job
// touches no member, so it is no step of the planner, and a failing bucket delays nothing.
//
// This file decides when the Job runs. The condition OwnsBackupLocation is the operator's memory of what it has
// recorded.

// CanRecordOwner reports whether the cluster has a backup location, and a program that can record its state there.
func CanRecordOwner(c *api.RaftCluster) bool {
	hasLocation := c.Spec.Backup != nil && c.Status.ClusterID != "" && !c.IsStandby() && !c.Migrates()
	return hasLocation && !model.IsLater(model.FirstVersionWithOwners, c.Status.Version)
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
		return model.OwnerHibernating
	// Without an archive, nothing else would end the recorded hibernation before the next backup.
	case want.Replicas > 0 && !want.Archive && last != nil:
		return model.OwnerActive
	}
	return ""
}
