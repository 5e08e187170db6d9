{{- /* Written by hack/scripts/generate.sh from config/: edit the Go types or markers and run make generate. */ -}}
{{- if .Values.crds.enabled }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  {{- with (.Values.commonMetadata).labels }}
  labels:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  annotations:
    {{- with (.Values.commonMetadata).annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- if .Values.crds.keep }}
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
    {{- end }}
    controller-gen.kubebuilder.io/version: v0.23.0
  name: raftbackups.raftsman.dev
spec:
  group: raftsman.dev
  names:
    kind: RaftBackup
    listKind: RaftBackupList
    plural: raftbackups
    singular: raftbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=="Complete")].reason
      name: State
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.sizeBytes
      name: Bytes
      type: integer
    - jsonPath: .status.duration
      name: Duration
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.location
      name: Location
      priority: 1
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: RaftBackup takes one backup of a RaftCluster. Deleting it does
          not delete the stored backup.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: RaftBackupSpec describes a backup.
            properties:
              bytesPerSecond:
                anyOf:
                - type: integer
                - type: string
                description: |-
                  BytesPerSecond limits backup throughput, measured before compression, so that the backup does not slow down
                  clients. Unlimited by default.
                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: bytesPerSecond must be between 256Ki and 1Ti, for example
                    20Mi; omit it for no limit
                  rule: '!quantity(string(self)).isLessThan(quantity(''256Ki'')) &&
                    !quantity(string(self)).isGreaterThan(quantity(''1Ti''))'
              clusterName:
                description: ClusterName is the name of the RaftCluster to back up,
                  in the same namespace.
                maxLength: 45
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              encryption:
                description: |-
                  Encryption configures backup encryption. Defaults to the cluster's spec.backup.encryption, even if you specify a
                  different target.
                properties:
                  identitySecretName:
                    description: |-
                      IdentitySecretName is the name of a Secret whose key "identity" contains age private keys. The Secret is read
                      only to restore or verify a backup, and by a standby.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  recipients:
                    description: |-
                      Recipients are the age public keys to encrypt with, as printed by age-keygen. Any of the matching private keys
                      can decrypt the data. The keys must be either all classic or all post-quantum.
                    items:
                      maxLength: 4096
                      pattern: ^age1[a-z0-9]{58,}$
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: 'encryption.recipients mixes post-quantum keys (age1pq1...)
                        with classic keys, which age does not allow: use only one
                        kind'
                      optionalOldSelf: true
                      rule: self.all(r, r.startsWith('age1pq1')) || !self.exists(r,
                        r.startsWith('age1pq1')) || (oldSelf.hasValue() && self ==
                        oldSelf.value())
                required:
                - recipients
                type: object
              resources:
                description: |-
                  Resources are the compute resources of the Job's container. Defaults to the resources in the cluster's
                  jobPodTemplate. If those are also unset, the container gets small requests, and a limit for each resource that is
                  limited for the members, so that a ResourceQuota admits the Pod.
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims,
                      that are used by this container.

                      This field depends on the
                      DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: |-
                            Name must match the name of one entry in pod.spec.resourceClaims of
                            the Pod where this field is used. It makes that resource available
                            inside a container.
                          type: string
                        request:
                          description: |-
                            Request is the name chosen for a request in the referenced claim.
                            If empty, everything from the claim is made available, otherwise
                            only the result of this request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  limits:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      Limits describes the maximum amount of compute resources allowed.
                      More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/
                    type: object
                  requests:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      Requests describes the minimum amount of compute resources required.
                      If Requests is omitted for a container, it defaults to Limits if that is explicitly specified,
                      otherwise to an implementation-defined value. Requests cannot exceed Limits.
                      More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/
                    type: object
                type: object
              target:
                description: |-
                  Target is the location in which the backup is stored, under NAMESPACE/CLUSTERNAME. Defaults to the cluster's
                  spec.backup.target.
                properties:
                  azure:
                    description: Azure is a container in Azure Blob Storage.
                    properties:
                      caSecretName:
                        description: |-
                          CASecretName is the name of a Secret whose ca.crt contains the CA bundle for verifying the server. Defaults to
                          the public CAs.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      container:
                        description: Container is the name of an existing container.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - message: 'container must be only the container name, which
                            has 3 to 63 lowercase letters, digits and single hyphens:
                            write the rest of the path as prefix'
                          rule: self.size() >= 3 && self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                      credentialsSecretName:
                        description: |-
                          CredentialsSecretName is the name of a Secret with either the key AZURE_STORAGE_KEY or the key
                          AZURE_STORAGE_SAS_TOKEN. Defaults to the Pod's own identity: the workload identity of the members'
                          ServiceAccount, or the node's managed identity.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: |-
                          Endpoint is the URL of the account's Blob service, for a national cloud or an emulator. Defaults to
                          https://STORAGEACCOUNT.blob.core.windows.net.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL without a container or a
                            SAS token, for example https://example.blob.core.usgovcloudapi.net
                          rule: self.matches('^https?://[^/@?#[:space:]]+(/[a-z0-9]+)?/?$')
                      prefix:
                        description: Prefix is the name prefix for all blobs in the
                          container.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      storageAccount:
                        description: StorageAccount is the name of the storage account.
                        maxLength: 24
                        type: string
                        x-kubernetes-validations:
                        - message: storageAccount must be only the account name, which
                            has 3 to 24 lowercase letters and digits
                          rule: self.matches('^[a-z0-9]{3,24}$')
                    required:
                    - container
                    - storageAccount
                    type: object
                  s3:
                    description: S3 is a bucket in Amazon S3 or an S3-compatible object
                      store.
                    properties:
                      bucket:
                        description: Bucket is the name of an existing bucket.
                        maxLength: 222
                        pattern: ^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$
                        type: string
                        x-kubernetes-validations:
                        - message: 'bucket must be only the bucket name: remove s3://,
                            and write the rest of the path as prefix'
                          rule: '!self.contains(''/'')'
                      caSecretName:
                        description: |-
                          CASecretName is the name of a Secret whose ca.crt contains the CA bundle for verifying the server. Defaults to
                          the public CAs.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      credentialsSecretName:
                        description: |-
                          CredentialsSecretName is the name of a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Defaults
                          to the Pod's own identity: the members' ServiceAccount, or the node's identity.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: Endpoint is the URL of the server. Defaults to
                          Amazon S3.
                        maxLength: 512
                        pattern: ^https?://[^/@?#\s]+/?$
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL, for example https://minio:9000
                          rule: self.startsWith('http://') || self.startsWith('https://')
                      objectLock:
                        description: ObjectLock protects new objects from deletion.
                          The bucket must have Object Lock enabled.
                        properties:
                          mode:
                            description: Mode is Governance, which privileged users
                              can override, or Compliance.
                            enum:
                            - Governance
                            - Compliance
                            type: string
                          retention:
                            description: Retention is how long an object is protected,
                              in whole days, such as 720h.
                            maxLength: 32
                            pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                            type: string
                            x-kubernetes-validations:
                            - message: objectLock.retention must be a multiple of
                                24h, such as 720h, and at most 876000h
                              rule: duration(self) >= duration('24h') && duration(self)
                                <= duration('876000h') && duration(self).getSeconds()
                                % 86400 == 0
                            - message: 'a duration has the units ms, s, m and h: write
                                24h for a day'
                              rule: '!self.contains(''d'')'
                        required:
                        - mode
                        - retention
                        type: object
                      pathStyle:
                        description: |-
                          PathStyle enables path-style addressing, which puts the bucket name in the URL path instead of the host name. If
                          false, Amazon S3 and Google Cloud Storage get the name in the host name. Other servers get it in the path, unless
                          they respond that they require the host name.
                        type: boolean
                      prefix:
                        description: Prefix is the key prefix for all objects in the
                          bucket.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      region:
                        description: Region is the bucket's region. If unset, the
                          region is requested from the server.
                        maxLength: 64
                        type: string
                      serverSideEncryption:
                        description: |-
                          ServerSideEncryption requests server-side encryption for new objects. Defaults to the bucket's setting. It is not
                          required for reading.
                        properties:
                          algorithm:
                            description: Algorithm is AES256 for SSE-S3, or aws:kms
                              for SSE-KMS.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          kmsKeyID:
                            description: KMSKeyID is the ID or ARN of the key for
                              aws:kms. If unset, the server chooses the key.
                            maxLength: 2048
                            pattern: ^[!-~]+$
                            type: string
                        required:
                        - algorithm
                        type: object
                        x-kubernetes-validations:
                        - message: 'kmsKeyID is only for SSE-KMS: set algorithm to
                            aws:kms, or remove kmsKeyID'
                          rule: '!has(self.kmsKeyID) || self.algorithm == ''aws:kms'''
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'SSE-KMS has no effect on Google Cloud Storage: remove
                        serverSideEncryption, and set a default Cloud KMS key on the
                        bucket'
                      optionalOldSelf: true
                      rule: '!has(self.endpoint) || !self.endpoint.matches(''^https?://storage[.]googleapis[.]com([:/]|$)'')
                        || !has(self.serverSideEncryption) || self.serverSideEncryption.algorithm
                        != ''aws:kms'' || (oldSelf.hasValue() && has(oldSelf.value().endpoint)
                        && self.endpoint == oldSelf.value().endpoint && has(oldSelf.value().serverSideEncryption)
                        && oldSelf.value().serverSideEncryption.algorithm == ''aws:kms'')'
                  volume:
                    description: Volume is a directory on a volume.
                    properties:
                      claimName:
                        description: |-
                          ClaimName is the name of a PersistentVolumeClaim. If the volume stores the archive, it must be ReadWriteMany,
                          because all members mount it.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      path:
                        description: Path of the directory within the volume.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: set exactly one of s3, azure and volume
                  rule: '[has(self.s3), has(self.azure), has(self.volume)].exists_one(isSet,
                    isSet)'
              timeout:
                default: 12h
                description: Timeout is the time after which an unfinished backup
                  fails, measured from the creation of the RaftBackup.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: timeout must be a duration between 10s and 720h
                  rule: duration(self) >= duration('10s') && duration(self) <= duration('720h')
                - message: 'a duration has the units ms, s, m and h: write 24h for
                    a day'
                  rule: '!self.contains(''d'')'
              verify:
                description: |-
                  Verify enables a test restore into temporary storage in the Job's Pod. The backup is created only if the checksum
                  of the restored keys matches the member's checksum. The test also replays the archive since the previous verified
                  backup, and compares the result with this backup.
                type: boolean
              verifyStorage:
                description: |-
                  VerifyStorage is the temporary storage for the test restore. By default, the Pod requests ephemeral storage on
                  its node.
                properties:
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    description: Size is the amount of storage to request. Defaults
                      to twice the cluster's status.dataSize, plus 256Mi.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: verifyStorage.size needs a unit such as Mi or Gi, for
                        example 8Gi
                      rule: '!quantity(string(self)).isLessThan(quantity(''1Mi''))'
                  storageClassName:
                    description: |-
                      StorageClassName gives the Pod a PersistentVolumeClaim of this class, which is deleted with the Pod. Defaults to
                      the node's disk.
                    maxLength: 253
                    type: string
                type: object
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: 'the spec of a RaftBackup is immutable: create another RaftBackup'
              rule: self == oldSelf
            - message: 'verify needs the private key of an encrypted backup: set encryption.identitySecretName'
              rule: '!has(self.verify) || !self.verify || !has(self.encryption) ||
                has(self.encryption.identitySecretName)'
          status:
            default:
              observedGeneration: 0
            description: Status is the observed state. It has a default, because Helm
              and Flux treat an object without a status as ready.
            properties:
              archiveProof:
                description: |-
                  ArchiveProof is the newest period of the archive that this backup and earlier verified backups have proven
                  restorable, or "unchecked".
                type: string
              branch:
                description: Branch is the ID of the history to which the backup belongs.
                type: string
              clusterID:
                description: ClusterID is the ID of the cluster that was backed up.
                type: string
              conditions:
                description: |-
                  Conditions are the backup's conditions. Complete reports success, Reconciling is set until the backup ends, and
                  Failed and Stalled are set after a permanent failure. PruningFailed is set if the backup is complete, but pruning
                  has failed or has found a damaged backup. ArchiveUnproven is set if the backup is complete, but the archive
                  before it is damaged or could not be tested.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              duration:
                description: Duration is how long the successful attempt took.
                type: string
              location:
                description: Location of the stored snapshot.
                type: string
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status refers to; 0 before the first observation.
                format: int64
                type: integer
              pruned:
                description: Pruned are the names of the first 20 deleted backups.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              pruning:
                description: Pruning reports what the schedule's retention policy
                  deleted after this backup, or why nothing was deleted.
                type: string
              publicKey:
                description: PublicKey verifies the signature of the backup.
                maxLength: 60
                pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                type: string
              revision:
                description: Revision is the revision of the backup. The backup contains
                  all writes that were acknowledged before StartTime.
                format: int64
                type: integer
              sha256:
                description: SHA256 is the checksum of the stored snapshot.
                type: string
              sizeBytes:
                description: SizeBytes is the size of the stored snapshot.
                format: int64
                type: integer
              startTime:
                description: StartTime is when the successful attempt began.
                format: date-time
                pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                type: string
              target:
                description: 'Target is the effective backup target: spec.target,
                  or the cluster''s target at the time the backup started.'
                properties:
                  azure:
                    description: Azure is a container in Azure Blob Storage.
                    properties:
                      caSecretName:
                        description: |-
                          CASecretName is the name of a Secret whose ca.crt contains the CA bundle for verifying the server. Defaults to
                          the public CAs.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      container:
                        description: Container is the name of an existing container.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - message: 'container must be only the container name, which
                            has 3 to 63 lowercase letters, digits and single hyphens:
                            write the rest of the path as prefix'
                          rule: self.size() >= 3 && self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                      credentialsSecretName:
                        description: |-
                          CredentialsSecretName is the name of a Secret with either the key AZURE_STORAGE_KEY or the key
                          AZURE_STORAGE_SAS_TOKEN. Defaults to the Pod's own identity: the workload identity of the members'
                          ServiceAccount, or the node's managed identity.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: |-
                          Endpoint is the URL of the account's Blob service, for a national cloud or an emulator. Defaults to
                          https://STORAGEACCOUNT.blob.core.windows.net.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL without a container or a
                            SAS token, for example https://example.blob.core.usgovcloudapi.net
                          rule: self.matches('^https?://[^/@?#[:space:]]+(/[a-z0-9]+)?/?$')
                      prefix:
                        description: Prefix is the name prefix for all blobs in the
                          container.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      storageAccount:
                        description: StorageAccount is the name of the storage account.
                        maxLength: 24
                        type: string
                        x-kubernetes-validations:
                        - message: storageAccount must be only the account name, which
                            has 3 to 24 lowercase letters and digits
                          rule: self.matches('^[a-z0-9]{3,24}$')
                    required:
                    - container
                    - storageAccount
                    type: object
                  s3:
                    description: S3 is a bucket in Amazon S3 or an S3-compatible object
                      store.
                    properties:
                      bucket:
                        description: Bucket is the name of an existing bucket.
                        maxLength: 222
                        pattern: ^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$
                        type: string
                        x-kubernetes-validations:
                        - message: 'bucket must be only the bucket name: remove s3://,
                            and write the rest of the path as prefix'
                          rule: '!self.contains(''/'')'
                      caSecretName:
                        description: |-
                          CASecretName is the name of a Secret whose ca.crt contains the CA bundle for verifying the server. Defaults to
                          the public CAs.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      credentialsSecretName:
                        description: |-
                          CredentialsSecretName is the name of a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Defaults
                          to the Pod's own identity: the members' ServiceAccount, or the node's identity.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      endpoint:
                        description: Endpoint is the URL of the server. Defaults to
                          Amazon S3.
                        maxLength: 512
                        pattern: ^https?://[^/@?#\s]+/?$
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL, for example https://minio:9000
                          rule: self.startsWith('http://') || self.startsWith('https://')
                      objectLock:
                        description: ObjectLock protects new objects from deletion.
                          The bucket must have Object Lock enabled.
                        properties:
                          mode:
                            description: Mode is Governance, which privileged users
                              can override, or Compliance.
                            enum:
                            - Governance
                            - Compliance
                            type: string
                          retention:
                            description: Retention is how long an object is protected,
                              in whole days, such as 720h.
                            maxLength: 32
                            pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                            type: string
                            x-kubernetes-validations:
                            - message: objectLock.retention must be a multiple of
                                24h, such as 720h, and at most 876000h
                              rule: duration(self) >= duration('24h') && duration(self)
                                <= duration('876000h') && duration(self).getSeconds()
                                % 86400 == 0
                            - message: 'a duration has the units ms, s, m and h: write
                                24h for a day'
                              rule: '!self.contains(''d'')'
                        required:
                        - mode
                        - retention
                        type: object
                      pathStyle:
                        description: |-
                          PathStyle enables path-style addressing, which puts the bucket name in the URL path instead of the host name. If
                          false, Amazon S3 and Google Cloud Storage get the name in the host name. Other servers get it in the path, unless
                          they respond that they require the host name.
                        type: boolean
                      prefix:
                        description: Prefix is the key prefix for all objects in the
                          bucket.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      region:
                        description: Region is the bucket's region. If unset, the
                          region is requested from the server.
                        maxLength: 64
                        type: string
                      serverSideEncryption:
                        description: |-
                          ServerSideEncryption requests server-side encryption for new objects. Defaults to the bucket's setting. It is not
                          required for reading.
                        properties:
                          algorithm:
                            description: Algorithm is AES256 for SSE-S3, or aws:kms
                              for SSE-KMS.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          kmsKeyID:
                            description: KMSKeyID is the ID or ARN of the key for
                              aws:kms. If unset, the server chooses the key.
                            maxLength: 2048
                            pattern: ^[!-~]+$
                            type: string
                        required:
                        - algorithm
                        type: object
                        x-kubernetes-validations:
                        - message: 'kmsKeyID is only for SSE-KMS: set algorithm to
                            aws:kms, or remove kmsKeyID'
                          rule: '!has(self.kmsKeyID) || self.algorithm == ''aws:kms'''
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'SSE-KMS has no effect on Google Cloud Storage: remove
                        serverSideEncryption, and set a default Cloud KMS key on the
                        bucket'
                      optionalOldSelf: true
                      rule: '!has(self.endpoint) || !self.endpoint.matches(''^https?://storage[.]googleapis[.]com([:/]|$)'')
                        || !has(self.serverSideEncryption) || self.serverSideEncryption.algorithm
                        != ''aws:kms'' || (oldSelf.hasValue() && has(oldSelf.value().endpoint)
                        && self.endpoint == oldSelf.value().endpoint && has(oldSelf.value().serverSideEncryption)
                        && oldSelf.value().serverSideEncryption.algorithm == ''aws:kms'')'
                  volume:
                    description: Volume is a directory on a volume.
                    properties:
                      claimName:
                        description: |-
                          ClaimName is the name of a PersistentVolumeClaim. If the volume stores the archive, it must be ReadWriteMany,
                          because all members mount it.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      path:
                        description: Path of the directory within the volume.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: set exactly one of s3, azure and volume
                  rule: '[has(self.s3), has(self.azure), has(self.volume)].exists_one(isSet,
                    isSet)'
              verified:
                description: Verified is true if the backup passed a test restore.
                type: boolean
              warnings:
                description: Warnings lists problems that did not cause the backup
                  to fail.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 128 characters: choose a shorter
            name, because the stored backup is named after it'
          rule: self.metadata.name.size() <= 128
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
