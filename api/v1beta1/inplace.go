package v1beta1

// RestoreInPlaceSpec requests that the data of a cluster is replaced. The operator answers with a plan in
// status.restoreInPlace. Once the restore has begun, only cancel stops it.
//
// +kubebuilder:validation:XValidation:rule="has(self.clusterID) == (has(self.time) || has(self.revision) || has(self.backupName) || has(self.branch) || has(self.file))",message="restoreInPlace needs both clusterID and the state to restore: set time, revision, backupName, branch or file"
type RestoreInPlaceSpec struct {
	RestoreOptions `json:",inline"`
	// ClusterID must match status.clusterID. The restored cluster gets a new ID, so the request cannot be applied
	// twice.
	// +optional
	ClusterID ID `json:"clusterID,omitempty"`
	// AcceptDataLoss permits a restore of the latest state of this cluster although a member does not answer, and may
	// have later writes on its volume. A request with time, revision or backupName does not need it.
	// +optional
	AcceptDataLoss bool `json:"acceptDataLoss,omitempty"`
	// Confirm approves the restore. Set it to the value of status.restoreInPlace.plan to start the restore.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Confirm string `json:"confirm,omitempty"`
	// Cancel aborts the restore and restarts the old members. Set it to the value of status.restoreInPlace.plan. It has
	// no effect once the restored member has started.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Cancel string `json:"cancel,omitempty"`
}

// The phases that only an in-place restore has.
const (
	PhaseRefused    Phase = "Refused"    // the request cannot be performed
	PhaseCleaningUp Phase = "CleaningUp" // the restored member has started, and the old volumes are deleted
	PhaseCanceling  Phase = "Canceling"  // the Job and the restored member are stopped
	PhaseCanceled   Phase = "Canceled"   // the old members are started again
)

// RestoreInPlaceStatus is the plan of an in-place restore, and its progress. The operator relies on it.
type RestoreInPlaceStatus struct {
	RestoreStatus `json:",inline"`
	// Plan is the hash to copy to confirm or cancel. It is valid for one attempt on one RaftCluster.
	Plan string `json:"plan"`
	// OldClusterID is the ID of the cluster that is replaced.
	OldClusterID string `json:"oldClusterID"`
	// NewClusterID is the ID of the restored cluster.
	NewClusterID string `json:"newClusterID"`
	// Request is the confirmed request, with its location and its keys. It is set when the restore begins.
	// +optional
	Request *RestoreOptions `json:"request,omitempty"`
	// OldVoters is the number of voters when the restore began, if all were healthy.
	// +optional
	OldVoters int32 `json:"oldVoters,omitempty"`
}

// Cancelable reports whether the restore has started and the old data still exists.
func (s *RestoreInPlaceStatus) Cancelable() bool { return s != nil && s.RestoreStatus.InProgress() }

// InProgress reports whether the Pods are stopped for the restore.
func (s *RestoreInPlaceStatus) InProgress() bool {
	return s.Cancelable() || (s != nil && (s.Phase == PhaseCleaningUp || s.Phase == PhaseCanceling))
}

// Clusters returns the cluster ID that becomes current in this phase, and the cluster ID that is abandoned in its
// favour. Both are empty in phases that do not switch clusters.
func (s *RestoreInPlaceStatus) Clusters() (current, abandoned string) {
	switch s.Phase {
	case PhaseStarting:
		return s.NewClusterID, s.OldClusterID
	case PhaseCanceling:
		return s.OldClusterID, s.NewClusterID
	}
	return "", ""
}
