package plan

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// describeProof adds the period that verified backups have proven to status.archive, and sets the condition
// ArchiveUnproven while the leader reports that the newest of them had a problem.
func describeProof(status *api.RaftClusterStatus, generation int64, reported *admin.Archive, now time.Time) {
	proof := reported.Proof
	if !proof.Time.IsZero() {
		status.Archive.ProvenFromTime = new(statusTime(proof.From))
		status.Archive.ProvenUntilTime = new(statusTime(proof.Until))
		status.Archive.LastProofTime = new(statusTime(proof.Time))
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
			LastTransitionTime: statusTime(now),
		})
	}
}
