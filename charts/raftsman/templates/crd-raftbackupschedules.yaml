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
  name: raftbackupschedules.raftsman.dev
spec:
  group: raftsman.dev
  names:
    kind: RaftBackupSchedule
    listKind: RaftBackupScheduleList
    plural: raftbackupschedules
    singular: raftbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.backup.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.conditions[?(@.type=="BackingUp")].reason
      name: State
      type: string
    - jsonPath: .status.lastSuccessfulTime
      name: Last Success
      type: date
    - jsonPath: .status.nextScheduleTime
      name: Next
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: RaftBackupSchedule creates RaftBackups at regular times, and
          deletes old backups.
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
            description: |-
              RaftBackupScheduleSpec describes a schedule. One backup runs at a time, and any number of missed runs count as one.
              A backup that is still Pending is replaced when the next one is due, or when this spec changes.
            properties:
              backup:
                description: Backup is the spec of the RaftBackups that the schedule
                  creates.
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
                      rule: '!quantity(string(self)).isLessThan(quantity(''256Ki''))
                        && !quantity(string(self)).isGreaterThan(quantity(''1Ti''))'
                  clusterName:
                    description: ClusterName is the name of the RaftCluster to back
                      up, in the same namespace.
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
                        - message: 'encryption.recipients mixes post-quantum keys
                            (age1pq1...) with classic keys, which age does not allow:
                            use only one kind'
                          optionalOldSelf: true
                          rule: self.all(r, r.startsWith('age1pq1')) || !self.exists(r,
                            r.startsWith('age1pq1')) || (oldSelf.hasValue() && self
                            == oldSelf.value())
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
                            - message: 'container must be only the container name,
                                which has 3 to 63 lowercase letters, digits and single
                                hyphens: write the rest of the path as prefix'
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
                            - message: endpoint must be a URL without a container
                                or a SAS token, for example https://example.blob.core.usgovcloudapi.net
                              rule: self.matches('^https?://[^/@?#[:space:]]+(/[a-z0-9]+)?/?$')
                          prefix:
                            description: Prefix is the name prefix for all blobs in
                              the container.
                            maxLength: 512
                            pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                            type: string
                          storageAccount:
                            description: StorageAccount is the name of the storage
                              account.
                            maxLength: 24
                            type: string
                            x-kubernetes-validations:
                            - message: storageAccount must be only the account name,
                                which has 3 to 24 lowercase letters and digits
                              rule: self.matches('^[a-z0-9]{3,24}$')
                        required:
                        - container
                        - storageAccount
                        type: object
                      s3:
                        description: S3 is a bucket in Amazon S3 or an S3-compatible
                          object store.
                        properties:
                          bucket:
                            description: Bucket is the name of an existing bucket.
                            maxLength: 222
                            pattern: ^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$
                            type: string
                            x-kubernetes-validations:
                            - message: 'bucket must be only the bucket name: remove
                                s3://, and write the rest of the path as prefix'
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
                            description: Endpoint is the URL of the server. Defaults
                              to Amazon S3.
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
                                description: Mode is Governance, which privileged
                                  users can override, or Compliance.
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
                                - message: objectLock.retention must be a multiple
                                    of 24h, such as 720h, and at most 876000h
                                  rule: duration(self) >= duration('24h') && duration(self)
                                    <= duration('876000h') && duration(self).getSeconds()
                                    % 86400 == 0
                                - message: 'a duration has the units ms, s, m and
                                    h: write 24h for a day'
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
                            description: Prefix is the key prefix for all objects
                              in the bucket.
                            maxLength: 512
                            pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                            type: string
                          region:
                            description: Region is the bucket's region. If unset,
                              the region is requested from the server.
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
                                description: KMSKeyID is the ID or ARN of the key
                                  for aws:kms. If unset, the server chooses the key.
                                maxLength: 2048
                                pattern: ^[!-~]+$
                                type: string
                            required:
                            - algorithm
                            type: object
                            x-kubernetes-validations:
                            - message: 'kmsKeyID is only for SSE-KMS: set algorithm
                                to aws:kms, or remove kmsKeyID'
                              rule: '!has(self.kmsKeyID) || self.algorithm == ''aws:kms'''
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: 'SSE-KMS has no effect on Google Cloud Storage:
                            remove serverSideEncryption, and set a default Cloud KMS
                            key on the bucket'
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
                      rule: duration(self) >= duration('10s') && duration(self) <=
                        duration('720h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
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
                        - message: verifyStorage.size needs a unit such as Mi or Gi,
                            for example 8Gi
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
                - message: 'verify needs the private key of an encrypted backup: set
                    encryption.identitySecretName'
                  rule: '!has(self.verify) || !self.verify || !has(self.encryption)
                    || has(self.encryption.identitySecretName)'
              keep:
                description: |-
                  Keep is the retention policy, which is applied after each successful backup. The latest backup is always kept. It
                  is required, except in a schedule that an earlier release has stored without it. Such a schedule keeps
                  everything.
                properties:
                  all:
                    description: All keeps all backups and the whole archive, which
                      then grow without limit.
                    type: boolean
                  count:
                    description: Count is the maximum number of backups to keep.
                    format: int32
                    maximum: 100000
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - rule: self == self
                  maxAge:
                    description: |-
                      MaxAge is the maximum age of a backup, relative to the latest backup. It also accepts days and weeks, such as 30d
                      or 4w.
                    maxLength: 32
                    pattern: ^(([0-9]+(\.[0-9]+)?(ms|s|m|h))+|[0-9]+[dw])$
                    type: string
                    x-kubernetes-validations:
                    - message: keep.maxAge must be a duration between 1h and 876000h,
                        or a number of days or weeks such as 30d or 4w
                      rule: duration(self) >= duration('1h') && duration(self) <=
                        duration('876000h') || self.matches('^[1-9][0-9]{0,3}[dw]$')
                    - message: 'the unit m in keep.maxAge could mean minutes or months:
                        write hours, days or weeks, such as 2h, 30d or 4w'
                      optionalOldSelf: true
                      rule: '!self.matches(''^[0-9.]+m'') || (oldSelf.hasValue() &&
                        self == oldSelf.value())'
                type: object
                x-kubernetes-validations:
                - message: 'keep.all excludes a limit: remove keep.all, or remove
                    keep.count and keep.maxAge'
                  rule: '!has(self.all) || !self.all || (!has(self.count) && !has(self.maxAge))'
              schedule:
                description: Schedule is a five-field cron expression, as in a CronJob,
                  or a descriptor such as @daily or @every 6h.
                maxLength: 256
                minLength: 1
                type: string
              suspend:
                description: Suspend stops the schedule from creating new backups.
                type: boolean
              timeZone:
                description: |-
                  TimeZone is the time zone of the schedule, such as Europe/Berlin. Defaults to UTC. If a daylight saving change
                  repeats the scheduled time, the backup runs once. If the change skips that time, the backup runs after the
                  change.
                maxLength: 64
                type: string
            required:
            - backup
            - schedule
            type: object
            x-kubernetes-validations:
            - message: 'keep is required: set keep.count or keep.maxAge, or set keep.all
                to true to keep all backups and the whole archive'
              optionalOldSelf: true
              rule: (has(self.keep) && (has(self.keep.count) || has(self.keep.maxAge)
                || has(self.keep.all) && self.keep.all)) || (oldSelf.hasValue() &&
                !(has(oldSelf.value().keep) && (has(oldSelf.value().keep.count) ||
                has(oldSelf.value().keep.maxAge) || has(oldSelf.value().keep.all)
                && oldSelf.value().keep.all)))
          status:
            default:
              observedGeneration: 0
            description: Status is the observed state. It has a default, because Helm
              and Flux treat an object without a status as ready.
            properties:
              conditions:
                description: |-
                  Conditions are the schedule's conditions. Ready is True if the schedule is valid, and Stalled is set if it is
                  invalid. BackingUp is True if the schedule is active, the cluster can be backed up, and the last backup is not
                  failed, blocked or overdue. PruningFailed is set while the latest complete backup has that condition.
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
              failedBackups:
                description: FailedBackups counts the RaftBackups of this schedule
                  that have failed, or were replaced before they ran.
                format: int64
                type: integer
              lastFailedBackup:
                description: LastFailedBackup is the name of the latest failed RaftBackup.
                type: string
              lastFailedTime:
                description: LastFailedTime is when the latest failed RaftBackup was
                  created.
                format: date-time
                pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                type: string
              lastScheduleTime:
                description: LastScheduleTime is the time for which the last RaftBackup
                  was created.
                format: date-time
                pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                type: string
              lastSuccessfulBackup:
                description: LastSuccessfulBackup is the name of the latest completed
                  backup.
                type: string
              lastSuccessfulTime:
                description: LastSuccessfulTime is when the newest complete backup
                  began.
                format: date-time
                pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                type: string
              nextScheduleTime:
                description: NextScheduleTime is the time of the next backup.
                format: date-time
                pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                type: string
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status refers to; 0 before the first observation.
                format: int64
                type: integer
              pruning:
                description: Pruning reports what was deleted after the latest completed
                  backup, or why nothing was deleted.
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 63 characters: choose a shorter
            name, because it is used as a label on its RaftBackups'
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
