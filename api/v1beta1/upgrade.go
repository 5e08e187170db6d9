package v1beta1

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// AutoFinalizeSpec says when the operator finalizes an upgrade without a request.
type AutoFinalizeSpec struct {
	// Enabled turns on automatic finalization, and defaults to true. If false, you must finalize upgrades with kubectl
	// raft finalize-upgrade.
	// +optional
	Enabled *bool `json:"enabled,omitempty"`
	// After is how long all members must have been healthy with the new release. Defaults to 24h. The timer restarts
	// after a member has crashed, and after an interruption of more than 10 minutes.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('30s') && duration(self) <= duration('2160h')",message="autoFinalize.after must be a duration between 30s and 2160h"
	After Duration `json:"after,omitempty"`
}

// Delay returns After or its default. It returns 0 if automatic finalization is disabled.
func (s AutoFinalizeSpec) Delay() time.Duration {
	if !IsEnabled(s.Enabled) {
		return 0
	}
	return s.After.Or(24 * time.Hour)
}

// UpgradeStatus describes an upgrade that has reached all members and is not finalized.
type UpgradeStatus struct {
	// TargetVersion is the cluster version after the finalization, such as 0.3.
	TargetVersion string `json:"targetVersion"`
	// HealthyStartTime is the time from which spec.autoFinalize.after counts.
	// +optional
	HealthyStartTime metav1.Time `json:"healthyStartTime,omitzero"`
	// InterruptionTime is set while a member is unhealthy or not up to date, or the cluster is paused.
	// +optional
	InterruptionTime metav1.Time `json:"interruptionTime,omitzero"`
	// FinalizationTime is when the operator will finalize the upgrade if the members stay healthy.
	// +optional
	FinalizationTime metav1.Time `json:"finalizationTime,omitzero"`
	// Problem explains why the operator does not finalize the upgrade, not even on request.
	// +optional
	Problem string `json:"problem,omitempty"`
	// Finalizing is set before the operator sends the request to the members. From then on, the operator rejects a
	// rollback.
	// +optional
	Finalizing bool `json:"finalizing,omitempty"`
}

// RolloutStatus describes the change of a cluster without spec.image to a new image of the operator.
type RolloutStatus struct {
	// Image is the operator's image.
	Image string `json:"image"`
	// Blocking is true if other clusters must wait until this cluster is healthy with the new image. It is false if
	// this cluster was already unhealthy before the rollout. Other clusters do not wait while a healthy cluster is
	// paused or its Pods are rejected.
	// +optional
	Blocking bool `json:"blocking,omitempty"`
}

// The metadata of a RaftBackup that the operator creates before an upgrade.
const (
	// LabelUpgradeOf is the ID of the cluster, a dash, and the cluster version from which it is upgraded.
	LabelUpgradeOf = "raftsman.dev/upgrade-of"
	// AnnotationStatefulSetGeneration is the generation that the members' StatefulSet had. It tells a repeated upgrade
	// from the same upgrade.
	AnnotationStatefulSetGeneration = "raftsman.dev/statefulset-generation"
)
