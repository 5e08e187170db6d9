package v1beta1

import (
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ID is the ID of a cluster or a member.
//
// +kubebuilder:validation:MaxLength=16
// +kubebuilder:validation:Pattern=`^[0-9a-f]{16}$`
type ID string

// PublicKey is an Ed25519 public key that verifies backups and archives. It is the line between BEGIN and END in the
// key's PEM file.
//
// +kubebuilder:validation:MaxLength=60
// +kubebuilder:validation:Pattern=`^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$`
type PublicKey string

// PEM returns the key as a PEM block.
func (k PublicKey) PEM() string {
	return "-----BEGIN PUBLIC KEY-----\n" + string(k) + "\n-----END PUBLIC KEY-----\n"
}

// SigningStatus describes the key that signs backups and the archive.
type SigningStatus struct {
	// PublicKey verifies the signatures of backups and the archive. Keep a copy outside Kubernetes, so that you can
	// specify it in spec.bootstrap.restore.publicKeys.
	// +optional
	PublicKey PublicKey `json:"publicKey,omitempty"`
	// Problem explains why the key cannot be created, read or used.
	// +optional
	Problem string `json:"problem,omitempty"`
}

// BackupSpec says where and how a cluster's data is backed up.
type BackupSpec struct {
	// Target is the location in which backups and the archive are stored, under NAMESPACE/NAME. RaftClusters can share
	// a target. A new RaftCluster does not restore from its directory while another cluster is writing to it.
	Target Location `json:"target"`
	// Archive configures continuous archiving, which uploads all changes to the target every few seconds. It enables
	// point-in-time recovery to any second or revision.
	// +optional
	// +kubebuilder:default={}
	Archive ArchiveSpec `json:"archive,omitzero"`
	// Encryption configures encryption of backups and the archive. If unset, anyone with read access to the target can
	// read all data.
	// +optional
	Encryption *EncryptionSpec `json:"encryption,omitempty"`
	// Signing specifies your own key for signing backups and the archive. If unset, the operator generates a key in the
	// NAME-backup-signing Secret, which is lost if the namespace is deleted.
	// +optional
	Signing *SigningSpec `json:"signing,omitempty"`
}

// ArchiveSpec configures the archive of changes.
type ArchiveSpec struct {
	// Enabled turns on continuous archiving. If false, data is backed up only by RaftBackups. Set it to false if the
	// target is a volume that is not ReadWriteMany.
	// +optional
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`
	// Interval is the time between uploads. It is roughly the recovery point objective (RPO): the period of writes that
	// you lose if the whole cluster is lost.
	// +optional
	// +kubebuilder:default="5s"
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('1h')",message="backup.archive.interval must be a duration between 1s and 1h"
	Interval Duration `json:"interval,omitempty"`
}

// Archives reports whether the members archive their changes.
func (c *RaftCluster) Archives() bool {
	return c.Spec.Backup != nil && IsEnabled(c.Spec.Backup.Archive.Enabled)
}

// EncryptionSpec configures encryption with age.
type EncryptionSpec struct {
	// Recipients are the age public keys to encrypt with, as printed by age-keygen. Any of the matching private keys
	// can decrypt the data. The keys must be either all classic or all post-quantum.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=4096
	// +kubebuilder:validation:items:Pattern=`^age1[a-z0-9]{58,}$`
	// +kubebuilder:validation:XValidation:rule="self.all(r, r.startsWith('age1pq1')) || !self.exists(r, r.startsWith('age1pq1')) || (oldSelf.hasValue() && self == oldSelf.value())",optionalOldSelf=true,message="encryption.recipients mixes post-quantum keys (age1pq1...) with classic keys, which age does not allow: use only one kind"
	// +listType=atomic
	Recipients []string `json:"recipients"`
	// IdentitySecretName is the name of a Secret whose key "identity" contains age private keys. The Secret is read
	// only to restore or verify a backup, and by a standby.
	// +optional
	IdentitySecretName ObjectName `json:"identitySecretName,omitempty"`
}

// Identity returns the name of the Secret with the private keys. It is empty if no Secret is specified or e is nil.
func (e *EncryptionSpec) Identity() ObjectName {
	if e == nil {
		return ""
	}
	return e.IdentitySecretName
}

// SigningSpec names the keys that sign and verify. A restore from the cluster's own target uses only what they verify.
type SigningSpec struct {
	// SecretName is the name of a Secret whose key "signing.key" contains a PEM-encoded Ed25519 private key.
	SecretName ObjectName `json:"secretName"`
	// PreviousPublicKeys are earlier values of status.signing.publicKey, which are needed to verify older backups.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	PreviousPublicKeys []PublicKey `json:"previousPublicKeys,omitempty"`
}

// ArchiveStatus is the state of the archive.
type ArchiveStatus struct {
	// Branch is the ID of the history that the leader archives. It changes if the target holds another history of this
	// cluster, for example after the volumes of all members were restored from snapshots.
	// +optional
	Branch string `json:"branch,omitempty"`
	// Notice reports that the current leader has begun a new branch, or has found a gap in the archive.
	// +optional
	Notice string `json:"notice,omitempty"`
	// Revision is the newest archived revision.
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// Idle is true while archiving works and all writes are archived. LatestRestorableTime does not advance while the
	// archive is idle.
	// +optional
	Idle bool `json:"idle,omitempty"`
	// EarliestRestorableTime is the earliest time to which the current branch can be restored. Later times can have
	// gaps, and other branches can have earlier times: kubectl raft list-backups shows both. After old backups were
	// deleted, it can be outdated for a minute, and then absent for a while. It follows any damage that a verified
	// backup has found.
	// +optional
	EarliestRestorableTime *metav1.Time `json:"earliestRestorableTime,omitempty"`
	// LatestRestorableTime is the time of the newest state that can be restored. Its age is the recovery point,
	// unless idle is true. It is absent while the leader knows of no such state.
	// +optional
	LatestRestorableTime *metav1.Time `json:"latestRestorableTime,omitempty"`
	// ProvenFromTime is the start of the newest period that verified backups have replayed. Other times are unchecked.
	// +optional
	ProvenFromTime *metav1.Time `json:"provenFromTime,omitempty"`
	// ProvenUntilTime is the end of that period.
	// +optional
	ProvenUntilTime *metav1.Time `json:"provenUntilTime,omitempty"`
	// LastProofTime is when that period was last extended.
	// +optional
	LastProofTime *metav1.Time `json:"lastProofTime,omitempty"`
	// ReplaySize is the uncompressed size of the changes that must be replayed on top of a backup to restore the latest
	// state, rounded up to a multiple of 1Mi. It is unset if the leader knows of no such backup.
	// +optional
	ReplaySize *resource.Quantity `json:"replaySize,omitempty"`
	// Schedule is the schedule that created the oldest scheduled backup in the target. While schedules take backups,
	// they prune the archive. Otherwise, the leader prunes it and keeps at least the last 7 days, unless a schedule
	// has no recorded limit.
	// +optional
	Schedule string `json:"schedule,omitempty"`
	// PruneProblem explains why the leader could not prune the archive. The leader retries every hour.
	// +optional
	PruneProblem string `json:"pruneProblem,omitempty"`
}

// Lag returns the age of the oldest writes that a restore could lose. known is false if a is nil, or if no state can be
// restored.
func (a *ArchiveStatus) Lag(now time.Time) (lag time.Duration, known bool) {
	switch {
	case a == nil || a.LatestRestorableTime == nil:
		return 0, false
	case a.Idle:
		return 0, true
	}
	return max(now.Sub(a.LatestRestorableTime.Time), 0), true
}

// BootstrapSpec selects the data with which a new cluster begins. At most one field is set.
//
// +kubebuilder:validation:XValidation:rule="[has(self.empty), has(self.restore), has(self.migration)].filter(isSet, isSet).size() <= 1",message="bootstrap.empty, bootstrap.restore and bootstrap.migration are mutually exclusive: keep one"
type BootstrapSpec struct {
	// Empty creates a cluster without data, even if spec.backup.target contains backups for this cluster name. Specify
	// it as {}.
	// +optional
	Empty *EmptyBootstrap `json:"empty,omitempty"`
	// Restore initializes the cluster from a backup. It fails if no backup exists.
	// +optional
	Restore *RestoreSpec `json:"restore,omitempty"`
	// Migration initializes the cluster by copying a running etcd or Raftsman cluster, which it then replaces.
	// +optional
	Migration *MigrationSpec `json:"migration,omitempty"`
}

// RestoresByDefault reports whether a new cluster restores the newest state from its own backups because spec.bootstrap
// is unset. If it has no backups, it starts empty.
func (c *RaftCluster) RestoresByDefault() bool {
	return c.Spec.Backup != nil && c.Spec.Bootstrap == BootstrapSpec{}
}

// ContinuesBackups reports whether a new RaftCluster with this spec would restore the newest state of its own backups.
func (c *RaftCluster) ContinuesBackups() bool {
	r := c.InitialRestore()
	return r != nil && r.From == nil && r.BackupName == "" && r.Branch == "" && r.Time == "" && r.Revision == 0
}

// InitialRestore returns a copy of the restore that initializes a new cluster, or nil if the cluster is not initialized
// by a restore.
func (c *RaftCluster) InitialRestore() *RestoreSpec {
	if c.IsStandby() { // its members load the data themselves
		return nil
	}
	if c.RestoresByDefault() {
		return &RestoreSpec{RestoreOptions: RestoreOptions{Timeout: "12h"}} // the field's default
	}
	return c.Spec.Bootstrap.Restore.DeepCopy()
}

// Migrates reports whether spec.bootstrap.migration is in effect. A standby ignores it, because it is a leftover in
// its source's manifest.
func (c *RaftCluster) Migrates() bool {
	if c.Spec.Bootstrap.Migration == nil {
		return false
	}
	if s := c.Status.Migration; s != nil {
		return s.Phase != PhaseComplete && s.Phase != PhaseSkipped
	}
	return !c.Spec.Standby && c.Status.Standby == nil
}

// EmptyBootstrap begins a cluster without data. It has no fields.
type EmptyBootstrap struct{}

// RestoreSpec selects the state with which a new cluster begins. By default that is the newest one at the location.
//
// +kubebuilder:validation:XValidation:rule="!(has(self.file) && has(self.sourceClusterID))",message="restore.file has only one state: remove sourceClusterID"
type RestoreSpec struct {
	RestoreOptions `json:",inline"`
	// SourceClusterID selects the old cluster with this ID, and the clusters that were restored or recovered from it.
	// It is needed only if the location also has other clusters.
	// +optional
	SourceClusterID ID `json:"sourceClusterID,omitempty"`
	// KeepRevision preserves the restored revision, and lets clients renew their leases. By default, the revision is
	// raised, the history is compacted and existing leases cannot be renewed, so that clients discard later writes and
	// locks. Enable it only if there were no writes after the restored state.
	// +optional
	KeepRevision bool `json:"keepRevision,omitempty"`
}

// RestoreOptions are the fields that spec.bootstrap.restore and spec.restoreInPlace have in common.
//
// +kubebuilder:validation:XValidation:rule="!(has(self.time) && has(self.revision))",message="restore.time and restore.revision are mutually exclusive: remove one"
// +kubebuilder:validation:XValidation:rule="!has(self.file) || !(has(self.backupName) || has(self.time) || has(self.revision) || has(self.branch))",message="restore.file has only one state: remove backupName, time, revision and branch"
// +kubebuilder:validation:XValidation:rule="!(has(self.file) && has(self.publicKeys))",message="restore.file has no signature that could be verified: remove publicKeys"
// +kubebuilder:validation:XValidation:rule="!has(self.file) || has(self.from)",message="restore.file needs a location: set restore.from"
// +kubebuilder:validation:XValidation:rule="has(self.file) || !has(self.skipHashCheck) || !self.skipHashCheck",message="restore.skipHashCheck applies only to restore.file: remove it"
type RestoreOptions struct {
	// From is the directory that contains the backups. A RaftCluster's directory is its backup target with
	// NAMESPACE/NAME appended to the prefix or path. Defaults to the directory of the RaftBackup in backupName, or
	// otherwise to this cluster's own directory.
	// +optional
	From *Location `json:"from,omitempty"`
	// BackupName is the name of the backup to restore. If time or revision is also set, the archive is replayed on top
	// of this backup.
	// +optional
	BackupName RelativePath `json:"backupName,omitempty"`
	// Branch selects a branch of the cluster's history. It is required if several branches contain the requested state,
	// in which case the status lists them. If backupName, time and revision are unset, the latest state of the branch
	// is restored.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	// +kubebuilder:validation:Pattern=`^[0-9a-f]{16}-[0-9]+(\.[0-9a-f]+)?$`
	Branch string `json:"branch,omitempty"`
	// PublicKeys are the status.signing.publicKey values of the source clusters. The restore uses only objects that are
	// verified by one of these keys or by this cluster's own key. If from is unset, the restore also trusts the
	// RaftBackup's key, the keys in spec.backup.signing, or the key in a surviving NAME-backup-signing Secret. If there
	// is no key at all, signatures are not verified.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	PublicKeys []PublicKey `json:"publicKeys,omitempty"`
	// SigningSecretName is a Secret with a saved signing.key, whose public key is added to publicKeys.
	// +optional
	SigningSecretName ObjectName `json:"signingSecretName,omitempty"`
	// Time is the target for point-in-time recovery, such as 2026-12-24T14:05:00Z. The state at the start of that
	// second is restored. Requires an archive.
	// +optional
	// +kubebuilder:validation:MaxLength=25
	// +kubebuilder:validation:Pattern=`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[-+]\d\d:\d\d)$`
	Time string `json:"time,omitempty"`
	// Revision is the revision to restore to.
	// +optional
	// +kubebuilder:validation:Minimum=1
	Revision int64 `json:"revision,omitempty"`
	// File is a snapshot file in the backup location, created by etcdctl snapshot save from etcd or Raftsman. It can be
	// compressed as .zip, .gz or .zst. Because a snapshot contains a single state, you cannot combine file with the
	// fields that select a state.
	// +optional
	File RelativePath `json:"file,omitempty"`
	// SkipHashCheck accepts a file without a checksum, such as etcd's member/snap/db. Such a file may be missing the
	// latest writes.
	// +optional
	SkipHashCheck bool `json:"skipHashCheck,omitempty"`
	// IdentitySecretName is the name of a Secret whose key "identity" contains age private keys, for encrypted backups.
	// Defaults to the Secret in the RaftBackup's spec, or otherwise the Secret in spec.backup.encryption.
	// +optional
	IdentitySecretName ObjectName `json:"identitySecretName,omitempty"`
	// Timeout is the time after which an unfinished restore Job fails, measured from the creation of the Job.
	// +optional
	// +kubebuilder:default="12h"
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('720h')",message="restore.timeout must be a duration between 1s and 720h"
	Timeout Duration `json:"timeout,omitempty"`
}

// RestoreSelection has the fields of a RestoreSpec that select another state than the newest.
type RestoreSelection struct {
	// BackupName is copied from spec.bootstrap.restore.
	// +optional
	BackupName RelativePath `json:"backupName,omitempty"`
	// Time is copied from spec.bootstrap.restore.
	// +optional
	// +kubebuilder:validation:MaxLength=25
	Time string `json:"time,omitempty"`
	// Revision is copied from spec.bootstrap.restore.
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// File is copied from spec.bootstrap.restore.
	// +optional
	File RelativePath `json:"file,omitempty"`
}

// RequestedRestore returns the new value for status.requestedRestore. The value tracks the spec until the restore has
// ended, and is frozen after that.
func (c *RaftCluster) RequestedRestore() *RestoreSelection {
	r, recorded := c.Spec.Bootstrap.Restore, c.Status.RequestedRestore
	ended := c.Status.Restore != nil && !c.Status.Restore.InProgress()
	if r == nil || (ended && recorded != nil) {
		return recorded
	}
	return &RestoreSelection{BackupName: r.BackupName, Time: r.Time, Revision: r.Revision, File: r.File}
}

// Phase is a step of a restore, a migration or a recovery. Restore and recovery stop all Pods, run a Job on one volume,
// and start the Pods again.
type Phase string

const (
	PhasePlanned  Phase = "Planned"  // a recovery waits for its confirmation
	PhaseStopping Phase = "Stopping" // a confirmed recovery stops the Pods, and can still be canceled
	PhaseRunning  Phase = "Running"  // the Pods are stopped, and the Job runs
	PhaseFailed   Phase = "Failed"   // the Job has failed; the phase returns to Running once the cause is fixed
	PhaseStarting Phase = "Starting" // the Job has succeeded, and the Pods are started
	PhaseComplete Phase = "Complete"
	// PhaseSkipped means that a restore or a migration did not start, because the volumes already held a cluster.
	PhaseSkipped Phase = "Skipped"
)

// AwaitsJob reports whether a restore or a recovery has begun, and its Job has not succeeded yet.
func (p Phase) AwaitsJob() bool { return p == PhaseRunning || p == PhaseFailed }

// RestoreStatus is the state of a restore. The operator relies on its phase.
type RestoreStatus struct {
	// Phase is Running, Failed, Starting or Complete; or Skipped, if the volumes already held a cluster. An in-place
	// restore also has Planned and Refused before it begins, CleaningUp before Complete, and Canceling and Canceled.
	Phase Phase `json:"phase"`
	// Message explains why the restore has failed, cannot run or was skipped. A failed restore continues once you fix
	// the cause.
	// +optional
	Message string `json:"message,omitempty"`
	// JobError is the error of the Job while the restore of a new cluster is in the phase Failed.
	// +optional
	JobError string `json:"jobError,omitempty"`
	// TargetInUse is true while the restore of a new cluster waits, because its last attempt found that another cluster
	// owns the same directory in spec.backup.target.
	// +optional
	TargetInUse bool `json:"targetInUse,omitempty"`
	// StartedEmpty is true if the cluster's directory in spec.backup.target had no backups, so nothing was restored.
	// +optional
	StartedEmpty bool `json:"startedEmpty,omitempty"`
	// Source is the snapshot from which the restore started.
	// +optional
	Source string `json:"source,omitempty"`
	// Revision is the revision of the restored state.
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// Time is the time of the restored state. It is absent if the source does not record it.
	// +optional
	Time *metav1.Time `json:"time,omitempty"`
	// Branch is the ID of the history to which the restored state belongs.
	// +optional
	Branch string `json:"branch,omitempty"`
	// NewRevision is the first revision of this cluster.
	// +optional
	NewRevision int64 `json:"newRevision,omitempty"`
	// SignaturesVerified is true if the restore has used only objects that its public keys verify.
	// +optional
	SignaturesVerified *bool `json:"signaturesVerified,omitempty"`
	// Salvage is set if the backup was salvaged from a damaged member. It says whether the restored state ever existed,
	// and what it lacks.
	// +optional
	Salvage string `json:"salvage,omitempty"`
	// Unused describes newer data in the backup location that was not restored.
	// +optional
	// +listType=atomic
	Unused []string `json:"unused,omitempty"`
	// Warnings lists problems that did not cause the restore to fail, such as a damaged backup that was skipped.
	// +optional
	// +listType=atomic
	Warnings []string `json:"warnings,omitempty"`
}

// MigrationSpec describes the source: the cluster of etcd or Raftsman that a new cluster takes over.
type MigrationSpec struct {
	// Endpoints are the client URLs of the source cluster's members. List the individual members rather than a Service:
	// a frozen etcd is not ready, so its Service may have no endpoints.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=512
	// +kubebuilder:validation:items:Pattern=`^https?://[^/@?#\s]+$`
	// +kubebuilder:validation:XValidation:rule="self.all(e, e.startsWith('http://') || e.startsWith('https://'))",message="endpoints must be URLs, for example https://etcd-0.etcd:2379"
	// +listType=atomic
	Endpoints []string `json:"endpoints"`
	// SecretName is the name of a Secret with the credentials that the source requires: ca.crt, tls.crt and tls.key, or
	// username and password. If authentication is enabled, the user must have the root role. Changing the Secret
	// restarts the copy.
	// +optional
	SecretName ObjectName `json:"secretName,omitempty"`
	// AcceptAuthBypass permits a migration from etcd before 3.5.36 with authentication enabled. Once the cut-over has
	// frozen such an etcd, anyone who can connect to it can disable its authentication and read all keys. We recommend
	// upgrading etcd instead. Changing this field restarts the copy.
	// +optional
	AcceptAuthBypass bool `json:"acceptAuthBypass,omitempty"`
	// CutOver ends the migration as soon as the copy is complete: the source is frozen and rejects all writes from
	// then on, and this cluster opens to clients.
	// +optional
	CutOver bool `json:"cutOver,omitempty"`
}

// MigrationStatus is the state of a migration.
type MigrationStatus struct {
	// Phase is Checking, Copying, Comparing, Following (ready for the cut-over), CuttingOver or Complete; or Skipped,
	// if the volumes already held a cluster.
	Phase Phase `json:"phase"`
	// CopiedBytes is how much of the snapshot is downloaded.
	// +optional
	CopiedBytes int64 `json:"copiedBytes,omitempty"`
	// SnapshotBytes is the size of the snapshot.
	// +optional
	SnapshotBytes int64 `json:"snapshotBytes,omitempty"`
	// Revision is the revision of the copy.
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// Lag is how many revisions the copy was behind the source when they were last compared.
	// +optional
	Lag int64 `json:"lag"`
	// Findings are results of the pre-flight checks that do not prevent the migration.
	// +optional
	// +listType=atomic
	Findings []string `json:"findings,omitempty"`
}

// RecoverySpec requests a recovery from a lost quorum. The operator answers with a plan in status.recovery.
type RecoverySpec struct {
	// ClusterID must match status.clusterID. The recovered cluster gets a new ID, so the request cannot be applied
	// twice.
	ClusterID ID `json:"clusterID"`
	// Survivor is the name of the member whose data is kept.
	Survivor ObjectName `json:"survivor"`
	// Abandon lists the names of all other members. Their data is never used again.
	// +kubebuilder:validation:MaxItems=32
	// +listType=set
	Abandon []ObjectName `json:"abandon"`
	// AcceptDataLoss permits a recovery that discards writes which may still exist, either on the volume of a member
	// that does not answer or in the archive. Without it, the operator rejects such a recovery. It does not override
	// the check for nodes that are not ready.
	// +optional
	AcceptDataLoss bool `json:"acceptDataLoss,omitempty"`
	// Confirm approves the recovery. Set it to the value of status.recovery.plan. The operator proceeds only while the
	// two values match.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Confirm string `json:"confirm,omitempty"`
}

// RecoveryStatus is the plan of a recovery, and its progress. The operator relies on it.
type RecoveryStatus struct {
	// Phase is Planned, Stopping, Running, Failed, Starting or Complete. Once the phase is Running, the survivor's
	// volume may have been changed, and the recovery can no longer be canceled.
	Phase Phase `json:"phase"`
	// Plan is the hash to copy to spec.recovery.confirm. It changes when the member state on which the plan is based
	// changes.
	Plan string `json:"plan"`
	// PlanTime is when the operator first observed the state on which the plan is based.
	PlanTime metav1.Time `json:"planTime"`
	// Evidence describes the state of each member's volume, one line per volume.
	// +listType=atomic
	Evidence []string `json:"evidence"`
	// MayBeLost describes the writes that the recovery may lose.
	MayBeLost string `json:"mayBeLost"`
	// Steps are the actions that the operator performs after you confirm.
	// +listType=atomic
	Steps []string `json:"steps"`
	// Survivor is the name of the member whose data is kept.
	Survivor string `json:"survivor"`
	// SurvivorID is the survivor's member ID in the old cluster.
	SurvivorID string `json:"survivorID"`
	// NewClusterID is the ID of the recovered cluster. It is set when the recovery begins.
	// +optional
	NewClusterID string `json:"newClusterID,omitempty"`
}

// InProgress reports whether the Pods are stopped for the recovery.
func (s *RecoveryStatus) InProgress() bool {
	return s != nil && (s.Phase == PhaseStopping || s.Phase.AwaitsJob() || s.Phase == PhaseStarting)
}

// InProgress reports whether the Pods are stopped for the restore.
func (s *RestoreStatus) InProgress() bool {
	return s != nil && (s.Phase.AwaitsJob() || s.Phase == PhaseStarting)
}
