package plan

import (
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1alpha1"
)

// describeArchive sets status.archive and the condition Archiving. Without a report the archive keeps its last state, and ages.
func describeArchive(status *api.RaftClusterStatus, generation int64, want Spec, seen Observation, now time.Time) {
	if !want.Archive {
		status.Archive = nil
		meta.RemoveStatusCondition(&status.Conditions, api.ConditionArchiving)
		return
	}
	c := metav1.Condition{
		Type: api.ConditionArchiving, ObservedGeneration: generation, LastTransitionTime: metav1.NewTime(now.Truncate(time.Second)),
		Status: metav1.ConditionUnknown, Reason: api.ReasonWaitingForArchive, Message: "no leader with the current spec.archive reports its archive yet",
	}
	if leader, ok := seen.Leader(); ok && leader.Report.Archive != nil {
		a := leader.Report.Archive
		if !a.Until.IsZero() {
			status.Archive = &api.ArchiveStatus{Revision: a.Revision, Until: new(metav1.NewTime(a.Until))}
		}
		switch {
		case a.Problem != "":
			c.Status, c.Reason, c.Message = metav1.ConditionFalse, api.ReasonArchiveFailing, fmt.Sprintf("%s cannot archive changes: %s", leader.Name, a.Problem)
		case seen.outdated(leader) || len(seen.Outdated) > 0: // it may archive to another target
		case a.NeedsBackup:
			c.Status, c.Reason = metav1.ConditionFalse, api.ReasonBackupNeeded
			c.Message = fmt.Sprintf("the archive cannot be restored until a new backup is complete: kubectl get raftbackups -l %s=%s", api.LabelArchive, want.Name)
		default:
			c.Status, c.Reason, c.Message = metav1.ConditionTrue, api.ReasonChangesArchived, "all changes are archived, and a backup exists on which they can be replayed"
		}
	}
	if a := status.Archive; a != nil && a.Until != nil {
		a.RPOSeconds = new(max(int64(now.Sub(a.Until.Time).Seconds()), 0))
	}
	meta.SetStatusCondition(&status.Conditions, c)
}
