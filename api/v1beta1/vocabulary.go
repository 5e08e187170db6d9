package v1beta1

// Condition types. Reconciling and Stalled are present only when they are True.
const (
	ConditionReady       = "Ready"       // the cluster matches its spec, and all members are healthy
	ConditionAvailable   = "Available"   // the cluster is open to clients, and a quorum has just answered a read
	ConditionProgressing = "Progressing" // an operation is in progress
	ConditionDegraded    = "Degraded"    // a problem has reduced fault tolerance, or writes are rejected
	ConditionInitialized = "Initialized" // the cluster once had the desired number of voters; stays True from then on
	ConditionEncrypted   = "Encrypted"   // all ports of all members require TLS
	ConditionReconciling = "Reconciling" // the operator is applying the spec; used by helm --wait, Flux and Argo CD
	ConditionStalled     = "Stalled"     // manual intervention is required; the message explains why
)

// Reasons of conditions. Each reason in this file also has a row in the table in reasons.go.
const (
	// ReasonQuorumHealthy means that the cluster has a quorum and is serving clients.
	ReasonQuorumHealthy = "QuorumHealthy"
	// ReasonQuorumLost means that no member can be serving clients with a majority of the voters.
	ReasonQuorumLost = "QuorumLost"
	// ReasonDataRefused means that a member exits because it cannot open its data. The message quotes the member.
	ReasonDataRefused = "DataRefused"
	// ReasonWaitingForFirstMember means that a new cluster is waiting for its Pods before it is bootstrapped.
	ReasonWaitingForFirstMember = "WaitingForFirstMember"
	// ReasonForming means that a new cluster is being bootstrapped.
	ReasonForming = "Forming"
	// ReasonAddingLearner means that a new member is being added as a learner (a non-voting member).
	ReasonAddingLearner = "AddingLearner"
	// ReasonWaitingForLearnerCatchUp means that a new member is still receiving the data.
	ReasonWaitingForLearnerCatchUp = "WaitingForLearnerCatchUp"
	// ReasonPromotingLearners means that learners that have caught up are being promoted to voters.
	ReasonPromotingLearners = "PromotingLearners"
	// ReasonTransferringLeadership means that leadership is being transferred away from a member that must stop.
	ReasonTransferringLeadership = "TransferringLeadership"
	// ReasonRemovingMember means that a member is being removed from the membership.
	ReasonRemovingMember = "RemovingMember"
	// ReasonDeletingVolume means that the volume of a removed member is being deleted.
	ReasonDeletingVolume = "DeletingVolume"
	// ReasonRollingUpdate means that the Pods are being restarted, one at a time.
	ReasonRollingUpdate = "RollingUpdate"
	// ReasonReplacingMember means that a member is being replaced with a member that has a new ID and an empty volume.
	ReasonReplacingMember = "ReplacingMember"
	// ReasonOpeningToClients means that a new cluster has reached its desired size and is starting to serve clients.
	ReasonOpeningToClients = "OpeningToClients"
	// ReasonPaused means that reconciliation is suspended because spec.paused is true.
	ReasonPaused = "Paused"
	// ReasonDeleting means that the RaftCluster is being deleted.
	ReasonDeleting = "Deleting"
	// ReasonHibernated means that spec.replicas is 0: the Pods are stopped, and the volumes are kept.
	ReasonHibernated = "Hibernated"
	// ReasonAllMembersLost means that no volume has the data of the cluster any more.
	ReasonAllMembersLost = "AllMembersLost"
	// ReasonClusterIDMismatch means that a volume belongs to another cluster.
	ReasonClusterIDMismatch = "ClusterIDMismatch"
	// ReasonDeadlineExceeded means that an operation has made no progress for spec.progressDeadline.
	ReasonDeadlineExceeded = "DeadlineExceeded"
	// ReasonInvalidSpec means that the operator cannot use the spec.
	ReasonInvalidSpec = "InvalidSpec"
	// ReasonUnsupportedUpgradePath means that the members cannot change directly to the version of the image, or are
	// newer than the operator.
	ReasonUnsupportedUpgradePath = "UnsupportedUpgradePath"
	// ReasonUpgradeQueued means that the cluster is healthy, and is waiting for another cluster to finish upgrading to
	// the operator's new image.
	ReasonUpgradeQueued = "UpgradeQueued"
	// ReasonFinalizingUpgrade means that the cluster version is being raised.
	ReasonFinalizingUpgrade = "FinalizingUpgrade"
	// ReasonApplyingObjects means that the operator is updating Services, the PodDisruptionBudget or the StatefulSet.
	ReasonApplyingObjects = "ApplyingObjects"
	// ReasonMemberStarting means that all voters are healthy, except those that an operation is adding, restarting or
	// resuming from hibernation. If the quorum needs them, Available is not True until they have started.
	ReasonMemberStarting = "MemberStarting"
	// ReasonMemberUnhealthy means that a member is down or unhealthy while the cluster serves clients.
	ReasonMemberUnhealthy = "MemberUnhealthy"
	// ReasonMemberUnreachable means that the operator gets no response from a member that may be serving clients.
	ReasonMemberUnreachable = "MemberUnreachable"
	// ReasonNodeNotReady means that a member is down because Kubernetes reports its node as not ready.
	ReasonNodeNotReady = "NodeNotReady"
	// ReasonMajorityOnOneNode means that the failure of one node would leave the voters without a quorum.
	ReasonMajorityOnOneNode = "MajorityOnOneNode"
	// ReasonMajorityInOneZone means that the failure of one of several zones would leave the voters without a quorum.
	ReasonMajorityInOneZone = "MajorityInOneZone"
	// ReasonMissingVoters means that the cluster has fewer voters than spec.replicas.
	ReasonMissingVoters = "MissingVoters"
	// ReasonPodBlocked means that Kubernetes refuses to create a Pod or cannot run it. The message quotes Kubernetes.
	ReasonPodBlocked = "PodBlocked"
	// ReasonRequestRefused means that the API server rejects a step of the operator. The message quotes the API server.
	ReasonRequestRefused = "RequestRefused"
	// ReasonExpandingVolumes means that the volumes are being expanded, see storage.size and storage.maxSize.
	ReasonExpandingVolumes = "ExpandingVolumes"
	// ReasonVolumeExpansionRefused means that the volumes cannot be expanded to the size that they need.
	ReasonVolumeExpansionRefused = "VolumeExpansionRefused"
	// ReasonModifyingVolumes means that the volumes are being modified, see storage.volumeAttributesClassName.
	ReasonModifyingVolumes = "ModifyingVolumes"
	// ReasonTLSRequired means that no port accepts plain text.
	ReasonTLSRequired = "TLSRequired"
	// ReasonPlainTextAllowed means that clients may connect in plain text.
	ReasonPlainTextAllowed = "PlainTextAllowed"
	// ReasonUpdatingTLS means that either some members do not use the desired client TLS mode yet, or a Secret cannot
	// be read or written.
	ReasonUpdatingTLS = "UpdatingTLS"
	// ReasonLowDiskSpace means that the disk of a member is filling up or full.
	ReasonLowDiskSpace = "LowDiskSpace"
	// ReasonAlarmActive means that writes are refused, because a client has activated an alarm.
	ReasonAlarmActive = "AlarmActive"
)

// ConditionAccessControlled is True while the members enforce the client permissions in spec.access.
const ConditionAccessControlled = "AccessControlled"

// Reasons of ConditionAccessControlled.
const (
	// ReasonPodCertificates means that Pods get their certificates from the signer.
	ReasonPodCertificates = "PodCertificates"
	// ReasonSecrets means that the operator is not a signer, and writes a Secret for each ServiceAccount instead.
	ReasonSecrets = "Secrets"
	// ReasonNotEnforced means that every client that can connect has full access.
	ReasonNotEnforced = "NotEnforced"
	// ReasonUpdatingAccess means that the members' users and permissions are not known to match the spec yet. Other
	// conditions have this reason while the operator is updating users and permissions.
	ReasonUpdatingAccess = "UpdatingAccess"
)

// Reasons of conditions during a restore, a migration and a recovery.
const (
	// ReasonRestoring means that the first member's volume is being restored from a backup.
	ReasonRestoring = "Restoring"
	// ReasonRestoreFailed means that the restore has failed.
	ReasonRestoreFailed = "RestoreFailed"
	// ReasonBackupsUnreachable means that a new cluster cannot be restored yet, because the backups cannot be listed.
	// The restore is retried.
	ReasonBackupsUnreachable = "BackupsUnreachable"
	// ReasonBackupTargetInUse means that a new cluster is not restored yet, because another cluster owns its backup
	// directory. Stop that cluster, take the directory over, or set a different prefix. The restore is retried.
	ReasonBackupTargetInUse = "BackupTargetInUse"
	// ReasonMigrating means that the members are copying data from a running etcd or Raftsman cluster.
	ReasonMigrating = "Migrating"
	// ReasonMigrationFailing means that the migration makes no progress, or has begun again. It is retried.
	ReasonMigrationFailing = "MigrationFailing"
	// ReasonReadyForCutOver means that the copy of the source is up to date and ready for the cut-over.
	ReasonReadyForCutOver = "ReadyForCutOver"
	// ReasonRecoveryRefused means that spec.recovery is not safe or does not match the cluster.
	ReasonRecoveryRefused = "RecoveryRefused"
	// ReasonRecoveryPlanned means that status.recovery has a plan that waits for its confirmation.
	ReasonRecoveryPlanned = "RecoveryPlanned"
	// ReasonRecovering means that a confirmed recovery is rebuilding the cluster from the surviving member.
	ReasonRecovering = "Recovering"
	// ReasonVolumesCopied means that the only data is on copies of another cluster's volumes. The message says how to
	// make a new cluster from them.
	ReasonVolumesCopied = "VolumesCopied"
)

// Reasons of conditions of a standby.
const (
	// ReasonStandby means that the cluster serves no clients, because it is a standby. Ready is True while it follows.
	ReasonStandby = "Standby"
	// ReasonCatchingUp means that a standby is loading a backup, or is waiting for its source's next one.
	ReasonCatchingUp = "CatchingUp"
	// ReasonSwitchingOver means that the cluster stops serving, and archives its last changes for its successor.
	ReasonSwitchingOver = "SwitchingOver"
	// ReasonPromoting means that spec.standby is false, and the promotion has not happened yet. The message says why.
	ReasonPromoting = "Promoting"
	// ReasonNotFollowing means that a standby cannot follow its source.
	ReasonNotFollowing = "NotFollowing"
)

// ConditionArchiving is True while the archive is up to date, so that point-in-time recovery to a recent state is
// possible. This condition is present only while spec.backup enables the archive.
const ConditionArchiving = "Archiving"

// Reasons of ConditionArchiving.
const (
	// ReasonChangesArchived means that the archive is up to date and can be restored.
	ReasonChangesArchived = "ChangesArchived"
	// ReasonArchiveFailing means that the leader cannot upload to the archive, or not as fast as clients write.
	ReasonArchiveFailing = "ArchiveFailing"
	// ReasonBackupNeeded means that the archive has no base backup that connects to its start or its latest gap. The
	// leader takes this backup automatically.
	ReasonBackupNeeded = "BackupNeeded"
	// ReasonRestoreAmbiguous means that changes are being archived, but the target also contains backups of another
	// cluster that this cluster has not replaced. A restore must therefore specify the branch shown in
	// status.archive.branch.
	ReasonRestoreAmbiguous = "RestoreAmbiguous"
	// ReasonWaitingForArchive means that no leader has reported the state of the archive yet.
	ReasonWaitingForArchive = "WaitingForArchive"
)

// ConditionOwnsBackupLocation is True while the cluster is the recorded owner of its directory in spec.backup.target.
// Only the owner prunes that directory, and a restore ignores clusters that have never owned it.
const ConditionOwnsBackupLocation = "OwnsBackupLocation"

// Reasons of ConditionOwnsBackupLocation.
const (
	// ReasonLocationOwned means that the leader has read that this cluster owns its backup location.
	ReasonLocationOwned = "LocationOwned"
	// ReasonNotLocationOwner means that this cluster does not own its backup location. It keeps archiving, but prunes
	// nothing. This is also the reason of an event.
	ReasonNotLocationOwner = "NotLocationOwner"
	// ReasonHibernationRecorded means that the backup location records that this cluster hibernates, so that only a
	// takeover replaces it.
	ReasonHibernationRecorded = "HibernationRecorded"
	// ReasonOwnerUnchecked means that the owner of the backup location has not been read or recorded yet.
	ReasonOwnerUnchecked = "OwnerUnchecked"
)

// Reasons of events.
const (
	EventMemberAdded            = "MemberAdded"
	EventMemberPromoted         = "MemberPromoted"
	EventMemberRemoved          = "MemberRemoved"
	EventMemberReplaced         = "MemberReplaced"
	EventLeadershipTransferred  = "LeadershipTransferred"
	EventPodRolled              = "PodRolled"
	EventScaleUp                = "ScaleUp"
	EventScaleDown              = "ScaleDown"
	EventRollingUpdateStarted   = "RollingUpdateStarted"
	EventRollingUpdateCompleted = "RollingUpdateCompleted"
	EventUpgradeFinalized       = "UpgradeFinalized"
	EventQuorumLost             = "QuorumLost"
	EventQuorumRestored         = "QuorumRestored"
	EventVolumeExpanded         = "VolumeExpanded"
	EventCertificatesIssued     = "CertificatesIssued"
	EventCertificateProblem     = "CertificateProblem"
	EventCARotation             = "CARotation"
	EventRestored               = "Restored"
	EventMigrated               = "Migrated"
	EventPromoted               = "Promoted"
	EventRecovered              = "Recovered"
	EventArchiveNotice          = "ArchiveNotice"
	EventSigningKeyChanged      = "SigningKeyChanged"
	EventArchiveFailing         = "ArchiveFailing"
	EventEditReverted           = "EditReverted"
	EventSecretRepaired         = "SecretRepaired"
	EventOtherOperator          = "OtherOperator"
	EventOperatorChanged        = "OperatorChanged"
)

// Labels and annotations. Services, disruption budgets and StatefulSets select by LabelCluster alone.
const (
	LabelCluster   = "raftsman.dev/cluster"
	LabelName      = "app.kubernetes.io/name"
	LabelInstance  = "app.kubernetes.io/instance"
	LabelComponent = "app.kubernetes.io/component"
	LabelManagedBy = "app.kubernetes.io/managed-by"
	LabelPartOf    = "app.kubernetes.io/part-of"
	LabelVersion   = "app.kubernetes.io/version"

	// LabelAuxiliary is on the Pods of a job, a test, a clone and the operator. The anti-affinity and the
	// spread constraints of the members ignore such Pods.
	LabelAuxiliary = "raftsman.dev/auxiliary"
	// LabelCloneOf on a RaftCluster is the name of the cluster from whose backups kubectl raft clone created it. The
	// clone's Pods have LabelAuxiliary, its PersistentVolumeClaims also have LabelCloneOf, and its signing key is
	// deleted with it.
	LabelCloneOf = "raftsman.dev/clone-of"

	// AnnotationRestartedAt on a RaftCluster is copied to its Pods. Any new value triggers a rolling restart.
	AnnotationRestartedAt = "raftsman.dev/restartedAt"
	// AnnotationRotateCAs on a RaftCluster replaces all CAs whenever it gets a new value.
	AnnotationRotateCAs = "raftsman.dev/rotate-cas"
	// AnnotationOperatorNamespace on a RaftCluster asks the operator in that namespace to manage it.
	AnnotationOperatorNamespace = "raftsman.dev/operator-namespace"
	// AnnotationTLSDigest on a Pod changes when the kubelet should update the member's certificates.
	AnnotationTLSDigest = "raftsman.dev/tls-digest"
	// AnnotationKeyNames on a Secret records under which keys the operator has written its files.
	AnnotationKeyNames = "raftsman.dev/key-names"
	// AnnotationWrittenData on a Secret records the keys that the operator has written, and a digest of their values.
	AnnotationWrittenData = "raftsman.dev/written-data"
	// AnnotationMember on a PersistentVolumeClaim is the ID of the member whose data it holds.
	AnnotationMember = "raftsman.dev/member-id"
	// AnnotationClaim on a PersistentVolumeClaim is that claim's own UID. If it differs, the annotations were copied
	// from another claim and are ignored.
	AnnotationClaim = "raftsman.dev/claim-uid"
	// AnnotationAbandonedClusters on a PersistentVolumeClaim is a copy of status.abandonedClusterIDs, in case the
	// status is lost.
	AnnotationAbandonedClusters = "raftsman.dev/abandoned-clusters"
	// AnnotationRemovedInstanceLabel on a PersistentVolumeClaim is the value of LabelInstance that the operator has
	// removed from it. If an admission policy adds that value again, the operator leaves it.
	AnnotationRemovedInstanceLabel = "raftsman.dev/removed-instance-label"
	// AnnotationRequestedClass on a PersistentVolumeClaim is the StorageClass that the operator has asked for. If an
	// admission policy has chosen another one, the operator keeps the claim.
	AnnotationRequestedClass = "raftsman.dev/requested-storage-class"
	// AnnotationRequestedAttributesClass on a volume claim is the storage.volumeAttributesClassName with which the
	// claim was created. Admission may have changed the class, or Kubernetes may have dropped it.
	AnnotationRequestedAttributesClass = "raftsman.dev/requested-attributes-class"
	// AnnotationReplaceMember on a RaftCluster is the ID of a member to replace. The replacement gets a new ID and a
	// new volume, which may be on another node. Once the member is replaced, the annotation is ignored.
	AnnotationReplaceMember = "raftsman.dev/replace-member"
	// AnnotationFinalizeUpgrade on a RaftCluster is a cluster version, such as 0.3. The upgrade to it is finalized as
	// soon as all members run it and are healthy. Upgrades to other versions are not affected.
	AnnotationFinalizeUpgrade = "raftsman.dev/finalize-upgrade"
	// AnnotationConfirmPromotion on a RaftCluster confirms once that a standby's source is lost, and that writes may
	// be lost. The value is status.clusterID, a slash and any new text. It has no effect while spec.standby is true.
	// See also SwitchoverOnly.
	AnnotationConfirmPromotion = "raftsman.dev/confirm-promotion"
	// AnnotationCreationRetriedAt on a StatefulSet is the time at which the operator last triggered another attempt
	// to create a Pod.
	AnnotationCreationRetriedAt = "raftsman.dev/creation-retried-at"
	// AnnotationAddedMetadata on a PersistentVolumeClaim or a Secret lists the labels and annotations that were added
	// from the spec, so that the operator can remove them again.
	AnnotationAddedMetadata = "raftsman.dev/added-metadata"
	// AnnotationChecksum on an object is a checksum of what the operator last applied.
	AnnotationChecksum = "raftsman.dev/applied"
)
