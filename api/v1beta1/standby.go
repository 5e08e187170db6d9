package v1beta1

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// StandbyStatus is the state of a cluster that is or was a standby.
type StandbyStatus struct {
	// Phase is Waiting, Loading, Following, Stalled, HandingOver, HandedOver, Diverged or Promoted.
	Phase Phase `json:"phase"`
	// Revision is the revision of the standby's data.
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// LagRevisions is the number of revisions that the source has archived, and that the standby lacks.
	// +optional
	LagRevisions int64 `json:"lagRevisions"`
	// SyncTime is the time up to which the standby has all of the source's writes. Its age is the lag.
	// +optional
	SyncTime *metav1.Time `json:"syncTime,omitempty"`
	// Promotion is the outcome of the last promotion, including which writes were lost.
	// +optional
	Promotion string `json:"promotion,omitempty"`
}

// FirstVersionWithStandbys is the cluster version that a standby and a migration need.
const FirstVersionWithStandbys = "0.4"

// PhasePromoted is the phase of a former standby.
const PhasePromoted Phase = "Promoted"

// IsActive reports whether the cluster is a standby, or is being created as one. s may be nil.
func (s *StandbyStatus) IsActive() bool { return s != nil && s.Phase != PhasePromoted }

// IsStandby reports whether the cluster is a standby or should become one. It stays true while a promotion is pending.
func (c *RaftCluster) IsStandby() bool { return c.Spec.Standby || c.Status.Standby.IsActive() }

// ExpectsArchive reports whether the cluster should be archiving now. A standby does that only for a second location.
func (c *RaftCluster) ExpectsArchive() bool {
	return c.Archives() && (c.Status.Archive != nil || (!c.IsStandby() && !c.Migrates()))
}

// StandbySource describes what a standby follows.
//
// +kubebuilder:object:generate=false
type StandbySource struct {
	Location           *Location
	IdentitySecretName ObjectName
	// PublicKeys is empty if signatures cannot be verified.
	PublicKeys []PublicKey
}

// StandbySource returns what the cluster follows as a standby. The result's Location is nil if the spec has no source.
func (c *RaftCluster) StandbySource() (s StandbySource) {
	if b := c.Spec.Backup; b != nil {
		s.Location = b.Target.DirectoryOf(c.Namespace, c.Name)
		s.IdentitySecretName = b.Encryption.Identity()
		if b.Signing != nil && c.Status.Signing.PublicKey != "" {
			s.PublicKeys = append([]PublicKey{c.Status.Signing.PublicKey}, b.Signing.PreviousPublicKeys...)
		}
	}

	r := c.Spec.Bootstrap.Restore
	if r == nil {
		return s
	}
	s.PublicKeys = append(s.PublicKeys, r.PublicKeys...)
	if r.From != nil {
		s.Location = r.From.DeepCopy()
	}
	if r.IdentitySecretName != "" {
		s.IdentitySecretName = r.IdentitySecretName
	}
	return s
}

// DetachSuffix ends a value of AnnotationConfirmPromotion that makes the standby an independent copy.
const DetachSuffix = "/detach"

// PromotionConfirmation returns the confirmation in AnnotationConfirmPromotion, or "" unless it names this cluster. A
// copied manifest therefore confirms nothing.
func (c *RaftCluster) PromotionConfirmation() (confirmation string, detaches bool) {
	value := c.Annotations[AnnotationConfirmPromotion]
	if id, _, _ := strings.Cut(value, "/"); id == "" || id != c.Status.ClusterID {
		return "", false
	}
	return strings.CutSuffix(value, DetachSuffix)
}

// SwitchoverOnly is the value of AnnotationConfirmPromotion that rules out any promotion that may lose writes.
const SwitchoverOnly = "switchover-only"
