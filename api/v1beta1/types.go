package v1beta1

import (
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// RaftCluster is a replicated key-value store with the etcd v3 API. The operator creates its members, connects them to
// one Raft group and manages them.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=raftclusters,singular=raftcluster,shortName=raft,categories=all
// +kubebuilder:subresource:status
// +kubebuilder:subresource:scale:specpath=.spec.replicas,statuspath=.status.replicas,selectorpath=.status.selector
// +kubebuilder:printcolumn:name=Desired,type=integer,JSONPath=`.spec.replicas`
// +kubebuilder:printcolumn:name=Ready,type=integer,JSONPath=`.status.readyReplicas`
// +kubebuilder:printcolumn:name=Leader,type=string,JSONPath=`.status.leader`
// +kubebuilder:printcolumn:name=Version,type=string,JSONPath=`.status.version`
// +kubebuilder:printcolumn:name=Available,type=string,JSONPath=`.status.conditions[?(@.type=="Available")].status`
// +kubebuilder:printcolumn:name=Reason,type=string,JSONPath=`.status.reason`
// +kubebuilder:printcolumn:name=Lag,type=date,JSONPath=`.status.standby.syncTime`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=ClusterVersion,type=string,JSONPath=`.status.clusterVersion`,priority=1
// +kubebuilder:printcolumn:name=ClusterID,type=string,JSONPath=`.status.clusterID`,priority=1
// +kubebuilder:printcolumn:name=Learners,type=integer,JSONPath=`.status.learners`,priority=1
// +kubebuilder:printcolumn:name=Updated,type=integer,JSONPath=`.status.updatedReplicas`,priority=1
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 45 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",message="metadata.name must be at most 45 characters: a lower case letter first, then letters, digits and dashes; choose another name, because Services and Pods are named after it"
// +kubebuilder:validation:XValidation:rule="has(self.spec.bootstrap.restore) || !has(oldSelf.spec.bootstrap.restore) || has(oldSelf.status.standby) || (has(oldSelf.status) && has(oldSelf.status.restore) && oldSelf.status.restore.phase in ['Complete', 'Skipped'])",message="bootstrap.restore cannot be removed before it is complete, because the cluster would start empty: correct it, or delete the RaftCluster"
// +kubebuilder:validation:XValidation:rule="!has(self.spec.bootstrap.restore) || (has(oldSelf.spec.bootstrap.restore) && self.spec.bootstrap.restore == oldSelf.spec.bootstrap.restore) || !(has(self.spec.bootstrap.restore.time) || has(self.spec.bootstrap.restore.revision) || has(self.spec.bootstrap.restore.backupName) || has(self.spec.bootstrap.restore.file)) || !(has(oldSelf.status) && has(oldSelf.status.restore) && oldSelf.status.restore.phase in ['Complete', 'Skipped']) || (has(oldSelf.status.requestedRestore) && (has(self.spec.bootstrap.restore.time) ? has(oldSelf.status.requestedRestore.time) && self.spec.bootstrap.restore.time == oldSelf.status.requestedRestore.time : !has(oldSelf.status.requestedRestore.time)) && (has(self.spec.bootstrap.restore.revision) ? has(oldSelf.status.requestedRestore.revision) && self.spec.bootstrap.restore.revision == oldSelf.status.requestedRestore.revision : !has(oldSelf.status.requestedRestore.revision)) && (has(self.spec.bootstrap.restore.backupName) ? has(oldSelf.status.requestedRestore.backupName) && self.spec.bootstrap.restore.backupName == oldSelf.status.requestedRestore.backupName : !has(oldSelf.status.requestedRestore.backupName)) && (has(self.spec.bootstrap.restore.file) ? has(oldSelf.status.requestedRestore.file) && self.spec.bootstrap.restore.file == oldSelf.status.requestedRestore.file : !has(oldSelf.status.requestedRestore.file)))",message="bootstrap.restore cannot select another state, because the cluster already has data: use kubectl raft restore for that, or remove bootstrap.restore"
// +kubebuilder:validation:XValidation:rule="has(self.spec.bootstrap.migration) || !has(oldSelf.spec.bootstrap.migration) || has(oldSelf.status.standby) || (has(oldSelf.status) && has(oldSelf.status.migration) && oldSelf.status.migration.phase in ['Complete', 'Skipped'])",message="bootstrap.migration cannot be removed before it is complete, because the cluster would start empty: correct it, or delete the RaftCluster"
// +kubebuilder:validation:XValidation:rule="has(oldSelf.spec.bootstrap.restore) || has(oldSelf.spec.bootstrap.migration) || (has(self.spec.standby) && self.spec.standby) || !(has(self.spec.bootstrap.restore) || has(self.spec.bootstrap.migration)) || (has(self.spec.bootstrap.restore) && has(oldSelf.status) && has(oldSelf.status.restore) && (oldSelf.status.restore.phase in ['Running', 'Failed'] || !(has(self.spec.bootstrap.restore.from) || has(self.spec.bootstrap.restore.backupName) || has(self.spec.bootstrap.restore.branch) || has(self.spec.bootstrap.restore.time) || has(self.spec.bootstrap.restore.revision)))) || (has(oldSelf.status) && (has(self.spec.bootstrap.restore) ? has(oldSelf.status.requestedRestore) : has(oldSelf.status.migration)))",message="bootstrap.restore and bootstrap.migration cannot be added to an existing RaftCluster, because they never replace data: create a new RaftCluster with them, or use kubectl raft restore"
// +kubebuilder:validation:XValidation:rule="!(has(oldSelf.status) && has(oldSelf.status.restore) && oldSelf.status.restore.phase in ['Running', 'Failed']) || has(self.spec.bootstrap.restore) || (has(self.spec.backup) && !has(self.spec.bootstrap.empty))",message="a restore has begun: correct spec.backup or set bootstrap.restore; to start empty, delete the RaftCluster and its volume claims, and apply it with bootstrap.empty"
// +kubebuilder:validation:XValidation:rule="[self.metadata.name + '-client', self.metadata.name + '-member', self.metadata.name + '-metrics', self.metadata.name + '-backup-signing'].all(own, !(has(self.spec.tls) && has(self.spec.tls.sharedCASecretName) && self.spec.tls.sharedCASecretName == own) && !(has(self.spec.access) && self.spec.access.exists(e, has(e.certificate) && e.certificate.secretName == own)))",message="the operator already writes the Secrets NAME-client, NAME-member, NAME-metrics and NAME-backup-signing: choose another name in certificate.secretName or tls.sharedCASecretName"
type RaftCluster struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +optional
	// +kubebuilder:default={}
	Spec RaftClusterSpec `json:"spec,omitempty"`
	// Status is the observed state. It has a default, because Helm and Flux treat an object without a status as ready.
	// +optional
	// +kubebuilder:default={observedGeneration: 0}
	Status RaftClusterStatus `json:"status,omitempty"`
}

// RaftClusterList is a list of RaftClusters.
//
// +kubebuilder:object:root=true
type RaftClusterList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []RaftCluster `json:"items"`
}

// RaftClusterSpec is the desired state of the cluster.
//
// +kubebuilder:validation:XValidation:rule="!has(self.replicas) || self.replicas % 2 == 1 || self.replicas == 0 || (has(self.allowEvenReplicas) && self.allowEvenReplicas)",message="replicas must be odd (or 0 to hibernate): an even number of members tolerates no more failures than one member fewer; choose an odd number or set allowEvenReplicas: true"
// +kubebuilder:validation:XValidation:rule="!has(self.electionTimeout) || !has(self.heartbeatInterval) || duration(self.electionTimeout) >= duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)",message="electionTimeout must be at least 5 times heartbeatInterval, or a few lost heartbeats cause an election although the leader is healthy; raise electionTimeout or lower heartbeatInterval"
// +kubebuilder:validation:XValidation:rule="!has(self.bootstrap) || !has(self.bootstrap.restore) || has(self.bootstrap.restore.from) || has(self.bootstrap.restore.backupName) || has(self.backup)",message="bootstrap.restore has no source: set its from or backupName field, or configure spec.backup"
// +kubebuilder:validation:XValidation:rule="!has(self.standby) || !self.standby || (has(self.backup) && self.backup.archive.enabled) || (has(self.bootstrap.restore) && has(self.bootstrap.restore.from))",message="a standby needs an archive to follow: configure spec.backup with its archive, or set bootstrap.restore.from"
// +kubebuilder:validation:XValidation:rule="!(has(self.serviceAccountName) && has(self.serviceAccountTemplate))",message="serviceAccountName and serviceAccountTemplate are mutually exclusive, because the operator does not change an existing ServiceAccount: remove one"
// +kubebuilder:validation:XValidation:rule="!has(self.access) || (has(self.tls) && ((has(self.tls.clients) && self.tls.clients != 'Require') || has(self.tls.clientCASecretName) || has(self.tls.sharedCASecretName))) || self.access.all(e, !has(e.password) || has(e.certificate))",message="a client with only a password cannot connect while tls.clients is Require: set tls.clients to Allow, or add certificate to its access entry"
// +kubebuilder:validation:XValidation:rule="!(has(self.tls) && has(self.tls.clients) && self.tls.clients == 'Disable') || !(has(self.tls.sharedCASecretName) || (has(self.access) && self.access.exists(e, has(e.certificate))))",message="certificates do not work while tls.clients is Disable: set it to Allow, or remove certificate from access and tls.sharedCASecretName"
// +kubebuilder:validation:XValidation:rule="!(has(self.tls) && has(self.tls.clients) && self.tls.clients == 'Disable') || !has(self.access) || !self.access.exists(e, has(e.password)) || self.access.exists(e, has(e.password) && has(e.user) && e.user == 'root')",message="with passwords and without TLS, backups and administrators need the password of root: add an access entry with user: root and a password, or set tls.clients to Allow"
// +kubebuilder:validation:XValidation:rule="!has(self.access) || !has(self.tls) || !has(self.tls.sharedCASecretName) || self.access.all(e, !has(e.certificate) || e.certificate.secretName != self.tls.sharedCASecretName)",message="tls.sharedCASecretName is also a certificate.secretName of access: choose another name"
// +kubebuilder:validation:XValidation:rule="!(has(self.tls) && has(self.tls.sharedCASecretName) && has(self.tls.clients) && self.tls.clients == 'Allow') || (has(self.anonymousAccess) && !self.anonymousAccess) || (has(self.access) && self.access.exists(e, has(e.password)))",message="with tls.clients: Allow, the keys of the shared CA's users must be protected from anonymous clients: set it to Require, set anonymousAccess to false, or add an access entry with a password"
// +kubebuilder:validation:XValidation:rule="!has(self.anonymousAccess) || !self.anonymousAccess || (has(self.tls) && has(self.tls.clients) && self.tls.clients != 'Require')",message="anonymous clients cannot connect while tls.clients is Require: remove anonymousAccess, or set tls.clients to Allow"
// +kubebuilder:validation:XValidation:rule="!has(self.anonymousAccess) || !self.anonymousAccess || !has(self.access) || !self.access.exists(e, has(e.password))",message="anonymousAccess disables authentication, so passwords would protect nothing: remove anonymousAccess, or the passwords in access"
// +kubebuilder:validation:XValidation:rule="!(has(self.tls) && has(self.tls.clients) && self.tls.clients == 'Disable') || (has(self.anonymousAccess) && self.anonymousAccess) || (has(self.access) && self.access.exists(e, has(e.password))) || (!has(self.anonymousAccess) && oldSelf.hasValue() && !has(oldSelf.value().anonymousAccess) && has(oldSelf.value().tls) && has(oldSelf.value().tls.clients) && oldSelf.value().tls.clients == 'Disable' && !(has(oldSelf.value().access) && oldSelf.value().access.exists(e, has(e.password))))",message="without TLS and without a password, no client can authenticate: add an access entry with user: root and a password, or set anonymousAccess to true to give every client full access",optionalOldSelf=true
type RaftClusterSpec struct {
	// Replicas is the number of voting members. Set it to 0 to hibernate the cluster: all Pods stop, but the membership
	// and volumes are kept.
	// +optional
	// +kubebuilder:default=3
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=15
	Replicas *int32 `json:"replicas,omitempty"`

	// AllowEvenReplicas permits an even number of replicas.
	// +optional
	AllowEvenReplicas bool `json:"allowEvenReplicas,omitempty"`

	// Image is the members' container image. Defaults to the operator's own image, in which case upgrading the operator
	// also upgrades the members, one cluster at a time. If you specify an image, the members keep it until you change
	// this field. If the image tag is a version, it must match the cluster version or the next minor version. Other
	// versions are rejected (UnsupportedUpgradePath) before any Pod is replaced.
	// +optional
	// +kubebuilder:validation:MaxLength=512
	Image string `json:"image,omitempty"`

	// AutoFinalize configures when an upgrade to a new minor version is finalized, by default after one day. Until
	// then, the members behave like the previous version and you can roll back.
	// +optional
	AutoFinalize AutoFinalizeSpec `json:"autoFinalize,omitzero"`

	// Storage configures the volume of each member.
	// +optional
	// +kubebuilder:default={}
	Storage StorageSpec `json:"storage,omitempty"`

	// Resources are the compute resources of each member's container. If CPU or memory has neither a request nor a
	// limit, its request defaults to 100m or 128Mi, respectively. A member sizes its caches and queues based on its
	// memory limit.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !('memory' in self.limits) || !quantity(string(self.limits['memory'])).isLessThan(quantity('96Mi'))",message="a member needs a memory limit of at least 96Mi, for example 512Mi or 2Gi"
	Resources corev1.ResourceRequirements `json:"resources,omitempty"`

	// ElectionTimeout is the time without contact with the leader after which a member starts an election.
	// +optional
	// +kubebuilder:default="1s"
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('100ms') && duration(self) <= duration('60s')",message="electionTimeout must be between 100ms and 60s"
	ElectionTimeout Duration `json:"electionTimeout,omitempty"`

	// HeartbeatInterval is the interval between leader heartbeats.
	// +optional
	// +kubebuilder:default="100ms"
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10ms') && duration(self) <= duration('10s')",message="heartbeatInterval must be between 10ms and 10s"
	HeartbeatInterval Duration `json:"heartbeatInterval,omitempty"`

	// AutoCompaction limits the history of old revisions that the members keep. By default they keep one hour. Older
	// revisions can no longer be read, and watches cannot start at them. Current values are never removed.
	// +optional
	AutoCompaction AutoCompactionSpec `json:"autoCompaction,omitzero"`

	// WatchProgressNotifyInterval is the interval between progress notifications on idle watches that request them.
	// Defaults to 10m. We recommend 5s for kube-apiserver.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('1h')",message="watchProgressNotifyInterval must be between 1s and 1h"
	WatchProgressNotifyInterval Duration `json:"watchProgressNotifyInterval,omitempty"`

	// RequestLimits configures limits for client requests.
	// +optional
	RequestLimits RequestLimits `json:"requestLimits,omitzero"`

	// LogLevel is the members' minimum log level. Defaults to Info. The audit log is written at every level. Changing
	// this field triggers a rolling update.
	// +optional
	// +kubebuilder:validation:Enum=Debug;Info;Warn;Error
	LogLevel string `json:"logLevel,omitempty"`

	// AuditWrites records every put, delete and write transaction in the members' audit log, with the caller and the
	// keys but never the values. By default, only multi-key deletes are logged. These entries are not rate limited and
	// slow down writes. Changing this field triggers a rolling update.
	// +optional
	AuditWrites bool `json:"auditWrites,omitempty"`

	// DisruptionBudget configures the PodDisruptionBudget that protects the members during node drains.
	// +optional
	DisruptionBudget DisruptionBudgetSpec `json:"disruptionBudget,omitzero"`

	// MinReadySeconds is how long an updated Pod must stay ready, without a container restart, before a rolling update
	// restarts the next working Pod. This keeps a change that fails after a while from reaching all members. Pods that
	// do not work are replaced without this delay, and so are the Pods of an unfinished update that you revert.
	// +optional
	// +kubebuilder:default=30
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3600
	MinReadySeconds *int32 `json:"minReadySeconds,omitempty"`

	// ProgressDeadline is how long an operation (scaling, rolling update, replacement and so on) may go without
	// progress before the Stalled condition becomes True with reason DeadlineExceeded. The operator keeps retrying
	// after the deadline.
	// +optional
	// +kubebuilder:default="10m"
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('30s') && duration(self) <= duration('24h')",message="progressDeadline must be a duration between 30s and 24h"
	ProgressDeadline Duration `json:"progressDeadline,omitempty"`

	// ReplaceAfterNodeLoss is how long a member's node must be missing or not ready before the operator replaces the
	// member and deletes its PersistentVolumeClaim. Time without a quorum does not count. Replacement requires at least
	// two other voters, all of them healthy. Keep a spare node for the new member, and choose a duration longer than a
	// reboot or planned maintenance. If unset, the member waits for its node to return.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('30s') && duration(self) <= duration('720h')",message="replaceAfterNodeLoss must be a duration between 30s and 720h"
	ReplaceAfterNodeLoss Duration `json:"replaceAfterNodeLoss,omitempty"`

	// Paused suspends reconciliation. The operator makes no changes, except that it still updates the status and renews
	// certificates and CAs.
	// +optional
	Paused bool `json:"paused,omitempty"`

	// CommonMetadata is added to all objects that the operator creates for this cluster in its namespace. The metadata
	// of a template takes precedence. Changing this field triggers a rolling update; existing Jobs and RaftBackups are
	// not updated.
	// +optional
	CommonMetadata Metadata `json:"commonMetadata,omitzero"`
	// PodTemplate customizes the members' Pods. The operator fills in the container named member, and any other
	// containers are sidecars. A field that you set overrides the operator's default, but security contexts are merged.
	// By default the Pods run as user 65532 (on OpenShift, no IDs are set), meet the restricted Pod Security Standard,
	// and prefer different nodes and zones. A topology spread constraint without a labelSelector selects the members.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(c, c.name == 'member' || has(c.image))",message="a sidecar needs an image; to change the container of the member, name it member"
	// +kubebuilder:validation:XValidation:rule="!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(c, c.name != 'member' || !has(c.resources) || !(has(c.resources.requests) || has(c.resources.limits) || has(c.resources.claims)))",message="set the resources of the member container in spec.resources of the RaftCluster, from which the Job resources are also derived"
	PodTemplate PodTemplate `json:"podTemplate,omitzero"`
	// JobPodTemplate customizes the Pods of backup, restore and recovery Jobs, whose container is named raftsman. These
	// Pods inherit podTemplate, except for its sidecars, init containers, spread constraints and Pod affinities. A
	// field that you set here overrides the inherited value, while metadata and security contexts are merged.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(c, c.name == 'raftsman')",message="the only container of a Job is named raftsman, because other containers would keep the Job from completing: add sidecars to initContainers with restartPolicy Always"
	JobPodTemplate PodTemplate `json:"jobPodTemplate,omitzero"`
	// ServiceTemplate customizes the Service for clients.
	// +optional
	ServiceTemplate ServiceTemplate `json:"serviceTemplate,omitzero"`
	// ServiceAccountTemplate customizes the ServiceAccount NAME-member, for example with the annotation of a cloud
	// identity.
	// +optional
	ServiceAccountTemplate MetadataTemplate `json:"serviceAccountTemplate,omitzero"`
	// ServiceAccountName is the name of an existing ServiceAccount for members and Jobs, instead of NAME-member. The
	// operator does not change it, and does not add its own image pull secrets to it.
	// +optional
	ServiceAccountName ObjectName `json:"serviceAccountName,omitempty"`

	// TLS configures encryption and certificates. By default all ports use TLS with certificates from the operator.
	// +optional
	TLS TLSSpec `json:"tls,omitzero"`
	// Access grants ServiceAccounts and users access to keys. The certificate in the Secret NAME-client always has full
	// access. The AccessControlled condition reports whether the permissions are enforced.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.all(a, !has(a.password) || !has(a.user) || self.exists_one(b, has(b.password) && has(b.user) && b.user == a.user))",message="a user has one password: set it in only one of the user's entries"
	// +kubebuilder:validation:XValidation:rule="self.all(a, !has(a.certificate) || self.exists_one(b, has(b.certificate) && b.certificate.secretName == a.certificate.secretName))",message="two entries have the same certificate.secretName: choose a different name for each"
	// +kubebuilder:validation:XValidation:rule="self.all(a, !has(a.certificate) || !self.exists(b, has(b.password) && b.password.secretName == a.certificate.secretName))",message="the operator writes certificate.secretName, and only reads password.secretName: choose two different names"
	// +kubebuilder:validation:XValidation:rule="self.all(e, !has(e.certificate) || !e.certificate.secretName.contains('-client.'))",message="names with -client. are reserved for the Secrets for ServiceAccounts: choose another certificate.secretName"
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Access []AccessEntry `json:"access,omitempty"`
	// AnonymousAccess disables authentication, so that every client that can connect has full access. It requires
	// tls.clients to be Allow or Disable. Defaults to false.
	// +optional
	AnonymousAccess *bool `json:"anonymousAccess,omitempty"`
	// AnonymousMetrics lets clients without a certificate read the members' metrics and status on port 2381, over HTTP
	// or HTTPS. It gives no access to keys. Defaults to false.
	// +optional
	AnonymousMetrics *bool `json:"anonymousMetrics,omitempty"`
	// NetworkPolicy configures which sources may connect to the members.
	// +optional
	NetworkPolicy NetworkPolicySpec `json:"networkPolicy,omitzero"`

	// Backup configures where and how the cluster's data is backed up. The members archive their changes there, and
	// RaftBackups and schedules use it unless they specify their own target. Changing this field triggers a rolling
	// update.
	// +optional
	Backup *BackupSpec `json:"backup,omitempty"`
	// Bootstrap specifies the initial data of a new cluster. By default, a cluster with spec.backup restores the latest
	// state from its own directory in the backup target, and starts empty only if that directory contains no backups.
	// This field has no effect once the cluster is initialized, or if its volumes already contain data.
	// +optional
	// +kubebuilder:default={}
	Bootstrap BootstrapSpec `json:"bootstrap,omitzero"`
	// Standby closes the cluster to clients, and makes it follow the archive in bootstrap.restore.from, or else in its
	// own backup directory. On a serving cluster, true begins a switchover. False promotes a standby.
	// +optional
	Standby bool `json:"standby,omitempty"`
	// Recovery recovers from quorum loss by rebuilding the cluster from one surviving member after a majority has
	// permanently lost its data. Acknowledged writes may be lost. This field has no effect while the cluster has a
	// quorum.
	// +optional
	Recovery *RecoverySpec `json:"recovery,omitempty"`
	// RestoreInPlace restores the cluster to an earlier state while keeping the RaftCluster, its Services and its CAs.
	// All later writes are lost. The kubectl raft restore command sets this field.
	// +optional
	RestoreInPlace RestoreInPlaceSpec `json:"restoreInPlace,omitzero"`
}

// Duration is a length of time with the units ms, s, m and h, for example 100ms, 1h30m or 720h.
//
// +kubebuilder:validation:Type=string
// +kubebuilder:validation:MaxLength=32
// +kubebuilder:validation:Pattern=`^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$`
// +kubebuilder:validation:XValidation:rule="!self.contains('d')",message="a duration has the units ms, s, m and h: write 24h for a day"
type Duration string

// Or returns the parsed duration, or fallback if d is not set. The API server rejects values that cannot be parsed,
// and accepts days and weeks only in KeepSpec.MaxAge.
func (d Duration) Or(fallback time.Duration) time.Duration {
	for suffix, days := range map[string]int{"d": 1, "w": 7} {
		number, hasUnit := strings.CutSuffix(string(d), suffix)
		if count, err := strconv.Atoi(number); hasUnit && err == nil {
			d = Duration(strconv.Itoa(count*days*24) + "h")
		}
	}

	parsed, err := time.ParseDuration(string(d))
	if err != nil {
		return fallback
	}
	return parsed
}

// IsEnabled returns the value of a field named enabled, which is true by default.
func IsEnabled(enabled *bool) bool { return ptr.Deref(enabled, true) }

// DisruptionBudgetSpec configures the PodDisruptionBudget, which keeps a majority of the members running. A cluster of
// one or two members tolerates no disruption, so one of them may always be evicted.
type DisruptionBudgetSpec struct {
	// Enabled controls whether the operator's PodDisruptionBudget selects the member Pods. Set it to false if you
	// create your own budget, because Kubernetes cannot evict a Pod that two budgets select.
	// +optional
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`
}

// RequestLimits bound the requests of clients. The defaults are the same as in etcd.
type RequestLimits struct {
	// MaxSize is the maximum size of a write request. Defaults to 1536Ki.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!quantity(string(self)).isLessThan(quantity('1Ki')) && !quantity(string(self)).isGreaterThan(quantity('15Mi'))",message="requestLimits.maxSize must be a size between 1Ki and 15Mi"
	MaxSize *resource.Quantity `json:"maxSize,omitempty"`
	// MaxTxnOperations is the maximum number of operations in a transaction. Defaults to 128.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65536
	MaxTxnOperations int32 `json:"maxTxnOperations,omitempty"`
	// MaxTxnWork is the maximum number of repeated key visits in a write transaction. Defaults to 1000000.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MaxTxnWork int32 `json:"maxTxnWork,omitempty"`
	// MaxLeases is the maximum number of leases. A user without the root role can use about half. Defaults to 200000.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=2000000
	MaxLeases int32 `json:"maxLeases,omitempty"`
}

// AutoCompactionSpec limits the history of old revisions, by their age or by their number.
//
// +kubebuilder:validation:XValidation:rule="!(has(self.retention) && has(self.revisions))",message="autoCompaction.retention and autoCompaction.revisions are mutually exclusive: remove one"
// +kubebuilder:validation:XValidation:rule="self.enabled || !(has(self.retention) || has(self.revisions))",message="autoCompaction is not enabled: remove its retention and revisions, or enable it"
type AutoCompactionSpec struct {
	// Enabled turns on automatic compaction. If false, all history is kept until a client compacts it.
	// +optional
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`
	// Retention is how long history is kept. Defaults to 1h, unless revisions is set.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('87600h')",message="autoCompaction.retention must be a duration between 1s and 87600h"
	Retention Duration `json:"retention,omitempty"`
	// Revisions is how many revisions are kept.
	// +optional
	// +kubebuilder:validation:Minimum=1
	Revisions int64 `json:"revisions,omitempty"`
}

// StorageSpec configures the volume of each member.
//
// +kubebuilder:validation:XValidation:rule="!has(self.accessMode) || !has(oldSelf.accessMode) || self.accessMode == oldSelf.accessMode",message="storage.accessMode is immutable: keep it, or create a new cluster and copy the data"
// +kubebuilder:validation:XValidation:rule="!has(self.maxSize) || !has(self.size) || !quantity(string(self.maxSize)).isLessThan(quantity(string(self.size)))",message="storage.maxSize must be at least storage.size: raise it, or remove it"
type StorageSpec struct {
	// Size is the minimum size of each volume. If the StorageClass allows expansion, increasing the size expands all
	// volumes while their Pods keep running. Decreasing it does not shrink existing volumes, and new members get
	// volumes of the same size as the others.
	// +optional
	// +kubebuilder:default="1Gi"
	// +kubebuilder:validation:XValidation:rule="isQuantity(string(self)) && !quantity(string(self)).isLessThan(quantity('64Mi'))",message="storage.size must be at least 64Mi, and needs a unit such as Mi or Gi, for example 8Gi"
	Size resource.Quantity `json:"size,omitempty"`
	// MaxSize enables automatic volume expansion up to this size. When any volume is 75% full, the operator expands all
	// volumes by 50%, rounded up to a whole GiB. The StorageClass must allow expansion. If unset, volumes are expanded
	// only when you increase size.
	// +optional
	MaxSize *resource.Quantity `json:"maxSize,omitempty"`
	// StorageClassName is the name of the StorageClass. Members with a volume of another class are replaced one at a
	// time, which needs at least three replicas. If unset, new volumes get the default class and existing volumes are
	// kept.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule="self != '-'",message="for volumes without a StorageClass, write an empty string instead of a dash"
	StorageClassName *string `json:"storageClassName,omitempty"`
	// VolumeAttributesClassName is the name of a VolumeAttributesClass, which sets attributes such as the IOPS and the
	// throughput of the volumes. Changing it modifies all volumes while their Pods keep running. If unset, new volumes
	// get no class and existing volumes keep theirs. It needs Kubernetes 1.34, or the feature gate
	// VolumeAttributesClass, and a CSI driver that can modify volumes.
	// +optional
	VolumeAttributesClassName ObjectName `json:"volumeAttributesClassName,omitempty"`
	// AccessMode of the volume. ReadWriteOncePod, if the storage driver supports it, prevents a second Pod from using
	// the volume.
	// +optional
	// +kubebuilder:default=ReadWriteOnce
	// +kubebuilder:validation:Enum=ReadWriteOnce;ReadWriteOncePod
	AccessMode corev1.PersistentVolumeAccessMode `json:"accessMode,omitempty"`
	// ClaimTemplate customizes the PersistentVolumeClaims, including existing claims.
	// +optional
	ClaimTemplate MetadataTemplate `json:"claimTemplate,omitzero"`
	// Retention selects what happens to volumes that are no longer used.
	// +optional
	// +kubebuilder:default={}
	Retention RetentionSpec `json:"retention,omitempty"`
}

// RetentionPolicy selects what happens to an unused volume.
//
// +kubebuilder:validation:Enum=Retain;Delete
type RetentionPolicy string

const (
	// Retain keeps the PersistentVolumeClaim.
	Retain RetentionPolicy = "Retain"
	// Delete deletes the PersistentVolumeClaim.
	Delete RetentionPolicy = "Delete"
)

// RetentionSpec selects what happens to volumes that are no longer used.
type RetentionSpec struct {
	// WhenDeleted applies to all volumes when the RaftCluster is deleted.
	// +optional
	// +kubebuilder:default=Retain
	WhenDeleted RetentionPolicy `json:"whenDeleted,omitempty"`
	// WhenScaled applies to the volume of a member that is removed by scaling in, or by a change of the StorageClass.
	// With Retain, such a change waits until the PersistentVolumes have the reclaim policy Retain. Neither policy
	// applies to a repair, which replaces a volume: a member replacement or an in-place restore.
	// +optional
	// +kubebuilder:default=Delete
	WhenScaled RetentionPolicy `json:"whenScaled,omitempty"`
}

// RaftClusterStatus is the observed state of the cluster. The operator also relies on clusterID, hibernatedReplicas,
// operation, restore, requestedRestore, restoreInPlace, standby, recovery, abandonedClusterIDs, version,
// clusterVersion, upgrade, image, deferredImage, rollout, operatorNamespace and the condition Initialized as persisted
// state. It computes all other fields from scratch.
type RaftClusterStatus struct {
	// ObservedGeneration is the generation of the spec that this status refers to. It is 0 before the first
	// observation, and is always set, because Helm and Flux would otherwise treat the cluster as ready.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration"`
	// OperatorNamespace is the namespace of the operator that manages this cluster. Other operators ignore the cluster.
	// To move it to another operator, set the annotation raftsman.dev/operator-namespace.
	// +optional
	OperatorNamespace string `json:"operatorNamespace,omitempty"`
	// Replicas is the number of Pods.
	// +optional
	Replicas int32 `json:"replicas"`
	// ReadyReplicas is the number of members that serve clients.
	// +optional
	ReadyReplicas int32 `json:"readyReplicas"`
	// UpdatedReplicas is the number of Pods with the newest revision of the StatefulSet's template.
	// +optional
	UpdatedReplicas int32 `json:"updatedReplicas"`
	// VotingMembers is the number of voters in the Raft membership.
	// +optional
	VotingMembers int32 `json:"votingMembers"`
	// Learners is the number of members that receive the log but do not vote yet.
	// +optional
	Learners int32 `json:"learners"`
	// FailureTolerance is the number of additional voters that can fail without quorum loss. It is unset if unknown.
	// +optional
	FailureTolerance *int32 `json:"failureTolerance,omitempty"`
	// Leader is the name of the member that is the Raft leader.
	// +optional
	Leader string `json:"leader,omitempty"`
	// ClusterID is the ID of the cluster, 16 hex digits. It is set when the cluster is bootstrapped. Only a recovery or
	// an in-place restore changes it.
	// +optional
	ClusterID string `json:"clusterID,omitempty"`
	// Endpoint is the URL of the cluster for clients inside Kubernetes.
	// +optional
	Endpoint string `json:"endpoint,omitempty"`
	// ClientSecretName is the name of the Secret (tls.crt, tls.key, ca.crt) with a client certificate that has full
	// access. It is empty while the members accept no TLS from clients.
	// +optional
	ClientSecretName string `json:"clientSecretName,omitempty"`
	// HibernatedReplicas is the number of Pods that the cluster had before it was hibernated, 0 if it is not
	// hibernated.
	// +optional
	HibernatedReplicas int32 `json:"hibernatedReplicas,omitempty"`
	// Version is the version that all members run. It keeps its previous value while the members run different versions
	// or no member responds.
	// +optional
	Version string `json:"version,omitempty"`
	// ClusterVersion is the minor version whose behavior and data formats the members use, such as 0.2. No earlier
	// release can run the cluster. This field lags behind version until an upgrade is finalized.
	// +optional
	ClusterVersion string `json:"clusterVersion,omitempty"`
	// Upgrade describes a pending upgrade. It is set once all members run a new minor version, and cleared when the
	// upgrade is finalized.
	// +optional
	Upgrade *UpgradeStatus `json:"upgrade,omitempty"`
	// Image is the last image with which all members were healthy. Backups, in-place restores and recoveries run it.
	// +optional
	Image string `json:"image,omitempty"`
	// DeferredImage is a new image that is not rolled out until the cluster serves again after an in-place restore or a
	// recovery.
	// +optional
	DeferredImage string `json:"deferredImage,omitempty"`
	// Rollout is set while a cluster without spec.image changes to a new image of the operator.
	// +optional
	Rollout *RolloutStatus `json:"rollout,omitempty"`
	// TLS is the state of encryption and certificates.
	// +optional
	TLS TLSStatus `json:"tls,omitzero"`
	// Selector is the label selector of the members' Pods, for the scale subresource.
	// +optional
	Selector string `json:"selector,omitempty"`
	// VolumeSize is the largest size that any member's volume claim requests. It may exceed storage.size.
	// +optional
	VolumeSize *resource.Quantity `json:"volumeSize,omitempty"`
	// DataSize is the size of the data and its history that a leader last reported, rounded up to a multiple of 64Mi.
	// +optional
	DataSize *resource.Quantity `json:"dataSize,omitempty"`
	// Members are the Pods and the members of the Raft membership, by name.
	// +optional
	// +listType=atomic
	Members []MemberStatus `json:"members,omitempty"`
	// Operation is the operation in progress. It is recorded before the operation starts.
	// +optional
	Operation *Operation `json:"operation,omitempty"`
	// Signing describes the key that signs backups and the archive.
	// +optional
	Signing SigningStatus `json:"signing,omitzero"`
	// Archive is the state of continuous archiving.
	// +optional
	Archive *ArchiveStatus `json:"archive,omitempty"`
	// Restore is the state of the restore that bootstraps the cluster.
	// +optional
	Restore *RestoreStatus `json:"restore,omitempty"`
	// RequestedRestore records which state spec.bootstrap.restore selected for this cluster. If you remove that field
	// after the restore, a rollback of the spec may add it again with the same selection.
	// +optional
	RequestedRestore *RestoreSelection `json:"requestedRestore,omitempty"`
	// Migration is the state of spec.bootstrap.migration.
	// +optional
	Migration *MigrationStatus `json:"migration,omitempty"`
	// Standby is the state of spec.standby.
	// +optional
	Standby *StandbyStatus `json:"standby,omitempty"`
	// Recovery is the plan for spec.recovery, and its progress.
	// +optional
	Recovery *RecoveryStatus `json:"recovery,omitempty"`
	// RestoreInPlace is the plan for spec.restoreInPlace, and its progress.
	// +optional
	RestoreInPlace *RestoreInPlaceStatus `json:"restoreInPlace,omitempty"`
	// AbandonedClusterIDs are the IDs that the cluster had before its last recoveries and in-place restores. A member
	// of one of these clusters moves its data aside when it starts.
	// +optional
	// +listType=atomic
	AbandonedClusterIDs []string `json:"abandonedClusterIDs,omitempty"`
	// Reason summarizes what the operator is doing or waiting for, followed by any problems that require manual
	// intervention, for example RollingUpdate,ArchiveFailing. Otherwise, it is QuorumHealthy. Automation should use the
	// conditions instead.
	// +optional
	Reason string `json:"reason,omitempty"`
	// Details are the full texts of condition messages that were truncated to 900 characters.
	// +optional
	// +listType=atomic
	Details []ConditionDetails `json:"details,omitempty"`
	// Conditions of the cluster. Package v1beta1 defines all types and reasons.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// MemberStatus is the observed state of one member.
type MemberStatus struct {
	// Name of the member and of its Pod.
	Name string `json:"name"`
	// ID is the member ID, 16 hex digits.
	// +optional
	ID string `json:"id,omitempty"`
	// Role is Leader, Voter, Learner, Unjoined, Removed, Corrupt, Copied or Foreign. It is Unknown if the member does
	// not answer.
	// +optional
	Role MemberRole `json:"role,omitempty"`
	// Ready is true if the member serves clients.
	Ready bool `json:"ready"`
	// Lag of the member behind the leader: None, Behind or FarBehind.
	// +optional
	Lag MemberLag `json:"lag,omitempty"`
	// Version that the member runs.
	// +optional
	Version string `json:"version,omitempty"`
	// NodeName is the node on which the member's Pod runs.
	// +optional
	NodeName string `json:"nodeName,omitempty"`
	// Zone is the value of the node's topology.kubernetes.io/zone label.
	// +optional
	Zone string `json:"zone,omitempty"`
	// Disk is the state of the member's disk: OK, Filling, Low or Full. Low means that free space is below the
	// threshold at which the data may no longer grow. Filling means that it is below twice that threshold. Full means
	// that only the space reserved for repairs is left.
	// +optional
	Disk DiskState `json:"disk,omitempty"`
	// LastKnownState is the last known state of the member's disk while the quorum is lost, from its newest report.
	// +optional
	LastKnownState *LastKnownState `json:"lastKnownState,omitempty"`
}

// MemberRole is the role of a member in its cluster, or the reason why it has none.
type MemberRole string

const (
	RoleLeader   MemberRole = "Leader"
	RoleVoter    MemberRole = "Voter"
	RoleLearner  MemberRole = "Learner"
	RoleUnjoined MemberRole = "Unjoined" // its volume is empty
	RoleRemoved  MemberRole = "Removed"
	RoleCorrupt  MemberRole = "Corrupt"
	RoleCopied   MemberRole = "Copied"  // its volume is a copy of another member's volume
	RoleForeign  MemberRole = "Foreign" // its volume belongs to another cluster
	RoleUnknown  MemberRole = "Unknown" // it does not answer the operator
)

// MemberLag describes how far a member is behind the leader.
type MemberLag string

const (
	LagNone      MemberLag = "None"
	LagBehind    MemberLag = "Behind"
	LagFarBehind MemberLag = "FarBehind" // it needs a snapshot, or does not answer the leader
)

// DiskState describes the free space on a member's volume. See MemberStatus.Disk.
type DiskState string

const (
	DiskOK      DiskState = "OK"
	DiskFilling DiskState = "Filling"
	DiskLow     DiskState = "Low"
	DiskFull    DiskState = "Full"
)

// LastKnownState is the last known state of a member's disk. It helps to decide how to recover from a lost quorum.
type LastKnownState struct {
	// Incarnation is the time of the member's last start, in milliseconds since 1970. It increases with every start on
	// this disk. It is 0 if the member does not report it.
	// +optional
	Incarnation int64 `json:"incarnation"`
	// Term is the newest Raft term that the member knows.
	Term int64 `json:"term"`
	// LastTerm is the term of the last entry in its log. The newest log has the highest LastTerm and, among equals, the
	// highest LastIndex.
	// +optional
	LastTerm int64 `json:"lastTerm"`
	// LastIndex is the index of the last entry in the member's log.
	LastIndex int64 `json:"lastIndex"`
	// CommitIndex is the highest index that the member knows to be committed.
	CommitIndex int64 `json:"commitIndex"`
	// Revision is the revision that the member's store has applied.
	// +optional
	Revision int64 `json:"revision"`
	// LastSeenTime is when the member last answered the operator. It is not set while the member answers.
	// +optional
	LastSeenTime *metav1.Time `json:"lastSeenTime,omitempty"`
}

// OperationType is a kind of operation on the members.
type OperationType string

const (
	OperationBootstrap     OperationType = "Bootstrap"
	OperationScaleOut      OperationType = "ScaleOut"
	OperationScaleIn       OperationType = "ScaleIn"
	OperationReplaceMember OperationType = "ReplaceMember"
	OperationRollingUpdate OperationType = "RollingUpdate"
	OperationHibernate     OperationType = "Hibernate"
	OperationResume        OperationType = "Resume"
	OperationExpandVolumes OperationType = "ExpandVolumes"
	OperationModifyVolumes OperationType = "ModifyVolumes"
	OperationRestore       OperationType = "Restore"
	OperationMigrate       OperationType = "Migrate"
	OperationRecover       OperationType = "Recover"
)

// Operation is an operation in progress.
type Operation struct {
	// Type of the operation.
	Type OperationType `json:"type"`
	// Member that the current step concerns, if any.
	// +optional
	Member string `json:"member,omitempty"`
	// Step that the operator is about to perform or waits for.
	// +optional
	Step string `json:"step,omitempty"`
	// StartingMembers lists the members that the operation has added or restarted, and that are not ready yet. They do
	// not make the cluster Degraded unless they fail to start, or the operation exceeds spec.progressDeadline.
	// +optional
	// +listType=atomic
	StartingMembers []string `json:"startingMembers,omitempty"`
	// StartTime is when the operation began.
	StartTime metav1.Time `json:"startTime"`
	// LastProgressTime is when the number of outdated Pods, voters or learners last changed during the operation.
	// spec.progressDeadline counts from this time.
	// +optional
	LastProgressTime metav1.Time `json:"lastProgressTime,omitempty"`
}

// Name returns the operation's type, or "" if o is nil.
func (o *Operation) Name() OperationType {
	if o == nil {
		return ""
	}
	return o.Type
}

// DesiredReplicas returns the desired number of voters.
func (c *RaftCluster) DesiredReplicas() int32 { return ptr.Deref(c.Spec.Replicas, DefaultReplicas) }

// HasOtherOperator reports whether the cluster is managed by an operator in a namespace other than the given one. If
// so, the operator in the given namespace must ignore the cluster, its backups and its schedules.
func (c *RaftCluster) HasOtherOperator(namespace string) bool {
	return c.Status.OperatorNamespace != "" && c.Status.OperatorNamespace != namespace
}

// DefaultReplicas is the number of voters if the spec does not set it.
const DefaultReplicas = 3

// DefaultMinReadySeconds is the default of spec.minReadySeconds.
const DefaultMinReadySeconds = 30
