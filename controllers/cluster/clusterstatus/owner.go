package clusterstatus

import (
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// describeOwner sets or removes the condition OwnsBackupLocation.
func describeOwner(
	status *api.RaftClusterStatus, generation int64, want model.Spec, seen model.Observation, now time.Time,
) {
	c := metav1.Condition{
		Type:               api.ConditionOwnsBackupLocation,
		Status:             metav1.ConditionUnknown,
		Reason:             api.ReasonOwnerUnchecked,
		ObservedGeneration: generation,
		LastTransitionTime: model.StatusTime(now),
	}
	record := seen.OwnerRecord
	hasEnded := record.Job != nil && (record.Job.Succeeded || record.Job.NoSuchState)
	last := meta.FindStatusCondition(status.Conditions, c.Type)

	switch {
	case !want.HasBackupTarget, record.State == model.OwnerActive && hasEnded:
		meta.RemoveStatusCondition(&status.Conditions, c.Type)
		return
	case record.State != "":
		c.Status, c.Reason, c.Message = describeOwnerRecord(record)
	// Keep the result of the Job.
	case !want.Archive, len(seen.Pods) == 0 && last != nil && last.ObservedGeneration == generation:
		return
	default:
		c.Status, c.Reason, c.Message = reportedOwner(seen)
	}
	meta.SetStatusCondition(&status.Conditions, c)
}

func describeOwnerRecord(r model.OwnerRecord) (is metav1.ConditionStatus, reason, message string) {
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

	message = "the backup location does not record yet that this cluster is " + r.State + model.WithReason(problem)
	return metav1.ConditionUnknown, api.ReasonOwnerUnchecked, message
}

// reportedOwner computes the condition from the leader's report.
func reportedOwner(seen model.Observation) (is metav1.ConditionStatus, reason, message string) {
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
	if model.IsLater(model.FirstVersionWithOwners, model.CommonVersion(seen)) {
		message = "the members' release records no owner, so a copy of this cluster can replace it while it is silent"
	}
	return metav1.ConditionUnknown, api.ReasonOwnerUnchecked, message
}
