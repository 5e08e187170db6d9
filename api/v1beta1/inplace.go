package v1beta1

// RestoreInPlaceSpec requests that the data of a cluster is replaced. The operator answers with a plan in
// status.restoreInPlace. Once the restore has begun, only cancel stops it.
//
// +kubebuilder:validation:XValidation:rule="has(self.clusterID) == has(self.to)",message="restoreInPlace needs both clusterID and to"
type RestoreInPlaceSpec struct {
	// ClusterID is status.clusterID. The restored cluster gets a new ID, so the request has no effect afterwards.
	// +optional
	ClusterID ID `json:"clusterID,omitempty"`
	// To selects exactly one state: by file, or by branch and one of time, revision and backupName. Its fields are
	// those of bootstrap.restore.
	// +optional
	// +kubebuilder:validation:XValidation:rule="has(self.file) || (has(self.branch) && (has(self.time) || has(self.revision) || has(self.backupName)))",message="restoreInPlace.to must select exactly one state: set branch, and time, revision or backupName"
	// +kubebuilder:validation:XValidation:rule="!has(self.keepRevision) || !self.keepRevision",message="a restore in place always raises the revision, because clients have seen later ones: remove keepRevision"
	To *RestoreSpec `json:"to,omitempty"`
	// Confirm is status.restoreInPlace.plan. The restore begins when both are equal.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Confirm string `json:"confirm,omitempty"`
	// Cancel is status.restoreInPlace.plan. It stops that restore and starts the old members again, unless the restored
	// member has already started.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Cancel string `json:"cancel,omitempty"`
}

// The phases that only a restore in place has.
const (
	PhaseRefused    Phase = "Refused"    // the request cannot be performed
	PhaseCleaningUp Phase = "CleaningUp" // the restored member has started, and the old volumes are deleted
	PhaseCanceling  Phase = "Canceling"  // the Job and the restored member are stopped
	PhaseCanceled   Phase = "Canceled"   // the old members are started again
)

// RestoreInPlaceStatus is the plan of a restore in place, and its progress. The operator relies on it.
type RestoreInPlaceStatus struct {
	RestoreStatus `json:",inline"`
	// Plan is the hash to quote in confirm or cancel. It is valid for one attempt on one RaftCluster.
	Plan string `json:"plan"`
	// OldClusterID is the ID of the cluster that is replaced.
	OldClusterID string `json:"oldClusterID"`
	// NewClusterID is the ID of the restored cluster.
	NewClusterID string `json:"newClusterID"`
	// To is the confirmed state, with its location and its keys. It is set when the restore begins.
	// +optional
	To *RestoreSpec `json:"to,omitempty"`
	// OldVoters is the number of voters when the restore began, if all were healthy.
	// +optional
	OldVoters int32 `json:"oldVoters,omitempty"`
}

// Cancelable reports whether the restore has begun, and the old data is still there.
func (s *RestoreInPlaceStatus) Cancelable() bool { return s != nil && s.RestoreStatus.InProgress() }

// InProgress reports whether the Pods are stopped for the restore.
func (s *RestoreInPlaceStatus) InProgress() bool {
	return s.Cancelable() || (s != nil && (s.Phase == PhaseCleaningUp || s.Phase == PhaseCanceling))
}

// Clusters returns the ID that the cluster has in the current phase, and the ID that is abandoned for it. Both are
// empty in a phase that changes neither.
func (s *RestoreInPlaceStatus) Clusters() (current, abandoned string) {
	switch s.Phase {
	case PhaseStarting:
		return s.NewClusterID, s.OldClusterID
	case PhaseCanceling:
		return s.OldClusterID, s.NewClusterID
	}
	return "", ""
}
