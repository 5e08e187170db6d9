package v1beta1

import (
	"path"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The condition types of a RaftBackup, which match a Job's, and their reasons. For Helm and Flux, a RaftBackup also has
// ConditionReconciling until it ends, and ConditionStalled if it has failed.
const (
	BackupComplete = "Complete"
	BackupFailed   = "Failed"

	BackupReasonPending   = "Pending"   // the cluster cannot be backed up, or Kubernetes does not run the Job
	BackupReasonRunning   = "Running"   // the message contains the last attempt's error, if any
	BackupReasonSucceeded = "Succeeded" // the manifest is written
	BackupReasonFailed    = "BackupFailed"
)

// ScheduleBackingUp is the RaftBackupSchedule condition that reports whether backups are being taken successfully. The
// other conditions, ConditionReady and ConditionStalled, report only whether the spec is in effect, because Helm and
// Flux wait for them, and a failed nightly backup must not block a deployment.
const ScheduleBackingUp = "BackingUp"

// Reasons of the conditions of a RaftBackupSchedule. ScheduleBackingUp may also have BackupReasonFailed.
const (
	ScheduleReasonScheduled = "Scheduled"
	ScheduleReasonSuspended = "Suspended"
	ScheduleReasonInvalid   = "InvalidSchedule"
	// ScheduleReasonClusterUnavailable means that the cluster is missing, hibernated or not available, or that it lacks
	// a signing key, or a setting of spec.backup that the schedule needs.
	ScheduleReasonClusterUnavailable = "ClusterUnavailable"
	// ScheduleReasonBlocked means that the newest RaftBackup cannot be created, or is Pending.
	ScheduleReasonBlocked = "BackupBlocked"
	// ScheduleReasonOverdue means that a backup is due while the previous one still runs.
	ScheduleReasonOverdue = "BackupOverdue"
)

// PruningFailed is the type and the reason of a condition, and the reason of an event. It means that old backups or old
// parts of the archive could not be deleted, or that pruning has found a damaged backup. The condition is present only
// while it is True: on a complete RaftBackup whose pruning has failed, on its RaftBackupSchedule until a later backup
// prunes successfully, and on a RaftCluster while status.archive.pruneProblem is set.
const PruningFailed = "PruningFailed"

// ArchiveUnproven is the type and the reason of a condition, and the reason of a RaftBackup's event. It means that a
// verified backup has found the archive damaged, or could not test it. The condition is present only while it is True:
// on that RaftBackup, which is nevertheless complete, and on its RaftCluster until a later verified backup finds no new
// problem, or that part of the archive is pruned.
const ArchiveUnproven = "ArchiveUnproven"

// Labels of RaftBackups and of the Pods of Jobs.
const (
	// LabelSchedule on a RaftBackup is the name of its schedule.
	LabelSchedule = "raftsman.dev/schedule"
	// LabelJobOf on a Job's Pod, or on a helm test Pod, is the name of its RaftCluster. These Pods cannot use
	// LabelCluster, because the Services would then select them.
	LabelJobOf = "raftsman.dev/job-of"
)

// Annotations of RaftBackups, of Jobs and of their Pods.
const (
	// AnnotationScheduleGeneration on a RaftBackup is the generation of the schedule that has created it.
	AnnotationScheduleGeneration = "raftsman.dev/schedule-generation"
	// AnnotationRecord on a RaftBackup records that the backup has started, and how it ended. Unlike the status, it
	// survives when a tool such as Velero recreates the object.
	AnnotationRecord = "raftsman.dev/record"
	// AnnotationPublicKey on a backup Job is the public key that matches the Job's signing key.
	AnnotationPublicKey = "raftsman.dev/public-key"
	// AnnotationTrustedKeys on a restore Pod holds the public keys that the restore trusts, in PEM.
	AnnotationTrustedKeys = "raftsman.dev/trusted-keys"
	// AnnotationUnusedKey on a signing key Secret holds the public key until a cluster is initialized with that key. An
	// unused key has signed nothing, so a restore does not require its signature.
	AnnotationUnusedKey = "raftsman.dev/unused-key"
)

// RaftBackup takes one backup of a RaftCluster. Deleting it does not delete the stored backup.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name=Cluster,type=string,JSONPath=`.spec.clusterName`
// +kubebuilder:printcolumn:name=State,type=string,JSONPath=`.status.conditions[?(@.type=="Complete")].reason`
// +kubebuilder:printcolumn:name=Revision,type=integer,JSONPath=`.status.revision`
// +kubebuilder:printcolumn:name=Bytes,type=integer,JSONPath=`.status.sizeBytes`
// +kubebuilder:printcolumn:name=Duration,type=string,JSONPath=`.status.duration`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Location,type=string,JSONPath=`.status.location`,priority=1
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 128",message="metadata.name must be at most 128 characters: choose a shorter name, because the stored backup is named after it"
type RaftBackup struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="the spec of a RaftBackup is immutable: create another RaftBackup"
	Spec RaftBackupSpec `json:"spec"`
	// Status is the observed state. It has a default, because Helm and Flux treat an object without a status as ready.
	// +optional
	// +kubebuilder:default={observedGeneration: 0}
	Status RaftBackupStatus `json:"status,omitempty"`
}

// RaftBackupList is a list of RaftBackups.
//
// +kubebuilder:object:root=true
type RaftBackupList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []RaftBackup `json:"items"`
}

// RaftBackupSpec describes a backup.
//
// +kubebuilder:validation:XValidation:rule="!has(self.verify) || !self.verify || !has(self.encryption) || has(self.encryption.identitySecretName)",message="verify needs the private key of an encrypted backup: set encryption.identitySecretName"
type RaftBackupSpec struct {
	// ClusterName is the name of the RaftCluster to back up, in the same namespace.
	// +kubebuilder:validation:MaxLength=45
	// +kubebuilder:validation:Pattern=`^[a-z]([-a-z0-9]*[a-z0-9])?$`
	ClusterName string `json:"clusterName"`
	// Target is the location in which the backup is stored, under NAMESPACE/CLUSTERNAME. Defaults to the cluster's
	// spec.backup.target.
	// +optional
	Target *Location `json:"target,omitempty"`
	// Encryption configures backup encryption. Defaults to the cluster's spec.backup.encryption, even if you specify a
	// different target.
	// +optional
	Encryption *EncryptionSpec `json:"encryption,omitempty"`
	// Verify enables a test restore into temporary storage in the Job's Pod. The backup is created only if the checksum
	// of the restored keys matches the member's checksum. The test also replays the archive since the previous verified
	// backup, and compares the result with this backup.
	// +optional
	Verify bool `json:"verify,omitempty"`
	// VerifyStorage is the temporary storage for the test restore. By default, the Pod requests ephemeral storage on
	// its node.
	// +optional
	VerifyStorage VerifyStorageSpec `json:"verifyStorage,omitzero"`
	// BytesPerSecond limits backup throughput, measured before compression, so that the backup does not slow down
	// clients. Unlimited by default.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!quantity(string(self)).isLessThan(quantity('256Ki')) && !quantity(string(self)).isGreaterThan(quantity('1Ti'))",message="bytesPerSecond must be between 256Ki and 1Ti, for example 20Mi; omit it for no limit"
	BytesPerSecond *resource.Quantity `json:"bytesPerSecond,omitempty"`
	// Timeout is the time after which an unfinished backup fails, measured from the creation of the RaftBackup.
	// +optional
	// +kubebuilder:default="12h"
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10s') && duration(self) <= duration('720h')",message="timeout must be a duration between 10s and 720h"
	Timeout Duration `json:"timeout,omitempty"`
	// Resources are the compute resources of the Job's container. Defaults to the resources in the cluster's
	// jobPodTemplate. If those are also unset, the container gets small requests, and a limit for each resource that is
	// limited for the members, so that a ResourceQuota admits the Pod.
	// +optional
	Resources corev1.ResourceRequirements `json:"resources,omitzero"`
}

// VerifyStorageSpec describes the storage into which a backup is restored to verify it.
type VerifyStorageSpec struct {
	// Size is the amount of storage to request. Defaults to twice the cluster's status.dataSize, plus 256Mi.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!quantity(string(self)).isLessThan(quantity('1Mi'))",message="verifyStorage.size needs a unit such as Mi or Gi, for example 8Gi"
	Size *resource.Quantity `json:"size,omitempty"`
	// StorageClassName gives the Pod a PersistentVolumeClaim of this class, which is deleted with the Pod. Defaults to
	// the node's disk.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	StorageClassName string `json:"storageClassName,omitempty"`
}

// ObjectName is the name of an object in the same namespace.
//
// +kubebuilder:validation:MaxLength=253
// +kubebuilder:validation:Pattern=`^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$`
type ObjectName string

// RelativePath is a path without a leading slash, whose elements do not begin with a dot.
//
// +kubebuilder:validation:MaxLength=512
// +kubebuilder:validation:Pattern=`^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$`
type RelativePath string

// Location is a place for backups.
//
// +kubebuilder:validation:XValidation:rule="[has(self.s3), has(self.azure), has(self.volume)].exists_one(isSet, isSet)",message="set exactly one of s3, azure and volume"
type Location struct {
	// S3 is a bucket in Amazon S3 or an S3-compatible object store.
	// +optional
	S3 *S3Location `json:"s3,omitempty"`
	// Azure is a container in Azure Blob Storage.
	// +optional
	Azure *AzureLocation `json:"azure,omitempty"`
	// Volume is a directory on a volume.
	// +optional
	Volume *VolumeLocation `json:"volume,omitempty"`
}

// DirectoryOf returns the directory for a RaftCluster's backups within this location. The directory depends only on the
// namespace and name, so a recreated RaftCluster finds its predecessors' backups, but never another cluster's.
func (l *Location) DirectoryOf(namespace, name string) *Location {
	dir := l.DeepCopy()
	if dir.S3 != nil {
		dir.S3.Prefix = RelativePath(path.Join(string(dir.S3.Prefix), namespace, name))
	}
	if dir.Azure != nil {
		dir.Azure.Prefix = RelativePath(path.Join(string(dir.Azure.Prefix), namespace, name))
	}
	if dir.Volume != nil {
		dir.Volume.Path = RelativePath(path.Join(string(dir.Volume.Path), namespace, name))
	}
	return dir
}

// S3Location is a prefix in a bucket.
// +kubebuilder:validation:XValidation:rule="!has(self.endpoint) || !self.endpoint.matches('^https?://storage[.]googleapis[.]com([:/]|$)') || !has(self.serverSideEncryption) || self.serverSideEncryption.algorithm != 'aws:kms' || (oldSelf.hasValue() && has(oldSelf.value().endpoint) && self.endpoint == oldSelf.value().endpoint && has(oldSelf.value().serverSideEncryption) && oldSelf.value().serverSideEncryption.algorithm == 'aws:kms')",optionalOldSelf=true,message="SSE-KMS has no effect on Google Cloud Storage: remove serverSideEncryption, and set a default Cloud KMS key on the bucket"
type S3Location struct {
	// Bucket is the name of an existing bucket.
	// +kubebuilder:validation:MaxLength=222
	// +kubebuilder:validation:Pattern=`^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$`
	// +kubebuilder:validation:XValidation:rule="!self.contains('/')",message="bucket must be only the bucket name: remove s3://, and write the rest of the path as prefix"
	Bucket string `json:"bucket"`
	// Prefix is the key prefix for all objects in the bucket.
	// +optional
	Prefix RelativePath `json:"prefix,omitempty"`
	// Endpoint is the URL of the server. Defaults to Amazon S3.
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:Pattern=`^https?://[^/@?#\s]+/?$`
	// +kubebuilder:validation:XValidation:rule="self.startsWith('http://') || self.startsWith('https://')",message="endpoint must be a URL, for example https://minio:9000"
	Endpoint string `json:"endpoint,omitempty"`
	// Region is the bucket's region. If unset, the region is requested from the server.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Region string `json:"region,omitempty"`
	// PathStyle enables path-style addressing, which puts the bucket name in the URL path instead of the host name. If
	// false, Amazon S3 and Google Cloud Storage get the name in the host name. Other servers get it in the path, unless
	// they respond that they require the host name.
	// +optional
	PathStyle bool `json:"pathStyle,omitempty"`
	// CredentialsSecretName is the name of a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Defaults
	// to the Pod's own identity: the members' ServiceAccount, or the node's identity.
	// +optional
	CredentialsSecretName ObjectName `json:"credentialsSecretName,omitempty"`
	// CASecretName is the name of a Secret whose ca.crt contains the CA bundle for verifying the server. Defaults to
	// the public CAs.
	// +optional
	CASecretName ObjectName `json:"caSecretName,omitempty"`
	// ObjectLock protects new objects from deletion. The bucket must have Object Lock enabled.
	// +optional
	ObjectLock *ObjectLock `json:"objectLock,omitempty"`
	// ServerSideEncryption requests server-side encryption for new objects. Defaults to the bucket's setting. It is not
	// required for reading.
	// +optional
	ServerSideEncryption *ServerSideEncryption `json:"serverSideEncryption,omitempty"`
}

// ServerSideEncryption is the encryption that each upload requests from S3.
// +kubebuilder:validation:XValidation:rule="!has(self.kmsKeyID) || self.algorithm == 'aws:kms'",message="kmsKeyID is only for SSE-KMS: set algorithm to aws:kms, or remove kmsKeyID"
type ServerSideEncryption struct {
	// Algorithm is AES256 for SSE-S3, or aws:kms for SSE-KMS.
	// +kubebuilder:validation:Enum=AES256;"aws:kms"
	Algorithm string `json:"algorithm"`
	// KMSKeyID is the ID or ARN of the key for aws:kms. If unset, the server chooses the key.
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	// +kubebuilder:validation:Pattern=`^[!-~]+$`
	KMSKeyID string `json:"kmsKeyID,omitempty"`
}

// ObjectLock is a retention of S3 Object Lock.
type ObjectLock struct {
	// Mode is Governance, which privileged users can override, or Compliance.
	// +kubebuilder:validation:Enum=Governance;Compliance
	Mode string `json:"mode"`
	// Retention is how long an object is protected, in whole days, such as 720h.
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('24h') && duration(self) <= duration('876000h') && duration(self).getSeconds() % 86400 == 0",message="objectLock.retention must be a multiple of 24h, such as 720h, and at most 876000h"
	Retention Duration `json:"retention"`
}

// AzureLocation is a prefix in a container of Azure Blob Storage.
type AzureLocation struct {
	// StorageAccount is the name of the storage account.
	// +kubebuilder:validation:MaxLength=24
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]{3,24}$')",message="storageAccount must be only the account name, which has 3 to 24 lowercase letters and digits"
	StorageAccount string `json:"storageAccount"`
	// Container is the name of an existing container.
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.size() >= 3 && self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')",message="container must be only the container name, which has 3 to 63 lowercase letters, digits and single hyphens: write the rest of the path as prefix"
	Container string `json:"container"`
	// Prefix is the name prefix for all blobs in the container.
	// +optional
	Prefix RelativePath `json:"prefix,omitempty"`
	// Endpoint is the URL of the account's Blob service, for a national cloud or an emulator. Defaults to
	// https://STORAGEACCOUNT.blob.core.windows.net.
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^https?://[^/@?#[:space:]]+(/[a-z0-9]+)?/?$')",message="endpoint must be a URL without a container or a SAS token, for example https://example.blob.core.usgovcloudapi.net"
	Endpoint string `json:"endpoint,omitempty"`
	// CredentialsSecretName is the name of a Secret with either the key AZURE_STORAGE_KEY or the key
	// AZURE_STORAGE_SAS_TOKEN. Defaults to the Pod's own identity: the workload identity of the members'
	// ServiceAccount, or the node's managed identity.
	// +optional
	CredentialsSecretName ObjectName `json:"credentialsSecretName,omitempty"`
	// CASecretName is the name of a Secret whose ca.crt contains the CA bundle for verifying the server. Defaults to
	// the public CAs.
	// +optional
	CASecretName ObjectName `json:"caSecretName,omitempty"`
}

// VolumeLocation is a directory on a volume.
type VolumeLocation struct {
	// ClaimName is the name of a PersistentVolumeClaim. If the volume stores the archive, it must be ReadWriteMany,
	// because all members mount it.
	ClaimName ObjectName `json:"claimName"`
	// Path of the directory within the volume.
	// +optional
	Path RelativePath `json:"path,omitempty"`
}

// RaftBackupStatus is the state of a backup.
type RaftBackupStatus struct {
	// ObservedGeneration is the generation of the spec that this status refers to; 0 before the first observation.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration"`
	// Conditions are the backup's conditions. Complete reports success, Reconciling is set until the backup ends, and
	// Failed and Stalled are set after a permanent failure. PruningFailed is set if the backup is complete, but pruning
	// has failed or has found a damaged backup. ArchiveUnproven is set if the backup is complete, but the archive
	// before it is damaged or could not be tested.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
	// Target is the effective backup target: spec.target, or the cluster's target at the time the backup started.
	// +optional
	Target *Location `json:"target,omitempty"`
	// ClusterID is the ID of the cluster that was backed up.
	// +optional
	ClusterID string `json:"clusterID,omitempty"`
	// Branch is the ID of the history to which the backup belongs.
	// +optional
	Branch string `json:"branch,omitempty"`
	// PublicKey verifies the signature of the backup.
	// +optional
	PublicKey PublicKey `json:"publicKey,omitempty"`
	// Revision is the revision of the backup. The backup contains all writes that were acknowledged before StartTime.
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// Location of the stored snapshot.
	// +optional
	Location string `json:"location,omitempty"`
	// SizeBytes is the size of the stored snapshot.
	// +optional
	SizeBytes int64 `json:"sizeBytes,omitempty"`
	// SHA256 is the checksum of the stored snapshot.
	// +optional
	SHA256 string `json:"sha256,omitempty"`
	// StartTime is when the successful attempt began.
	// +optional
	StartTime *metav1.Time `json:"startTime,omitempty"`
	// Duration is how long the successful attempt took.
	// +optional
	Duration string `json:"duration,omitempty"`
	// Verified is true if the backup passed a test restore.
	// +optional
	Verified bool `json:"verified,omitempty"`
	// ArchiveProof is the newest period of the archive that this backup and earlier verified backups have proven
	// restorable, or "unchecked".
	// +optional
	ArchiveProof string `json:"archiveProof,omitempty"`
	// Pruning reports what the schedule's retention policy deleted after this backup, or why nothing was deleted.
	// +optional
	Pruning string `json:"pruning,omitempty"`
	// Pruned are the names of the first 20 deleted backups.
	// +optional
	// +listType=atomic
	Pruned []string `json:"pruned,omitempty"`
	// Warnings lists problems that did not cause the backup to fail.
	// +optional
	// +listType=atomic
	Warnings []string `json:"warnings,omitempty"`
}

// RaftBackupSchedule creates RaftBackups at regular times, and deletes old backups.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name=Cluster,type=string,JSONPath=`.spec.backup.clusterName`
// +kubebuilder:printcolumn:name=Schedule,type=string,JSONPath=`.spec.schedule`
// +kubebuilder:printcolumn:name=State,type=string,JSONPath=`.status.conditions[?(@.type=="BackingUp")].reason`
// +kubebuilder:printcolumn:name=Last Success,type=date,JSONPath=`.status.lastSuccessfulTime`
// +kubebuilder:printcolumn:name=Next,type=string,JSONPath=`.status.nextScheduleTime`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="metadata.name must be at most 63 characters: choose a shorter name, because it is used as a label on its RaftBackups"
type RaftBackupSchedule struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec RaftBackupScheduleSpec `json:"spec"`
	// Status is the observed state. It has a default, because Helm and Flux treat an object without a status as ready.
	// +optional
	// +kubebuilder:default={observedGeneration: 0}
	Status RaftBackupScheduleStatus `json:"status,omitempty"`
}

// RaftBackupScheduleList is a list of RaftBackupSchedules.
//
// +kubebuilder:object:root=true
type RaftBackupScheduleList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []RaftBackupSchedule `json:"items"`
}

// RaftBackupScheduleSpec describes a schedule. One backup runs at a time, and any number of missed runs count as one.
// A backup that is still Pending is replaced when the next one is due, or when this spec changes.
//
// +kubebuilder:validation:XValidation:rule="(has(self.keep) && (has(self.keep.count) || has(self.keep.maxAge) || has(self.keep.all) && self.keep.all)) || (oldSelf.hasValue() && !(has(oldSelf.value().keep) && (has(oldSelf.value().keep.count) || has(oldSelf.value().keep.maxAge) || has(oldSelf.value().keep.all) && oldSelf.value().keep.all)))",optionalOldSelf=true,message="keep is required: set keep.count or keep.maxAge, or set keep.all to true to keep all backups and the whole archive"
type RaftBackupScheduleSpec struct {
	// Schedule is a five-field cron expression, as in a CronJob, or a descriptor such as @daily or @every 6h.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=256
	Schedule string `json:"schedule"`
	// TimeZone is the time zone of the schedule, such as Europe/Berlin. Defaults to UTC. If a daylight saving change
	// repeats the scheduled time, the backup runs once. If the change skips that time, the backup runs after the
	// change.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	TimeZone string `json:"timeZone,omitempty"`
	// Suspend stops the schedule from creating new backups.
	// +optional
	Suspend bool `json:"suspend,omitempty"`
	// Keep is the retention policy, which is applied after each successful backup. The latest backup is always kept. It
	// is required, except in a schedule that an earlier release has stored without it. Such a schedule keeps
	// everything.
	// +optional
	Keep KeepSpec `json:"keep,omitzero"`
	// Backup is the spec of the RaftBackups that the schedule creates.
	Backup RaftBackupSpec `json:"backup"`
}

// KeepSpec limits the backups of a schedule. A backup is deleted if it exceeds either limit.
//
// +kubebuilder:validation:XValidation:rule="!has(self.all) || !self.all || (!has(self.count) && !has(self.maxAge))",message="keep.all excludes a limit: remove keep.all, or remove keep.count and keep.maxAge"
type KeepSpec struct {
	// Count is the maximum number of backups to keep.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100000
	Count int32 `json:"count,omitempty"`
	// MaxAge is the maximum age of a backup, relative to the latest backup. It also accepts days and weeks, such as 30d
	// or 4w.
	// +optional
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:Pattern=`^(([0-9]+(\.[0-9]+)?(ms|s|m|h))+|[0-9]+[dw])$`
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1h') && duration(self) <= duration('876000h') || self.matches('^[1-9][0-9]{0,3}[dw]$')",message="keep.maxAge must be a duration between 1h and 876000h, or a number of days or weeks such as 30d or 4w"
	// +kubebuilder:validation:XValidation:rule="!self.matches('^[0-9.]+m') || (oldSelf.hasValue() && self == oldSelf.value())",optionalOldSelf=true,message="the unit m in keep.maxAge could mean minutes or months: write hours, days or weeks, such as 2h, 30d or 4w"
	MaxAge Duration `json:"maxAge,omitempty"`
	// All keeps all backups and the whole archive, which then grow without limit.
	// +optional
	All bool `json:"all,omitempty"`
}

// RaftBackupScheduleStatus is the state of a schedule.
type RaftBackupScheduleStatus struct {
	// ObservedGeneration is the generation of the spec that this status refers to; 0 before the first observation.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration"`
	// Conditions are the schedule's conditions. Ready is True if the schedule is valid, and Stalled is set if it is
	// invalid. BackingUp is True if the schedule is active, the cluster can be backed up, and the last backup is not
	// failed, blocked or overdue. PruningFailed is set while the latest complete backup has that condition.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
	// LastScheduleTime is the time for which the last RaftBackup was created.
	// +optional
	LastScheduleTime *metav1.Time `json:"lastScheduleTime,omitempty"`
	// NextScheduleTime is the time of the next backup.
	// +optional
	NextScheduleTime *metav1.Time `json:"nextScheduleTime,omitempty"`
	// LastSuccessfulTime is when the newest complete backup began.
	// +optional
	LastSuccessfulTime *metav1.Time `json:"lastSuccessfulTime,omitempty"`
	// LastSuccessfulBackup is the name of the latest completed backup.
	// +optional
	LastSuccessfulBackup string `json:"lastSuccessfulBackup,omitempty"`
	// Pruning reports what was deleted after the latest completed backup, or why nothing was deleted.
	// +optional
	Pruning string `json:"pruning,omitempty"`
	// FailedBackups counts the RaftBackups of this schedule that have failed, or were replaced before they ran.
	// +optional
	FailedBackups int64 `json:"failedBackups,omitempty"`
	// LastFailedTime is when the latest failed RaftBackup was created.
	// +optional
	LastFailedTime *metav1.Time `json:"lastFailedTime,omitempty"`
	// LastFailedBackup is the name of the latest failed RaftBackup.
	// +optional
	LastFailedBackup string `json:"lastFailedBackup,omitempty"`
}
