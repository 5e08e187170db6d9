---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: raftclusters.raftsman.dev
spec:
  group: raftsman.dev
  names:
    categories:
    - all
    kind: RaftCluster
    listKind: RaftClusterList
    plural: raftclusters
    shortNames:
    - raft
    singular: raftcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.replicas
      name: Desired
      type: integer
    - jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - jsonPath: .status.leader
      name: Leader
      type: string
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .status.conditions[?(@.type=="Available")].status
      name: Available
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .status.standby.syncTime
      name: Lag
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.clusterVersion
      name: ClusterVersion
      priority: 1
      type: string
    - jsonPath: .status.clusterID
      name: ClusterID
      priority: 1
      type: string
    - jsonPath: .status.learners
      name: Learners
      priority: 1
      type: integer
    - jsonPath: .status.updatedReplicas
      name: Updated
      priority: 1
      type: integer
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: |-
          RaftCluster is a replicated key-value store with the etcd v3 API. The operator creates its members, connects them to
          one Raft group and manages them.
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
            default: {}
            description: RaftClusterSpec is the desired state of the cluster.
            properties:
              access:
                description: |-
                  Access grants ServiceAccounts and users access to keys. The certificate in the Secret NAME-client always has full
                  access. The AccessControlled condition reports whether the permissions are enforced.
                items:
                  description: AccessEntry grants a ServiceAccount or a user access
                    to keys. Multiple entries for the same subject are combined.
                  properties:
                    certificate:
                      description: Certificate requests a client certificate, which
                        the operator stores in a Secret and renews.
                      properties:
                        caKey:
                          default: ca.crt
                          description: CAKey is the Secret key for the CA bundle that
                            verifies the server certificate.
                          maxLength: 253
                          pattern: ^\.?[-_a-zA-Z0-9][-._a-zA-Z0-9]*$
                          type: string
                        certificateKey:
                          default: tls.crt
                          description: CertificateKey is the Secret key for the certificate.
                          maxLength: 253
                          pattern: ^\.?[-_a-zA-Z0-9][-._a-zA-Z0-9]*$
                          type: string
                        metadata:
                          description: |-
                            Metadata is added only to this Secret, and takes precedence over spec.commonMetadata. Use it for the annotations
                            of a tool that copies the Secret to another namespace.
                          properties:
                            annotations:
                              additionalProperties:
                                type: string
                              description: Annotations are the annotations to add
                                to the object.
                              maxProperties: 64
                              type: object
                              x-kubernetes-validations:
                              - message: 'remove the annotations raftsman.dev/*: the
                                  operator keeps its state in them'
                                rule: self.all(key, !key.startsWith('raftsman.dev/'))
                            labels:
                              additionalProperties:
                                type: string
                              description: Labels are the labels to add to the object.
                              maxProperties: 64
                              type: object
                              x-kubernetes-validations:
                              - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                                  instance, component, managed-by and version: the
                                  operator finds its objects by them'
                                rule: self.all(key, !key.startsWith('raftsman.dev/'))
                                  && ['name', 'instance', 'component', 'managed-by',
                                  'version'].all(name, !('app.kubernetes.io/' + name
                                  in self))
                          type: object
                        privateKeyKey:
                          default: tls.key
                          description: PrivateKeyKey is the Secret key for the private
                            key.
                          maxLength: 253
                          pattern: ^\.?[-_a-zA-Z0-9][-._a-zA-Z0-9]*$
                          type: string
                        secretName:
                          description: |-
                            SecretName is the name of the Secret. The operator creates it, and never modifies a Secret that has another
                            owner.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - secretName
                      type: object
                      x-kubernetes-validations:
                      - message: 'caKey, certificateKey and privateKeyKey must differ:
                          choose three different names'
                        rule: self.caKey != self.certificateKey && self.caKey != self.privateKeyKey
                          && self.certificateKey != self.privateKeyKey
                    namespace:
                      description: Namespace of the ServiceAccount. Defaults to the
                        namespace of the RaftCluster.
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: namespace must be the name of one namespace; omit
                          it for the namespace of the RaftCluster
                        rule: self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')
                    password:
                      description: Password references the user's password.
                      properties:
                        key:
                          default: password
                          description: Key is the Secret key that contains the password.
                            The password must be 1 to 72 bytes long.
                          maxLength: 253
                          pattern: ^\.?[-_a-zA-Z0-9][-._a-zA-Z0-9]*$
                          type: string
                        secretName:
                          description: SecretName is the name of the Secret.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - secretName
                      type: object
                    permission:
                      default: ReadWrite
                      description: Permission is Read, Write or ReadWrite.
                      enum:
                      - Read
                      - Write
                      - ReadWrite
                      type: string
                    prefixes:
                      description: |-
                        Prefixes are the key prefixes to grant access to. The empty prefix matches all keys. Required, except for the
                        root user.
                      items:
                        maxLength: 128
                        type: string
                      maxItems: 16
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                    serviceAccount:
                      description: ServiceAccount is the name of a ServiceAccount.
                        Specify either serviceAccount or user.
                      maxLength: 128
                      type: string
                      x-kubernetes-validations:
                      - message: serviceAccount must be the name of one ServiceAccount,
                          such as shop; set its namespace in the namespace field
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    user:
                      description: |-
                        User is the name of a user in etcd's Auth API, and the Common Name of that user's certificates. If the user
                        already exists, this entry overwrites its password and roles. The root user has full access.
                      maxLength: 64
                      type: string
                      x-kubernetes-validations:
                      - message: 'user must consist of letters, digits and -_.@, and
                          must not begin with raftsman-: choose a name such as shop'
                        rule: self.matches('^[a-zA-Z0-9][-_.@a-zA-Z0-9]*$') && !self.startsWith('raftsman-')
                  type: object
                  x-kubernetes-validations:
                  - message: 'an access entry needs either serviceAccount or user:
                      set one, or write two entries'
                    rule: has(self.serviceAccount) != has(self.user)
                  - message: 'a user has no namespace: remove namespace, or use serviceAccount
                      instead of user'
                    rule: '!has(self.user) || !has(self.__namespace__)'
                  - message: 'a ServiceAccount has no password: use user instead of
                      serviceAccount, or remove password'
                    rule: '!has(self.password) || has(self.user)'
                  - message: 'an access entry needs prefixes: list the key prefixes,
                      or the empty string for all keys'
                    rule: has(self.prefixes) || (has(self.user) && self.user == 'root')
                  - message: 'the user root has full access: remove prefixes and permission,
                      or choose another user'
                    rule: '!has(self.user) || self.user != ''root'' || (!has(self.prefixes)
                      && self.permission == ''ReadWrite'')'
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: 'a user has one password: set it in only one of the user''s
                    entries'
                  rule: self.all(a, !has(a.password) || !has(a.user) || self.exists_one(b,
                    has(b.password) && has(b.user) && b.user == a.user))
                - message: 'two entries have the same certificate.secretName: choose
                    a different name for each'
                  rule: self.all(a, !has(a.certificate) || self.exists_one(b, has(b.certificate)
                    && b.certificate.secretName == a.certificate.secretName))
                - message: 'the operator writes certificate.secretName, and only reads
                    password.secretName: choose two different names'
                  rule: self.all(a, !has(a.certificate) || !self.exists(b, has(b.password)
                    && b.password.secretName == a.certificate.secretName))
                - message: 'names with -client. are reserved for the Secrets for ServiceAccounts:
                    choose another certificate.secretName'
                  rule: self.all(e, !has(e.certificate) || !e.certificate.secretName.contains('-client.'))
              allowEvenReplicas:
                description: AllowEvenReplicas permits an even number of replicas.
                type: boolean
              anonymousAccess:
                description: |-
                  AnonymousAccess disables authentication, so that every client that can connect has full access. It requires
                  tls.clients to be Allow or Disable. Defaults to false.
                type: boolean
              anonymousMetrics:
                description: |-
                  AnonymousMetrics lets clients without a certificate read the members' metrics and status on port 2381, over HTTP
                  or HTTPS. It gives no access to keys. Defaults to false.
                type: boolean
              auditWrites:
                description: |-
                  AuditWrites records every put, delete and write transaction in the members' audit log, with the caller and the
                  keys but never the values. By default, only multi-key deletes are logged. These entries are not rate limited and
                  slow down writes. Changing this field triggers a rolling update.
                type: boolean
              autoCompaction:
                description: |-
                  AutoCompaction limits the history of old revisions that the members keep. By default they keep one hour. Older
                  revisions can no longer be read, and watches cannot start at them. Current values are never removed.
                properties:
                  enabled:
                    default: true
                    description: Enabled turns on automatic compaction. If false,
                      all history is kept until a client compacts it.
                    type: boolean
                  retention:
                    description: Retention is how long history is kept. Defaults to
                      1h, unless revisions is set.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: autoCompaction.retention must be a duration between
                        1s and 87600h
                      rule: duration(self) >= duration('1s') && duration(self) <=
                        duration('87600h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
                      rule: '!self.contains(''d'')'
                  revisions:
                    description: Revisions is how many revisions are kept.
                    format: int64
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - rule: self == self
                type: object
                x-kubernetes-validations:
                - message: 'autoCompaction.retention and autoCompaction.revisions
                    are mutually exclusive: remove one'
                  rule: '!(has(self.retention) && has(self.revisions))'
                - message: 'autoCompaction is not enabled: remove its retention and
                    revisions, or enable it'
                  rule: self.enabled || !(has(self.retention) || has(self.revisions))
              autoFinalize:
                description: |-
                  AutoFinalize configures when an upgrade to a new minor version is finalized, by default after one day. Until
                  then, the members behave like the previous version and you can roll back.
                properties:
                  after:
                    description: |-
                      After is how long all members must have been healthy with the new release. Defaults to 24h. The timer restarts
                      after a member has crashed, and after an interruption of more than 10 minutes.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: autoFinalize.after must be a duration between 30s and
                        2160h
                      rule: duration(self) >= duration('30s') && duration(self) <=
                        duration('2160h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
                      rule: '!self.contains(''d'')'
                  enabled:
                    description: |-
                      Enabled turns on automatic finalization, and defaults to true. If false, you must finalize upgrades with kubectl
                      raft finalize-upgrade.
                    type: boolean
                type: object
              backup:
                description: |-
                  Backup configures where and how the cluster's data is backed up. The members archive their changes there, and
                  RaftBackups and schedules use it unless they specify their own target. Changing this field triggers a rolling
                  update.
                properties:
                  archive:
                    default: {}
                    description: |-
                      Archive configures continuous archiving, which uploads all changes to the target every few seconds. It enables
                      point-in-time recovery to any second or revision.
                    properties:
                      enabled:
                        default: true
                        description: |-
                          Enabled turns on continuous archiving. If false, data is backed up only by RaftBackups. Set it to false if the
                          target is a volume that is not ReadWriteMany.
                        type: boolean
                      interval:
                        default: 5s
                        description: |-
                          Interval is the time between uploads. It is roughly the recovery point objective (RPO): the period of writes that
                          you lose if the whole cluster is lost.
                        maxLength: 32
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: backup.archive.interval must be a duration between
                            1s and 1h
                          rule: duration(self) >= duration('1s') && duration(self)
                            <= duration('1h')
                        - message: 'a duration has the units ms, s, m and h: write
                            24h for a day'
                          rule: '!self.contains(''d'')'
                    type: object
                  encryption:
                    description: |-
                      Encryption configures encryption of backups and the archive. If unset, anyone with read access to the target can
                      read all data.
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
                  signing:
                    description: |-
                      Signing specifies your own key for signing backups and the archive. If unset, the operator generates a key in the
                      NAME-backup-signing Secret, which is lost if the namespace is deleted.
                    properties:
                      previousPublicKeys:
                        description: PreviousPublicKeys are earlier values of status.signing.publicKey,
                          which are needed to verify older backups.
                        items:
                          description: |-
                            PublicKey is an Ed25519 public key that verifies backups and archives. It is the line between BEGIN and END in the
                            key's PEM file.
                          maxLength: 60
                          pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      secretName:
                        description: SecretName is the name of a Secret whose key
                          "signing.key" contains a PEM-encoded Ed25519 private key.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - secretName
                    type: object
                  target:
                    description: |-
                      Target is the location in which backups and the archive are stored, under NAMESPACE/NAME. RaftClusters can share
                      a target. A new RaftCluster does not restore from its directory while another cluster is writing to it.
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
                required:
                - target
                type: object
              bootstrap:
                default: {}
                description: |-
                  Bootstrap specifies the initial data of a new cluster. By default, a cluster with spec.backup restores the latest
                  state from its own directory in the backup target, and starts empty only if that directory contains no backups.
                  This field has no effect once the cluster is initialized, or if its volumes already contain data.
                properties:
                  empty:
                    description: |-
                      Empty creates a cluster without data, even if spec.backup.target contains backups for this cluster name. Specify
                      it as {}.
                    type: object
                  migration:
                    description: Migration initializes the cluster by copying a running
                      etcd or Raftsman cluster, which it then replaces.
                    properties:
                      acceptAuthBypass:
                        description: |-
                          AcceptAuthBypass permits a migration from etcd before 3.5.36 with authentication enabled. Once the cut-over has
                          frozen such an etcd, anyone who can connect to it can disable its authentication and read all keys. We recommend
                          upgrading etcd instead. Changing this field restarts the copy.
                        type: boolean
                      cutOver:
                        description: |-
                          CutOver ends the migration as soon as the copy is complete: the source is frozen and rejects all writes from
                          then on, and this cluster opens to clients.
                        type: boolean
                      endpoints:
                        description: |-
                          Endpoints are the client URLs of the source cluster's members. List the individual members rather than a Service:
                          a frozen etcd is not ready, so its Service may have no endpoints.
                        items:
                          maxLength: 512
                          pattern: ^https?://[^/@?#\s]+$
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                        x-kubernetes-validations:
                        - message: endpoints must be URLs, for example https://etcd-0.etcd:2379
                          rule: self.all(e, e.startsWith('http://') || e.startsWith('https://'))
                      secretName:
                        description: |-
                          SecretName is the name of a Secret with the credentials that the source requires: ca.crt, tls.crt and tls.key, or
                          username and password. If authentication is enabled, the user must have the root role. Changing the Secret
                          restarts the copy.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - endpoints
                    type: object
                  restore:
                    description: Restore initializes the cluster from a backup. It
                      fails if no backup exists.
                    properties:
                      backupName:
                        description: |-
                          BackupName is the name of the backup to restore. If time or revision is also set, the archive is replayed on top
                          of this backup.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      branch:
                        description: |-
                          Branch selects a branch of the cluster's history. It is required if several branches contain the requested state,
                          in which case the status lists them. If backupName, time and revision are unset, the latest state of the branch
                          is restored.
                        maxLength: 64
                        pattern: ^[0-9a-f]{16}-[0-9]+(\.[0-9a-f]+)?$
                        type: string
                      file:
                        description: |-
                          File is a snapshot file in the backup location, created by etcdctl snapshot save from etcd or Raftsman. It can be
                          compressed as .zip, .gz or .zst. Because a snapshot contains a single state, you cannot combine file with the
                          fields that select a state.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      from:
                        description: |-
                          From is the directory that contains the backups. A RaftCluster's directory is its backup target with
                          NAMESPACE/NAME appended to the prefix or path. Defaults to the directory of the RaftBackup in backupName, or
                          otherwise to this cluster's own directory.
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
                                description: Container is the name of an existing
                                  container.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - message: 'container must be only the container name,
                                    which has 3 to 63 lowercase letters, digits and
                                    single hyphens: write the rest of the path as
                                    prefix'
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
                                description: Prefix is the name prefix for all blobs
                                  in the container.
                                maxLength: 512
                                pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                                type: string
                              storageAccount:
                                description: StorageAccount is the name of the storage
                                  account.
                                maxLength: 24
                                type: string
                                x-kubernetes-validations:
                                - message: storageAccount must be only the account
                                    name, which has 3 to 24 lowercase letters and
                                    digits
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
                                description: ObjectLock protects new objects from
                                  deletion. The bucket must have Object Lock enabled.
                                properties:
                                  mode:
                                    description: Mode is Governance, which privileged
                                      users can override, or Compliance.
                                    enum:
                                    - Governance
                                    - Compliance
                                    type: string
                                  retention:
                                    description: Retention is how long an object is
                                      protected, in whole days, such as 720h.
                                    maxLength: 32
                                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                                    type: string
                                    x-kubernetes-validations:
                                    - message: objectLock.retention must be a multiple
                                        of 24h, such as 720h, and at most 876000h
                                      rule: duration(self) >= duration('24h') && duration(self)
                                        <= duration('876000h') && duration(self).getSeconds()
                                        % 86400 == 0
                                    - message: 'a duration has the units ms, s, m
                                        and h: write 24h for a day'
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
                                    description: Algorithm is AES256 for SSE-S3, or
                                      aws:kms for SSE-KMS.
                                    enum:
                                    - AES256
                                    - aws:kms
                                    type: string
                                  kmsKeyID:
                                    description: KMSKeyID is the ID or ARN of the
                                      key for aws:kms. If unset, the server chooses
                                      the key.
                                    maxLength: 2048
                                    pattern: ^[!-~]+$
                                    type: string
                                required:
                                - algorithm
                                type: object
                                x-kubernetes-validations:
                                - message: 'kmsKeyID is only for SSE-KMS: set algorithm
                                    to aws:kms, or remove kmsKeyID'
                                  rule: '!has(self.kmsKeyID) || self.algorithm ==
                                    ''aws:kms'''
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - message: 'SSE-KMS has no effect on Google Cloud Storage:
                                remove serverSideEncryption, and set a default Cloud
                                KMS key on the bucket'
                              optionalOldSelf: true
                              rule: '!has(self.endpoint) || !self.endpoint.matches(''^https?://storage[.]googleapis[.]com([:/]|$)'')
                                || !has(self.serverSideEncryption) || self.serverSideEncryption.algorithm
                                != ''aws:kms'' || (oldSelf.hasValue() && has(oldSelf.value().endpoint)
                                && self.endpoint == oldSelf.value().endpoint && has(oldSelf.value().serverSideEncryption)
                                && oldSelf.value().serverSideEncryption.algorithm
                                == ''aws:kms'')'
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
                      identitySecretName:
                        description: |-
                          IdentitySecretName is the name of a Secret whose key "identity" contains age private keys, for encrypted backups.
                          Defaults to the Secret in the RaftBackup's spec, or otherwise the Secret in spec.backup.encryption.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      keepRevision:
                        description: |-
                          KeepRevision preserves the restored revision, and lets clients renew their leases. By default, the revision is
                          raised, the history is compacted and existing leases cannot be renewed, so that clients discard later writes and
                          locks. Enable it only if there were no writes after the restored state.
                        type: boolean
                      publicKeys:
                        description: |-
                          PublicKeys are the status.signing.publicKey values of the source clusters. The restore uses only objects that are
                          verified by one of these keys or by this cluster's own key. If from is unset, the restore also trusts the
                          RaftBackup's key, the keys in spec.backup.signing, or the key in a surviving NAME-backup-signing Secret. If there
                          is no key at all, signatures are not verified.
                        items:
                          description: |-
                            PublicKey is an Ed25519 public key that verifies backups and archives. It is the line between BEGIN and END in the
                            key's PEM file.
                          maxLength: 60
                          pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      revision:
                        description: Revision is the revision to restore to.
                        format: int64
                        minimum: 1
                        type: integer
                        x-kubernetes-validations:
                        - rule: self == self
                      signingSecretName:
                        description: SigningSecretName is a Secret with a saved signing.key,
                          whose public key is added to publicKeys.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      skipHashCheck:
                        description: |-
                          SkipHashCheck accepts a file without a checksum, such as etcd's member/snap/db. Such a file may be missing the
                          latest writes.
                        type: boolean
                      sourceClusterID:
                        description: |-
                          SourceClusterID selects the old cluster with this ID, and the clusters that were restored or recovered from it.
                          It is needed only if the location also has other clusters.
                        maxLength: 16
                        pattern: ^[0-9a-f]{16}$
                        type: string
                      time:
                        description: |-
                          Time is the target for point-in-time recovery, such as 2026-12-24T14:05:00Z. The state at the start of that
                          second is restored. Requires an archive.
                        maxLength: 25
                        pattern: ^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[-+]\d\d:\d\d)$
                        type: string
                      timeout:
                        default: 12h
                        description: Timeout is the time after which an unfinished
                          restore Job fails, measured from the creation of the Job.
                        maxLength: 32
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: restore.timeout must be a duration between 1s and
                            720h
                          rule: duration(self) >= duration('1s') && duration(self)
                            <= duration('720h')
                        - message: 'a duration has the units ms, s, m and h: write
                            24h for a day'
                          rule: '!self.contains(''d'')'
                    type: object
                    x-kubernetes-validations:
                    - message: 'restore.file has only one state: remove sourceClusterID'
                      rule: '!(has(self.file) && has(self.sourceClusterID))'
                    - message: 'restore.time and restore.revision are mutually exclusive:
                        remove one'
                      rule: '!(has(self.time) && has(self.revision))'
                    - message: 'restore.file has only one state: remove backupName,
                        time, revision and branch'
                      rule: '!has(self.file) || !(has(self.backupName) || has(self.time)
                        || has(self.revision) || has(self.branch))'
                    - message: 'restore.file has no signature that could be verified:
                        remove publicKeys'
                      rule: '!(has(self.file) && has(self.publicKeys))'
                    - message: 'restore.file needs a location: set restore.from'
                      rule: '!has(self.file) || has(self.from)'
                    - message: 'restore.skipHashCheck applies only to restore.file:
                        remove it'
                      rule: has(self.file) || !has(self.skipHashCheck) || !self.skipHashCheck
                type: object
                x-kubernetes-validations:
                - message: 'bootstrap.empty, bootstrap.restore and bootstrap.migration
                    are mutually exclusive: keep one'
                  rule: '[has(self.empty), has(self.restore), has(self.migration)].filter(isSet,
                    isSet).size() <= 1'
              commonMetadata:
                description: |-
                  CommonMetadata is added to all objects that the operator creates for this cluster in its namespace. The metadata
                  of a template takes precedence. Changing this field triggers a rolling update; existing Jobs and RaftBackups are
                  not updated.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations are the annotations to add to the object.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'remove the annotations raftsman.dev/*: the operator
                        keeps its state in them'
                      rule: self.all(key, !key.startsWith('raftsman.dev/'))
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels are the labels to add to the object.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                        instance, component, managed-by and version: the operator
                        finds its objects by them'
                      rule: self.all(key, !key.startsWith('raftsman.dev/')) && ['name',
                        'instance', 'component', 'managed-by', 'version'].all(name,
                        !('app.kubernetes.io/' + name in self))
                type: object
              disruptionBudget:
                description: DisruptionBudget configures the PodDisruptionBudget that
                  protects the members during node drains.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Enabled controls whether the operator's PodDisruptionBudget selects the member Pods. Set it to false if you
                      create your own budget, because Kubernetes cannot evict a Pod that two budgets select.
                    type: boolean
                type: object
              electionTimeout:
                default: 1s
                description: ElectionTimeout is the time without contact with the
                  leader after which a member starts an election.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: electionTimeout must be between 100ms and 60s
                  rule: duration(self) >= duration('100ms') && duration(self) <= duration('60s')
                - message: 'a duration has the units ms, s, m and h: write 24h for
                    a day'
                  rule: '!self.contains(''d'')'
              heartbeatInterval:
                default: 100ms
                description: HeartbeatInterval is the interval between leader heartbeats.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: heartbeatInterval must be between 10ms and 10s
                  rule: duration(self) >= duration('10ms') && duration(self) <= duration('10s')
                - message: 'a duration has the units ms, s, m and h: write 24h for
                    a day'
                  rule: '!self.contains(''d'')'
              image:
                description: |-
                  Image is the members' container image. Defaults to the operator's own image, in which case upgrading the operator
                  also upgrades the members, one cluster at a time. If you specify an image, the members keep it until you change
                  this field. If the image tag is a version, it must match the cluster version or the next minor version. Other
                  versions are rejected (UnsupportedUpgradePath) before any Pod is replaced.
                maxLength: 512
                type: string
              jobPodTemplate:
                description: |-
                  JobPodTemplate customizes the Pods of backup, restore and recovery Jobs, whose container is named raftsman. These
                  Pods inherit podTemplate, except for its sidecars, init containers, spread constraints and Pod affinities. A
                  field that you set here overrides the inherited value, while metadata and security contexts are merged.
                properties:
                  metadata:
                    description: Metadata contains additional labels and annotations.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations are the annotations to add to the
                          object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the annotations raftsman.dev/*: the operator
                            keeps its state in them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels are the labels to add to the object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                            instance, component, managed-by and version: the operator
                            finds its objects by them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/')) &&
                            ['name', 'instance', 'component', 'managed-by', 'version'].all(name,
                            !('app.kubernetes.io/' + name in self))
                    type: object
                  spec:
                    description: Spec is a Pod spec; see kubectl explain pod.spec.
                      Fields that the operator must control are rejected.
                    properties:
                      activeDeadlineSeconds:
                        format: int64
                        type: integer
                      affinity:
                        properties:
                          nodeAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    preference:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchFields:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                maxItems: 256
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                properties:
                                  nodeSelectorTerms:
                                    items:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchFields:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    maxItems: 256
                                    type: array
                                required:
                                - nodeSelectorTerms
                                type: object
                                x-kubernetes-map-type: atomic
                            type: object
                          podAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    podAffinityTerm:
                                      properties:
                                        labelSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        matchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        mismatchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        namespaceSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        namespaces:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        topologyKey:
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                maxItems: 256
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    namespaces:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                maxItems: 256
                                type: array
                            type: object
                          podAntiAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    podAffinityTerm:
                                      properties:
                                        labelSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        matchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        mismatchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        namespaceSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        namespaces:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        topologyKey:
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                maxItems: 256
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    namespaces:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                maxItems: 256
                                type: array
                            type: object
                        type: object
                      automountServiceAccountToken:
                        type: boolean
                      containers:
                        items:
                          properties:
                            args:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            command:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            env:
                              items:
                                properties:
                                  name:
                                    type: string
                                  value:
                                    type: string
                                  valueFrom:
                                    properties:
                                      configMapKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fieldRef:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldPath:
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fileKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          optional:
                                            default: false
                                            type: boolean
                                          path:
                                            type: string
                                          volumeName:
                                            type: string
                                        required:
                                        - key
                                        - path
                                        - volumeName
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      resourceFieldRef:
                                        properties:
                                          containerName:
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      secretKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                    type: object
                                required:
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - name
                              x-kubernetes-list-type: map
                            envFrom:
                              items:
                                properties:
                                  configMapRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                  prefix:
                                    type: string
                                  secretRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                type: object
                              maxItems: 256
                              type: array
                            image:
                              type: string
                            imagePullPolicy:
                              type: string
                            lifecycle:
                              properties:
                                postStart:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                preStop:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                stopSignal:
                                  type: string
                              type: object
                            livenessProbe:
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            name:
                              type: string
                            ports:
                              items:
                                properties:
                                  containerPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  hostIP:
                                    type: string
                                  hostPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  name:
                                    type: string
                                  protocol:
                                    default: TCP
                                    type: string
                                required:
                                - containerPort
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - containerPort
                              - protocol
                              x-kubernetes-list-type: map
                            readinessProbe:
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            resizePolicy:
                              items:
                                properties:
                                  resourceName:
                                    type: string
                                  restartPolicy:
                                    type: string
                                required:
                                - resourceName
                                - restartPolicy
                                type: object
                              maxItems: 256
                              type: array
                            resources:
                              properties:
                                claims:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      request:
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  maxItems: 256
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
                                  type: object
                                requests:
                                  additionalProperties:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                    x-kubernetes-int-or-string: true
                                  type: object
                              type: object
                            restartPolicy:
                              type: string
                            restartPolicyRules:
                              items:
                                properties:
                                  action:
                                    type: string
                                  exitCodes:
                                    properties:
                                      operator:
                                        type: string
                                      values:
                                        items:
                                          format: int32
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          type: integer
                                        maxItems: 256
                                        type: array
                                        x-kubernetes-list-type: set
                                    required:
                                    - operator
                                    type: object
                                required:
                                - action
                                type: object
                              maxItems: 256
                              type: array
                            securityContext:
                              properties:
                                allowPrivilegeEscalation:
                                  type: boolean
                                appArmorProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                capabilities:
                                  properties:
                                    add:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    drop:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                privileged:
                                  type: boolean
                                procMount:
                                  type: string
                                readOnlyRootFilesystem:
                                  type: boolean
                                runAsGroup:
                                  format: int64
                                  type: integer
                                runAsNonRoot:
                                  type: boolean
                                runAsUser:
                                  format: int64
                                  type: integer
                                seLinuxOptions:
                                  properties:
                                    level:
                                      type: string
                                    role:
                                      type: string
                                    type:
                                      type: string
                                    user:
                                      type: string
                                  type: object
                                seccompProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                windowsOptions:
                                  properties:
                                    gmsaCredentialSpec:
                                      type: string
                                    gmsaCredentialSpecName:
                                      type: string
                                    hostProcess:
                                      type: boolean
                                    runAsUserName:
                                      type: string
                                  type: object
                              type: object
                            startupProbe:
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            stdin:
                              type: boolean
                            stdinOnce:
                              type: boolean
                            terminationMessagePath:
                              type: string
                            terminationMessagePolicy:
                              type: string
                            tty:
                              type: boolean
                            volumeDevices:
                              items:
                                properties:
                                  devicePath:
                                    type: string
                                  name:
                                    type: string
                                required:
                                - devicePath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - devicePath
                              x-kubernetes-list-type: map
                            volumeMounts:
                              items:
                                properties:
                                  bindMountOptions:
                                    items:
                                      type: string
                                    maxItems: 256
                                    type: array
                                    x-kubernetes-list-type: set
                                  mountPath:
                                    maxLength: 512
                                    type: string
                                  mountPropagation:
                                    type: string
                                  name:
                                    type: string
                                  readOnly:
                                    type: boolean
                                  recursiveReadOnly:
                                    type: string
                                  subPath:
                                    type: string
                                  subPathExpr:
                                    type: string
                                required:
                                - mountPath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - mountPath
                              x-kubernetes-list-type: map
                            workingDir:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      dnsConfig:
                        properties:
                          nameservers:
                            items:
                              type: string
                            maxItems: 256
                            type: array
                          options:
                            items:
                              properties:
                                name:
                                  type: string
                                value:
                                  type: string
                              type: object
                            maxItems: 256
                            type: array
                          searches:
                            items:
                              type: string
                            maxItems: 256
                            type: array
                        type: object
                      dnsPolicy:
                        type: string
                      enableServiceLinks:
                        type: boolean
                      ephemeralContainers:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 256
                        type: array
                      evictionResponders:
                        items:
                          properties:
                            name:
                              minLength: 1
                              type: string
                            priority:
                              format: int32
                              maximum: 100000
                              minimum: 0
                              type: integer
                          required:
                          - name
                          - priority
                          type: object
                          x-kubernetes-map-type: atomic
                        maxItems: 10
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      hostAliases:
                        items:
                          properties:
                            hostnames:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            ip:
                              type: string
                          required:
                          - ip
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - ip
                        x-kubernetes-list-type: map
                      hostIPC:
                        type: boolean
                      hostNetwork:
                        type: boolean
                      hostPID:
                        type: boolean
                      hostUsers:
                        type: boolean
                      hostname:
                        type: string
                      hostnameOverride:
                        type: string
                      imagePullSecrets:
                        items:
                          properties:
                            name:
                              default: ""
                              type: string
                          type: object
                          x-kubernetes-map-type: atomic
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      initContainers:
                        items:
                          properties:
                            args:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            command:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            env:
                              items:
                                properties:
                                  name:
                                    type: string
                                  value:
                                    type: string
                                  valueFrom:
                                    properties:
                                      configMapKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fieldRef:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldPath:
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fileKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          optional:
                                            default: false
                                            type: boolean
                                          path:
                                            type: string
                                          volumeName:
                                            type: string
                                        required:
                                        - key
                                        - path
                                        - volumeName
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      resourceFieldRef:
                                        properties:
                                          containerName:
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      secretKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                    type: object
                                required:
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - name
                              x-kubernetes-list-type: map
                            envFrom:
                              items:
                                properties:
                                  configMapRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                  prefix:
                                    type: string
                                  secretRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                type: object
                              maxItems: 256
                              type: array
                            image:
                              type: string
                            imagePullPolicy:
                              type: string
                            lifecycle:
                              properties:
                                postStart:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                preStop:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                stopSignal:
                                  type: string
                              type: object
                            livenessProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            name:
                              type: string
                            ports:
                              items:
                                properties:
                                  containerPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  hostIP:
                                    type: string
                                  hostPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  name:
                                    type: string
                                  protocol:
                                    default: TCP
                                    type: string
                                required:
                                - containerPort
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - containerPort
                              - protocol
                              x-kubernetes-list-type: map
                            readinessProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            resizePolicy:
                              items:
                                properties:
                                  resourceName:
                                    type: string
                                  restartPolicy:
                                    type: string
                                required:
                                - resourceName
                                - restartPolicy
                                type: object
                              maxItems: 256
                              type: array
                            resources:
                              properties:
                                claims:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      request:
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  maxItems: 256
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
                                  type: object
                                requests:
                                  additionalProperties:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                    x-kubernetes-int-or-string: true
                                  type: object
                              type: object
                            restartPolicy:
                              type: string
                            restartPolicyRules:
                              items:
                                properties:
                                  action:
                                    type: string
                                  exitCodes:
                                    properties:
                                      operator:
                                        type: string
                                      values:
                                        items:
                                          format: int32
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          type: integer
                                        maxItems: 256
                                        type: array
                                        x-kubernetes-list-type: set
                                    required:
                                    - operator
                                    type: object
                                required:
                                - action
                                type: object
                              maxItems: 256
                              type: array
                            securityContext:
                              properties:
                                allowPrivilegeEscalation:
                                  type: boolean
                                appArmorProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                capabilities:
                                  properties:
                                    add:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    drop:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                privileged:
                                  type: boolean
                                procMount:
                                  type: string
                                readOnlyRootFilesystem:
                                  type: boolean
                                runAsGroup:
                                  format: int64
                                  type: integer
                                runAsNonRoot:
                                  type: boolean
                                runAsUser:
                                  format: int64
                                  type: integer
                                seLinuxOptions:
                                  properties:
                                    level:
                                      type: string
                                    role:
                                      type: string
                                    type:
                                      type: string
                                    user:
                                      type: string
                                  type: object
                                seccompProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                windowsOptions:
                                  properties:
                                    gmsaCredentialSpec:
                                      type: string
                                    gmsaCredentialSpecName:
                                      type: string
                                    hostProcess:
                                      type: boolean
                                    runAsUserName:
                                      type: string
                                  type: object
                              type: object
                            startupProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            stdin:
                              type: boolean
                            stdinOnce:
                              type: boolean
                            terminationMessagePath:
                              type: string
                            terminationMessagePolicy:
                              type: string
                            tty:
                              type: boolean
                            volumeDevices:
                              items:
                                properties:
                                  devicePath:
                                    type: string
                                  name:
                                    type: string
                                required:
                                - devicePath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - devicePath
                              x-kubernetes-list-type: map
                            volumeMounts:
                              items:
                                properties:
                                  bindMountOptions:
                                    items:
                                      type: string
                                    maxItems: 256
                                    type: array
                                    x-kubernetes-list-type: set
                                  mountPath:
                                    type: string
                                  mountPropagation:
                                    type: string
                                  name:
                                    type: string
                                  readOnly:
                                    type: boolean
                                  recursiveReadOnly:
                                    type: string
                                  subPath:
                                    type: string
                                  subPathExpr:
                                    type: string
                                required:
                                - mountPath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - mountPath
                              x-kubernetes-list-type: map
                            workingDir:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      nodeName:
                        type: string
                      nodeSelector:
                        additionalProperties:
                          type: string
                        type: object
                        x-kubernetes-map-type: atomic
                      os:
                        properties:
                          name:
                            type: string
                        required:
                        - name
                        type: object
                      overhead:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                          x-kubernetes-int-or-string: true
                        type: object
                      preemptionPolicy:
                        type: string
                      priority:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      priorityClassName:
                        type: string
                      readinessGates:
                        items:
                          properties:
                            conditionType:
                              type: string
                          required:
                          - conditionType
                          type: object
                        maxItems: 256
                        type: array
                      resourceClaims:
                        items:
                          properties:
                            name:
                              type: string
                            resourceClaimName:
                              type: string
                            resourceClaimTemplateName:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      resources:
                        properties:
                          claims:
                            items:
                              properties:
                                name:
                                  type: string
                                request:
                                  type: string
                              required:
                              - name
                              type: object
                            maxItems: 256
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
                            type: object
                          requests:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                              x-kubernetes-int-or-string: true
                            type: object
                        type: object
                      restartPolicy:
                        type: string
                      runtimeClassName:
                        type: string
                      schedulerName:
                        type: string
                      schedulingGates:
                        items:
                          properties:
                            name:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      schedulingGroup:
                        properties:
                          podGroupName:
                            type: string
                        type: object
                      securityContext:
                        properties:
                          appArmorProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          fsGroup:
                            format: int64
                            type: integer
                          fsGroupChangePolicy:
                            type: string
                          runAsGroup:
                            format: int64
                            type: integer
                          runAsNonRoot:
                            type: boolean
                          runAsUser:
                            format: int64
                            type: integer
                          seLinuxChangePolicy:
                            type: string
                          seLinuxOptions:
                            properties:
                              level:
                                type: string
                              role:
                                type: string
                              type:
                                type: string
                              user:
                                type: string
                            type: object
                          seccompProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          supplementalGroups:
                            items:
                              format: int64
                              type: integer
                            maxItems: 256
                            type: array
                          supplementalGroupsPolicy:
                            type: string
                          sysctls:
                            items:
                              properties:
                                name:
                                  type: string
                                value:
                                  type: string
                              required:
                              - name
                              - value
                              type: object
                            maxItems: 256
                            type: array
                          windowsOptions:
                            properties:
                              gmsaCredentialSpec:
                                type: string
                              gmsaCredentialSpecName:
                                type: string
                              hostProcess:
                                type: boolean
                              runAsUserName:
                                type: string
                            type: object
                        type: object
                      serviceAccount:
                        type: string
                      serviceAccountName:
                        type: string
                      setHostnameAsFQDN:
                        type: boolean
                      shareProcessNamespace:
                        type: boolean
                      subdomain:
                        type: string
                      terminationGracePeriodSeconds:
                        format: int64
                        type: integer
                      tolerations:
                        items:
                          properties:
                            effect:
                              type: string
                            key:
                              type: string
                            operator:
                              type: string
                            tolerationSeconds:
                              format: int64
                              type: integer
                            value:
                              type: string
                          type: object
                        maxItems: 256
                        type: array
                      topologySpreadConstraints:
                        items:
                          properties:
                            labelSelector:
                              properties:
                                matchExpressions:
                                  items:
                                    properties:
                                      key:
                                        type: string
                                      operator:
                                        type: string
                                      values:
                                        items:
                                          type: string
                                        maxItems: 256
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  maxItems: 256
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            matchLabelKeys:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            maxSkew:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            minDomains:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            nodeAffinityPolicy:
                              type: string
                            nodeTaintsPolicy:
                              type: string
                            topologyKey:
                              type: string
                            whenUnsatisfiable:
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - topologyKey
                        - whenUnsatisfiable
                        x-kubernetes-list-type: map
                      volumes:
                        items:
                          properties:
                            awsElasticBlockStore:
                              properties:
                                fsType:
                                  type: string
                                partition:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                readOnly:
                                  type: boolean
                                volumeID:
                                  type: string
                              required:
                              - volumeID
                              type: object
                            azureDisk:
                              properties:
                                cachingMode:
                                  type: string
                                diskName:
                                  type: string
                                diskURI:
                                  type: string
                                fsType:
                                  default: ext4
                                  type: string
                                kind:
                                  type: string
                                readOnly:
                                  default: false
                                  type: boolean
                              required:
                              - diskName
                              - diskURI
                              type: object
                            azureFile:
                              properties:
                                readOnly:
                                  type: boolean
                                secretName:
                                  type: string
                                shareName:
                                  type: string
                              required:
                              - secretName
                              - shareName
                              type: object
                            cephfs:
                              properties:
                                monitors:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                path:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretFile:
                                  type: string
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                user:
                                  type: string
                              required:
                              - monitors
                              type: object
                            cinder:
                              properties:
                                fsType:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                volumeID:
                                  type: string
                              required:
                              - volumeID
                              type: object
                            configMap:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                items:
                                  items:
                                    properties:
                                      key:
                                        type: string
                                      mode:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - key
                                    - path
                                    type: object
                                  maxItems: 256
                                  type: array
                                name:
                                  default: ""
                                  type: string
                                optional:
                                  type: boolean
                              type: object
                              x-kubernetes-map-type: atomic
                            csi:
                              properties:
                                driver:
                                  type: string
                                fsType:
                                  type: string
                                nodePublishSecretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                readOnly:
                                  type: boolean
                                volumeAttributes:
                                  additionalProperties:
                                    type: string
                                  type: object
                              required:
                              - driver
                              type: object
                            downwardAPI:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                items:
                                  items:
                                    properties:
                                      fieldRef:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldPath:
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      mode:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        type: string
                                      resourceFieldRef:
                                        properties:
                                          containerName:
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - path
                                    type: object
                                  maxItems: 256
                                  type: array
                              type: object
                            emptyDir:
                              properties:
                                medium:
                                  type: string
                                mode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                sizeLimit:
                                  anyOf:
                                  - type: integer
                                  - type: string
                                  pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                  x-kubernetes-int-or-string: true
                              type: object
                            ephemeral:
                              properties:
                                volumeClaimTemplate:
                                  properties:
                                    metadata:
                                      type: object
                                    spec:
                                      description: |-
                                        The specification for the PersistentVolumeClaim. The entire content is
                                        copied unchanged into the PVC that gets created from this
                                        template. The same fields as in a PersistentVolumeClaim
                                        are also valid here.
                                      properties:
                                        accessModes:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        dataSource:
                                          properties:
                                            apiGroup:
                                              type: string
                                            kind:
                                              type: string
                                            name:
                                              type: string
                                          required:
                                          - kind
                                          - name
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        dataSourceRef:
                                          properties:
                                            apiGroup:
                                              type: string
                                            kind:
                                              type: string
                                            name:
                                              type: string
                                            namespace:
                                              type: string
                                          required:
                                          - kind
                                          - name
                                          type: object
                                        resources:
                                          properties:
                                            limits:
                                              additionalProperties:
                                                anyOf:
                                                - type: integer
                                                - type: string
                                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                                x-kubernetes-int-or-string: true
                                              type: object
                                            requests:
                                              additionalProperties:
                                                anyOf:
                                                - type: integer
                                                - type: string
                                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                                x-kubernetes-int-or-string: true
                                              type: object
                                          type: object
                                        selector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        storageClassName:
                                          type: string
                                        volumeAttributesClassName:
                                          type: string
                                        volumeMode:
                                          type: string
                                        volumeName:
                                          type: string
                                      type: object
                                  required:
                                  - spec
                                  type: object
                              type: object
                            fc:
                              properties:
                                fsType:
                                  type: string
                                lun:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                readOnly:
                                  type: boolean
                                targetWWNs:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                wwids:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                              type: object
                            flexVolume:
                              properties:
                                driver:
                                  type: string
                                fsType:
                                  type: string
                                options:
                                  additionalProperties:
                                    type: string
                                  type: object
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                              required:
                              - driver
                              type: object
                            flocker:
                              properties:
                                datasetName:
                                  type: string
                                datasetUUID:
                                  type: string
                              type: object
                            gcePersistentDisk:
                              properties:
                                fsType:
                                  type: string
                                partition:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                pdName:
                                  type: string
                                readOnly:
                                  type: boolean
                              required:
                              - pdName
                              type: object
                            gitRepo:
                              properties:
                                directory:
                                  type: string
                                repository:
                                  type: string
                                revision:
                                  type: string
                              required:
                              - repository
                              type: object
                            glusterfs:
                              properties:
                                endpoints:
                                  type: string
                                path:
                                  type: string
                                readOnly:
                                  type: boolean
                              required:
                              - endpoints
                              - path
                              type: object
                            hostPath:
                              properties:
                                path:
                                  type: string
                                type:
                                  type: string
                              required:
                              - path
                              type: object
                            image:
                              properties:
                                pullPolicy:
                                  type: string
                                reference:
                                  type: string
                              type: object
                            iscsi:
                              properties:
                                chapAuthDiscovery:
                                  type: boolean
                                chapAuthSession:
                                  type: boolean
                                fsType:
                                  type: string
                                initiatorName:
                                  type: string
                                iqn:
                                  type: string
                                iscsiInterface:
                                  default: default
                                  type: string
                                lun:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                portals:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                targetPortal:
                                  type: string
                              required:
                              - iqn
                              - lun
                              - targetPortal
                              type: object
                            name:
                              type: string
                            nfs:
                              properties:
                                path:
                                  type: string
                                readOnly:
                                  type: boolean
                                server:
                                  type: string
                              required:
                              - path
                              - server
                              type: object
                            persistentVolumeClaim:
                              properties:
                                claimName:
                                  type: string
                                readOnly:
                                  type: boolean
                              required:
                              - claimName
                              type: object
                            photonPersistentDisk:
                              properties:
                                fsType:
                                  type: string
                                pdID:
                                  type: string
                              required:
                              - pdID
                              type: object
                            portworxVolume:
                              properties:
                                fsType:
                                  type: string
                                readOnly:
                                  type: boolean
                                volumeID:
                                  type: string
                              required:
                              - volumeID
                              type: object
                            projected:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                sources:
                                  items:
                                    properties:
                                      clusterTrustBundle:
                                        properties:
                                          labelSelector:
                                            properties:
                                              matchExpressions:
                                                items:
                                                  properties:
                                                    key:
                                                      type: string
                                                    operator:
                                                      type: string
                                                    values:
                                                      items:
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  type: string
                                                type: object
                                            type: object
                                            x-kubernetes-map-type: atomic
                                          name:
                                            type: string
                                          optional:
                                            type: boolean
                                          path:
                                            type: string
                                          signerName:
                                            type: string
                                          user:
                                            format: int64
                                            type: integer
                                        required:
                                        - path
                                        type: object
                                      configMap:
                                        properties:
                                          items:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                mode:
                                                  format: int32
                                                  maximum: 2147483647
                                                  minimum: -2147483648
                                                  type: integer
                                                path:
                                                  type: string
                                                user:
                                                  format: int64
                                                  type: integer
                                              required:
                                              - key
                                              - path
                                              type: object
                                            maxItems: 256
                                            type: array
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      downwardAPI:
                                        properties:
                                          items:
                                            items:
                                              properties:
                                                fieldRef:
                                                  properties:
                                                    apiVersion:
                                                      type: string
                                                    fieldPath:
                                                      type: string
                                                  required:
                                                  - fieldPath
                                                  type: object
                                                  x-kubernetes-map-type: atomic
                                                mode:
                                                  format: int32
                                                  maximum: 2147483647
                                                  minimum: -2147483648
                                                  type: integer
                                                path:
                                                  type: string
                                                resourceFieldRef:
                                                  properties:
                                                    containerName:
                                                      type: string
                                                    divisor:
                                                      anyOf:
                                                      - type: integer
                                                      - type: string
                                                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                                      x-kubernetes-int-or-string: true
                                                    resource:
                                                      type: string
                                                  required:
                                                  - resource
                                                  type: object
                                                  x-kubernetes-map-type: atomic
                                                user:
                                                  format: int64
                                                  type: integer
                                              required:
                                              - path
                                              type: object
                                            maxItems: 256
                                            type: array
                                        type: object
                                      podCertificate:
                                        properties:
                                          certificateChainPath:
                                            type: string
                                          credentialBundlePath:
                                            type: string
                                          keyPath:
                                            type: string
                                          keyType:
                                            type: string
                                          maxExpirationSeconds:
                                            format: int32
                                            maximum: 2147483647
                                            minimum: -2147483648
                                            type: integer
                                          signerName:
                                            type: string
                                          user:
                                            format: int64
                                            type: integer
                                          userAnnotations:
                                            additionalProperties:
                                              type: string
                                            type: object
                                        required:
                                        - keyType
                                        - signerName
                                        type: object
                                      secret:
                                        properties:
                                          items:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                mode:
                                                  format: int32
                                                  maximum: 2147483647
                                                  minimum: -2147483648
                                                  type: integer
                                                path:
                                                  type: string
                                                user:
                                                  format: int64
                                                  type: integer
                                              required:
                                              - key
                                              - path
                                              type: object
                                            maxItems: 256
                                            type: array
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      serviceAccountToken:
                                        properties:
                                          audience:
                                            type: string
                                          expirationSeconds:
                                            format: int64
                                            type: integer
                                          path:
                                            type: string
                                          user:
                                            format: int64
                                            type: integer
                                        required:
                                        - path
                                        type: object
                                    type: object
                                  maxItems: 32
                                  type: array
                              type: object
                            quobyte:
                              properties:
                                group:
                                  type: string
                                readOnly:
                                  type: boolean
                                registry:
                                  type: string
                                tenant:
                                  type: string
                                user:
                                  type: string
                                volume:
                                  type: string
                              required:
                              - registry
                              - volume
                              type: object
                            rbd:
                              properties:
                                fsType:
                                  type: string
                                image:
                                  type: string
                                keyring:
                                  default: /etc/ceph/keyring
                                  type: string
                                monitors:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                pool:
                                  default: rbd
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                user:
                                  default: admin
                                  type: string
                              required:
                              - image
                              - monitors
                              type: object
                            scaleIO:
                              properties:
                                fsType:
                                  default: xfs
                                  type: string
                                gateway:
                                  type: string
                                protectionDomain:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                sslEnabled:
                                  type: boolean
                                storageMode:
                                  default: ThinProvisioned
                                  type: string
                                storagePool:
                                  type: string
                                system:
                                  type: string
                                volumeName:
                                  type: string
                              required:
                              - gateway
                              - secretRef
                              - system
                              type: object
                            secret:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                items:
                                  items:
                                    properties:
                                      key:
                                        type: string
                                      mode:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - key
                                    - path
                                    type: object
                                  maxItems: 256
                                  type: array
                                optional:
                                  type: boolean
                                secretName:
                                  type: string
                              type: object
                            storageos:
                              properties:
                                fsType:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                volumeName:
                                  type: string
                                volumeNamespace:
                                  type: string
                              type: object
                            vsphereVolume:
                              properties:
                                fsType:
                                  type: string
                                storagePolicyID:
                                  type: string
                                storagePolicyName:
                                  type: string
                                volumePath:
                                  type: string
                              required:
                              - volumePath
                              type: object
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                    x-kubernetes-validations:
                    - message: 'members and Jobs share one ServiceAccount: specify
                        it in spec.serviceAccountName of the RaftCluster instead'
                      rule: '!has(self.serviceAccountName) && !has(self.serviceAccount)'
                    - message: 'remove hostname, hostnameOverride, subdomain and hostNetwork:
                        members find each other by the DNS names and ports of their
                        Pods'
                      rule: '!has(self.hostname) && !has(self.hostnameOverride) &&
                        !has(self.subdomain) && !(has(self.hostNetwork) && self.hostNetwork)'
                    - message: 'remove restartPolicy, activeDeadlineSeconds and ephemeralContainers:
                        the operator decides when its Pods run'
                      rule: '!has(self.restartPolicy) && !has(self.activeDeadlineSeconds)
                        && !has(self.ephemeralContainers)'
                    - message: 'terminationGracePeriodSeconds must be between 5 and
                        600: a leader needs the time to transfer its leadership'
                      rule: '!has(self.terminationGracePeriodSeconds) || (self.terminationGracePeriodSeconds
                        >= 5 && self.terminationGracePeriodSeconds <= 600)'
                    - message: 'the volumes data and raftsman-* belong to the operator:
                        choose another name'
                      rule: '!has(self.volumes) || self.volumes.all(v, v.name != ''data''
                        && !v.name.startsWith(''raftsman-''))'
                    - message: 'remove image, command and args of the member or raftsman
                        container: the operator derives the flags from the spec; for
                        another image, set spec.image instead'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !(has(c.image) || has(c.command)
                        || has(c.args)))'
                    - message: 'remove ports and probes of the member or raftsman
                        container: Services and rolling updates depend on the operator''s
                        ports and probes'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !(has(c.ports) || has(c.startupProbe)
                        || has(c.livenessProbe) || has(c.readinessProbe)))'
                    - message: 'remove the variables POD_NAME, POD_NAMESPACE and TMPDIR
                        of the member or raftsman container: the operator sets them'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !has(c.env) || c.env.all(e,
                        !(e.name in [''POD_NAME'', ''POD_NAMESPACE'', ''TMPDIR''])))'
                    - message: 'the operator mounts its volumes below /var/lib/raftsman,
                        /etc/raftsman and /run/raftsman: choose another mountPath'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !has(c.volumeMounts) ||
                        c.volumeMounts.all(m, !m.mountPath.startsWith(''/var/lib/raftsman'')
                        && !m.mountPath.startsWith(''/etc/raftsman'') && !m.mountPath.startsWith(''/run/raftsman'')))'
                    - message: 'mounts of the member or raftsman container need an
                        absolute path without //, /./ and /../: choose another mountPath'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !has(c.volumeMounts) ||
                        c.volumeMounts.all(m, !m.mountPath.matches(''^[^/]|/[.]{0,2}/'')))'
                type: object
                x-kubernetes-validations:
                - message: 'the only container of a Job is named raftsman, because
                    other containers would keep the Job from completing: add sidecars
                    to initContainers with restartPolicy Always'
                  rule: '!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(c,
                    c.name == ''raftsman'')'
              logLevel:
                description: |-
                  LogLevel is the members' minimum log level. Defaults to Info. The audit log is written at every level. Changing
                  this field triggers a rolling update.
                enum:
                - Debug
                - Info
                - Warn
                - Error
                type: string
              minReadySeconds:
                default: 30
                description: |-
                  MinReadySeconds is how long an updated Pod must stay ready, without a container restart, before a rolling update
                  restarts the next working Pod. This keeps a change that fails after a while from reaching all members. Pods that
                  do not work are replaced without this delay, and so are the Pods of an unfinished update that you revert.
                format: int32
                maximum: 3600
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - rule: self == self
              networkPolicy:
                description: NetworkPolicy configures which sources may connect to
                  the members.
                properties:
                  clients:
                    description: |-
                      Clients are the sources that may connect to the client port. If the list is empty and client certificates are
                      required (spec.tls.clients is Require), all sources may connect. A cluster that accepts clients without a
                      certificate gets a NetworkPolicy only if this list is not empty, or if another NetworkPolicy already restricts
                      the members.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          properties:
                            cidr:
                              type: string
                            except:
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  enabled:
                    default: true
                    description: |-
                      Enabled controls whether the operator manages a NetworkPolicy. Set it to false to remove the policy, for example
                      if you provide your own.
                    type: boolean
                  metrics:
                    description: |-
                      Metrics are the sources that may connect to the metrics port. An empty list allows all sources if client
                      certificates are required, and no sources otherwise.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          properties:
                            cidr:
                              type: string
                            except:
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              paused:
                description: |-
                  Paused suspends reconciliation. The operator makes no changes, except that it still updates the status and renews
                  certificates and CAs.
                type: boolean
              podTemplate:
                description: |-
                  PodTemplate customizes the members' Pods. The operator fills in the container named member, and any other
                  containers are sidecars. A field that you set overrides the operator's default, but security contexts are merged.
                  By default the Pods run as user 65532 (on OpenShift, no IDs are set), meet the restricted Pod Security Standard,
                  and prefer different nodes and zones. A topology spread constraint without a labelSelector selects the members.
                properties:
                  metadata:
                    description: Metadata contains additional labels and annotations.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations are the annotations to add to the
                          object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the annotations raftsman.dev/*: the operator
                            keeps its state in them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels are the labels to add to the object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                            instance, component, managed-by and version: the operator
                            finds its objects by them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/')) &&
                            ['name', 'instance', 'component', 'managed-by', 'version'].all(name,
                            !('app.kubernetes.io/' + name in self))
                    type: object
                  spec:
                    description: Spec is a Pod spec; see kubectl explain pod.spec.
                      Fields that the operator must control are rejected.
                    properties:
                      activeDeadlineSeconds:
                        format: int64
                        type: integer
                      affinity:
                        properties:
                          nodeAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    preference:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchFields:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                maxItems: 256
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                properties:
                                  nodeSelectorTerms:
                                    items:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchFields:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    maxItems: 256
                                    type: array
                                required:
                                - nodeSelectorTerms
                                type: object
                                x-kubernetes-map-type: atomic
                            type: object
                          podAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    podAffinityTerm:
                                      properties:
                                        labelSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        matchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        mismatchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        namespaceSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        namespaces:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        topologyKey:
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                maxItems: 256
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    namespaces:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                maxItems: 256
                                type: array
                            type: object
                          podAntiAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    podAffinityTerm:
                                      properties:
                                        labelSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        matchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        mismatchLabelKeys:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        namespaceSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        namespaces:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        topologyKey:
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                maxItems: 256
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                maxItems: 256
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 256
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    namespaces:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                maxItems: 256
                                type: array
                            type: object
                        type: object
                      automountServiceAccountToken:
                        type: boolean
                      containers:
                        items:
                          properties:
                            args:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            command:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            env:
                              items:
                                properties:
                                  name:
                                    type: string
                                  value:
                                    type: string
                                  valueFrom:
                                    properties:
                                      configMapKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fieldRef:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldPath:
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fileKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          optional:
                                            default: false
                                            type: boolean
                                          path:
                                            type: string
                                          volumeName:
                                            type: string
                                        required:
                                        - key
                                        - path
                                        - volumeName
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      resourceFieldRef:
                                        properties:
                                          containerName:
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      secretKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                    type: object
                                required:
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - name
                              x-kubernetes-list-type: map
                            envFrom:
                              items:
                                properties:
                                  configMapRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                  prefix:
                                    type: string
                                  secretRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                type: object
                              maxItems: 256
                              type: array
                            image:
                              type: string
                            imagePullPolicy:
                              type: string
                            lifecycle:
                              properties:
                                postStart:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                preStop:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                stopSignal:
                                  type: string
                              type: object
                            livenessProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            name:
                              type: string
                            ports:
                              items:
                                properties:
                                  containerPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  hostIP:
                                    type: string
                                  hostPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  name:
                                    type: string
                                  protocol:
                                    default: TCP
                                    type: string
                                required:
                                - containerPort
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - containerPort
                              - protocol
                              x-kubernetes-list-type: map
                            readinessProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            resizePolicy:
                              items:
                                properties:
                                  resourceName:
                                    type: string
                                  restartPolicy:
                                    type: string
                                required:
                                - resourceName
                                - restartPolicy
                                type: object
                              maxItems: 256
                              type: array
                            resources:
                              properties:
                                claims:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      request:
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  maxItems: 256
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
                                  type: object
                                requests:
                                  additionalProperties:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                    x-kubernetes-int-or-string: true
                                  type: object
                              type: object
                            restartPolicy:
                              type: string
                            restartPolicyRules:
                              items:
                                properties:
                                  action:
                                    type: string
                                  exitCodes:
                                    properties:
                                      operator:
                                        type: string
                                      values:
                                        items:
                                          format: int32
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          type: integer
                                        maxItems: 256
                                        type: array
                                        x-kubernetes-list-type: set
                                    required:
                                    - operator
                                    type: object
                                required:
                                - action
                                type: object
                              maxItems: 256
                              type: array
                            securityContext:
                              properties:
                                allowPrivilegeEscalation:
                                  type: boolean
                                appArmorProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                capabilities:
                                  properties:
                                    add:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    drop:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                privileged:
                                  type: boolean
                                procMount:
                                  type: string
                                readOnlyRootFilesystem:
                                  type: boolean
                                runAsGroup:
                                  format: int64
                                  type: integer
                                runAsNonRoot:
                                  type: boolean
                                runAsUser:
                                  format: int64
                                  type: integer
                                seLinuxOptions:
                                  properties:
                                    level:
                                      type: string
                                    role:
                                      type: string
                                    type:
                                      type: string
                                    user:
                                      type: string
                                  type: object
                                seccompProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                windowsOptions:
                                  properties:
                                    gmsaCredentialSpec:
                                      type: string
                                    gmsaCredentialSpecName:
                                      type: string
                                    hostProcess:
                                      type: boolean
                                    runAsUserName:
                                      type: string
                                  type: object
                              type: object
                            startupProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            stdin:
                              type: boolean
                            stdinOnce:
                              type: boolean
                            terminationMessagePath:
                              type: string
                            terminationMessagePolicy:
                              type: string
                            tty:
                              type: boolean
                            volumeDevices:
                              items:
                                properties:
                                  devicePath:
                                    type: string
                                  name:
                                    type: string
                                required:
                                - devicePath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - devicePath
                              x-kubernetes-list-type: map
                            volumeMounts:
                              items:
                                properties:
                                  bindMountOptions:
                                    items:
                                      type: string
                                    maxItems: 256
                                    type: array
                                    x-kubernetes-list-type: set
                                  mountPath:
                                    maxLength: 512
                                    type: string
                                  mountPropagation:
                                    type: string
                                  name:
                                    type: string
                                  readOnly:
                                    type: boolean
                                  recursiveReadOnly:
                                    type: string
                                  subPath:
                                    type: string
                                  subPathExpr:
                                    type: string
                                required:
                                - mountPath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - mountPath
                              x-kubernetes-list-type: map
                            workingDir:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      dnsConfig:
                        properties:
                          nameservers:
                            items:
                              type: string
                            maxItems: 256
                            type: array
                          options:
                            items:
                              properties:
                                name:
                                  type: string
                                value:
                                  type: string
                              type: object
                            maxItems: 256
                            type: array
                          searches:
                            items:
                              type: string
                            maxItems: 256
                            type: array
                        type: object
                      dnsPolicy:
                        type: string
                      enableServiceLinks:
                        type: boolean
                      ephemeralContainers:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 256
                        type: array
                      evictionResponders:
                        items:
                          properties:
                            name:
                              minLength: 1
                              type: string
                            priority:
                              format: int32
                              maximum: 100000
                              minimum: 0
                              type: integer
                          required:
                          - name
                          - priority
                          type: object
                          x-kubernetes-map-type: atomic
                        maxItems: 10
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      hostAliases:
                        items:
                          properties:
                            hostnames:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            ip:
                              type: string
                          required:
                          - ip
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - ip
                        x-kubernetes-list-type: map
                      hostIPC:
                        type: boolean
                      hostNetwork:
                        type: boolean
                      hostPID:
                        type: boolean
                      hostUsers:
                        type: boolean
                      hostname:
                        type: string
                      hostnameOverride:
                        type: string
                      imagePullSecrets:
                        items:
                          properties:
                            name:
                              default: ""
                              type: string
                          type: object
                          x-kubernetes-map-type: atomic
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      initContainers:
                        items:
                          properties:
                            args:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            command:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            env:
                              items:
                                properties:
                                  name:
                                    type: string
                                  value:
                                    type: string
                                  valueFrom:
                                    properties:
                                      configMapKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fieldRef:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldPath:
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fileKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          optional:
                                            default: false
                                            type: boolean
                                          path:
                                            type: string
                                          volumeName:
                                            type: string
                                        required:
                                        - key
                                        - path
                                        - volumeName
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      resourceFieldRef:
                                        properties:
                                          containerName:
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      secretKeyRef:
                                        properties:
                                          key:
                                            type: string
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                    type: object
                                required:
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - name
                              x-kubernetes-list-type: map
                            envFrom:
                              items:
                                properties:
                                  configMapRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                  prefix:
                                    type: string
                                  secretRef:
                                    properties:
                                      name:
                                        default: ""
                                        type: string
                                      optional:
                                        type: boolean
                                    type: object
                                    x-kubernetes-map-type: atomic
                                type: object
                              maxItems: 256
                              type: array
                            image:
                              type: string
                            imagePullPolicy:
                              type: string
                            lifecycle:
                              properties:
                                postStart:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                preStop:
                                  properties:
                                    exec:
                                      properties:
                                        command:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                      type: object
                                    httpGet:
                                      properties:
                                        host:
                                          type: string
                                        httpHeaders:
                                          items:
                                            properties:
                                              name:
                                                type: string
                                              value:
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 256
                                          type: array
                                        path:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                        protocol:
                                          type: string
                                        scheme:
                                          type: string
                                      required:
                                      - port
                                      type: object
                                    sleep:
                                      properties:
                                        seconds:
                                          format: int64
                                          type: integer
                                      required:
                                      - seconds
                                      type: object
                                    tcpSocket:
                                      properties:
                                        host:
                                          type: string
                                        port:
                                          anyOf:
                                          - type: integer
                                          - type: string
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          x-kubernetes-int-or-string: true
                                      required:
                                      - port
                                      type: object
                                  type: object
                                stopSignal:
                                  type: string
                              type: object
                            livenessProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            name:
                              type: string
                            ports:
                              items:
                                properties:
                                  containerPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  hostIP:
                                    type: string
                                  hostPort:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  name:
                                    type: string
                                  protocol:
                                    default: TCP
                                    type: string
                                required:
                                - containerPort
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - containerPort
                              - protocol
                              x-kubernetes-list-type: map
                            readinessProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            resizePolicy:
                              items:
                                properties:
                                  resourceName:
                                    type: string
                                  restartPolicy:
                                    type: string
                                required:
                                - resourceName
                                - restartPolicy
                                type: object
                              maxItems: 256
                              type: array
                            resources:
                              properties:
                                claims:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      request:
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  maxItems: 256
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
                                  type: object
                                requests:
                                  additionalProperties:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                    x-kubernetes-int-or-string: true
                                  type: object
                              type: object
                            restartPolicy:
                              type: string
                            restartPolicyRules:
                              items:
                                properties:
                                  action:
                                    type: string
                                  exitCodes:
                                    properties:
                                      operator:
                                        type: string
                                      values:
                                        items:
                                          format: int32
                                          maximum: 2147483647
                                          minimum: -2147483648
                                          type: integer
                                        maxItems: 256
                                        type: array
                                        x-kubernetes-list-type: set
                                    required:
                                    - operator
                                    type: object
                                required:
                                - action
                                type: object
                              maxItems: 256
                              type: array
                            securityContext:
                              properties:
                                allowPrivilegeEscalation:
                                  type: boolean
                                appArmorProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                capabilities:
                                  properties:
                                    add:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                    drop:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                privileged:
                                  type: boolean
                                procMount:
                                  type: string
                                readOnlyRootFilesystem:
                                  type: boolean
                                runAsGroup:
                                  format: int64
                                  type: integer
                                runAsNonRoot:
                                  type: boolean
                                runAsUser:
                                  format: int64
                                  type: integer
                                seLinuxOptions:
                                  properties:
                                    level:
                                      type: string
                                    role:
                                      type: string
                                    type:
                                      type: string
                                    user:
                                      type: string
                                  type: object
                                seccompProfile:
                                  properties:
                                    localhostProfile:
                                      type: string
                                    type:
                                      type: string
                                  required:
                                  - type
                                  type: object
                                windowsOptions:
                                  properties:
                                    gmsaCredentialSpec:
                                      type: string
                                    gmsaCredentialSpecName:
                                      type: string
                                    hostProcess:
                                      type: boolean
                                    runAsUserName:
                                      type: string
                                  type: object
                              type: object
                            startupProbe:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      maxItems: 256
                                      type: array
                                  type: object
                                failureThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                grpc:
                                  properties:
                                    mode:
                                      type: string
                                    port:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    service:
                                      default: ""
                                      type: string
                                  required:
                                  - port
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      maxItems: 256
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                initialDelaySeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                periodSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                successThreshold:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                                terminationGracePeriodSeconds:
                                  format: int64
                                  type: integer
                                timeoutSeconds:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              type: object
                            stdin:
                              type: boolean
                            stdinOnce:
                              type: boolean
                            terminationMessagePath:
                              type: string
                            terminationMessagePolicy:
                              type: string
                            tty:
                              type: boolean
                            volumeDevices:
                              items:
                                properties:
                                  devicePath:
                                    type: string
                                  name:
                                    type: string
                                required:
                                - devicePath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - devicePath
                              x-kubernetes-list-type: map
                            volumeMounts:
                              items:
                                properties:
                                  bindMountOptions:
                                    items:
                                      type: string
                                    maxItems: 256
                                    type: array
                                    x-kubernetes-list-type: set
                                  mountPath:
                                    type: string
                                  mountPropagation:
                                    type: string
                                  name:
                                    type: string
                                  readOnly:
                                    type: boolean
                                  recursiveReadOnly:
                                    type: string
                                  subPath:
                                    type: string
                                  subPathExpr:
                                    type: string
                                required:
                                - mountPath
                                - name
                                type: object
                              maxItems: 256
                              type: array
                              x-kubernetes-list-map-keys:
                              - mountPath
                              x-kubernetes-list-type: map
                            workingDir:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      nodeName:
                        type: string
                      nodeSelector:
                        additionalProperties:
                          type: string
                        type: object
                        x-kubernetes-map-type: atomic
                      os:
                        properties:
                          name:
                            type: string
                        required:
                        - name
                        type: object
                      overhead:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                          x-kubernetes-int-or-string: true
                        type: object
                      preemptionPolicy:
                        type: string
                      priority:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      priorityClassName:
                        type: string
                      readinessGates:
                        items:
                          properties:
                            conditionType:
                              type: string
                          required:
                          - conditionType
                          type: object
                        maxItems: 256
                        type: array
                      resourceClaims:
                        items:
                          properties:
                            name:
                              type: string
                            resourceClaimName:
                              type: string
                            resourceClaimTemplateName:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      resources:
                        properties:
                          claims:
                            items:
                              properties:
                                name:
                                  type: string
                                request:
                                  type: string
                              required:
                              - name
                              type: object
                            maxItems: 256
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
                            type: object
                          requests:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                              x-kubernetes-int-or-string: true
                            type: object
                        type: object
                      restartPolicy:
                        type: string
                      runtimeClassName:
                        type: string
                      schedulerName:
                        type: string
                      schedulingGates:
                        items:
                          properties:
                            name:
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      schedulingGroup:
                        properties:
                          podGroupName:
                            type: string
                        type: object
                      securityContext:
                        properties:
                          appArmorProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          fsGroup:
                            format: int64
                            type: integer
                          fsGroupChangePolicy:
                            type: string
                          runAsGroup:
                            format: int64
                            type: integer
                          runAsNonRoot:
                            type: boolean
                          runAsUser:
                            format: int64
                            type: integer
                          seLinuxChangePolicy:
                            type: string
                          seLinuxOptions:
                            properties:
                              level:
                                type: string
                              role:
                                type: string
                              type:
                                type: string
                              user:
                                type: string
                            type: object
                          seccompProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          supplementalGroups:
                            items:
                              format: int64
                              type: integer
                            maxItems: 256
                            type: array
                          supplementalGroupsPolicy:
                            type: string
                          sysctls:
                            items:
                              properties:
                                name:
                                  type: string
                                value:
                                  type: string
                              required:
                              - name
                              - value
                              type: object
                            maxItems: 256
                            type: array
                          windowsOptions:
                            properties:
                              gmsaCredentialSpec:
                                type: string
                              gmsaCredentialSpecName:
                                type: string
                              hostProcess:
                                type: boolean
                              runAsUserName:
                                type: string
                            type: object
                        type: object
                      serviceAccount:
                        type: string
                      serviceAccountName:
                        type: string
                      setHostnameAsFQDN:
                        type: boolean
                      shareProcessNamespace:
                        type: boolean
                      subdomain:
                        type: string
                      terminationGracePeriodSeconds:
                        format: int64
                        type: integer
                      tolerations:
                        items:
                          properties:
                            effect:
                              type: string
                            key:
                              type: string
                            operator:
                              type: string
                            tolerationSeconds:
                              format: int64
                              type: integer
                            value:
                              type: string
                          type: object
                        maxItems: 256
                        type: array
                      topologySpreadConstraints:
                        items:
                          properties:
                            labelSelector:
                              properties:
                                matchExpressions:
                                  items:
                                    properties:
                                      key:
                                        type: string
                                      operator:
                                        type: string
                                      values:
                                        items:
                                          type: string
                                        maxItems: 256
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  maxItems: 256
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            matchLabelKeys:
                              items:
                                type: string
                              maxItems: 256
                              type: array
                            maxSkew:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            minDomains:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            nodeAffinityPolicy:
                              type: string
                            nodeTaintsPolicy:
                              type: string
                            topologyKey:
                              type: string
                            whenUnsatisfiable:
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - topologyKey
                        - whenUnsatisfiable
                        x-kubernetes-list-type: map
                      volumes:
                        items:
                          properties:
                            awsElasticBlockStore:
                              properties:
                                fsType:
                                  type: string
                                partition:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                readOnly:
                                  type: boolean
                                volumeID:
                                  type: string
                              required:
                              - volumeID
                              type: object
                            azureDisk:
                              properties:
                                cachingMode:
                                  type: string
                                diskName:
                                  type: string
                                diskURI:
                                  type: string
                                fsType:
                                  default: ext4
                                  type: string
                                kind:
                                  type: string
                                readOnly:
                                  default: false
                                  type: boolean
                              required:
                              - diskName
                              - diskURI
                              type: object
                            azureFile:
                              properties:
                                readOnly:
                                  type: boolean
                                secretName:
                                  type: string
                                shareName:
                                  type: string
                              required:
                              - secretName
                              - shareName
                              type: object
                            cephfs:
                              properties:
                                monitors:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                path:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretFile:
                                  type: string
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                user:
                                  type: string
                              required:
                              - monitors
                              type: object
                            cinder:
                              properties:
                                fsType:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                volumeID:
                                  type: string
                              required:
                              - volumeID
                              type: object
                            configMap:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                items:
                                  items:
                                    properties:
                                      key:
                                        type: string
                                      mode:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - key
                                    - path
                                    type: object
                                  maxItems: 256
                                  type: array
                                name:
                                  default: ""
                                  type: string
                                optional:
                                  type: boolean
                              type: object
                              x-kubernetes-map-type: atomic
                            csi:
                              properties:
                                driver:
                                  type: string
                                fsType:
                                  type: string
                                nodePublishSecretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                readOnly:
                                  type: boolean
                                volumeAttributes:
                                  additionalProperties:
                                    type: string
                                  type: object
                              required:
                              - driver
                              type: object
                            downwardAPI:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                items:
                                  items:
                                    properties:
                                      fieldRef:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldPath:
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      mode:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        type: string
                                      resourceFieldRef:
                                        properties:
                                          containerName:
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - path
                                    type: object
                                  maxItems: 256
                                  type: array
                              type: object
                            emptyDir:
                              properties:
                                medium:
                                  type: string
                                mode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                sizeLimit:
                                  anyOf:
                                  - type: integer
                                  - type: string
                                  pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                  x-kubernetes-int-or-string: true
                              type: object
                            ephemeral:
                              properties:
                                volumeClaimTemplate:
                                  properties:
                                    metadata:
                                      type: object
                                    spec:
                                      description: |-
                                        The specification for the PersistentVolumeClaim. The entire content is
                                        copied unchanged into the PVC that gets created from this
                                        template. The same fields as in a PersistentVolumeClaim
                                        are also valid here.
                                      properties:
                                        accessModes:
                                          items:
                                            type: string
                                          maxItems: 256
                                          type: array
                                        dataSource:
                                          properties:
                                            apiGroup:
                                              type: string
                                            kind:
                                              type: string
                                            name:
                                              type: string
                                          required:
                                          - kind
                                          - name
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        dataSourceRef:
                                          properties:
                                            apiGroup:
                                              type: string
                                            kind:
                                              type: string
                                            name:
                                              type: string
                                            namespace:
                                              type: string
                                          required:
                                          - kind
                                          - name
                                          type: object
                                        resources:
                                          properties:
                                            limits:
                                              additionalProperties:
                                                anyOf:
                                                - type: integer
                                                - type: string
                                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                                x-kubernetes-int-or-string: true
                                              type: object
                                            requests:
                                              additionalProperties:
                                                anyOf:
                                                - type: integer
                                                - type: string
                                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                                x-kubernetes-int-or-string: true
                                              type: object
                                          type: object
                                        selector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        storageClassName:
                                          type: string
                                        volumeAttributesClassName:
                                          type: string
                                        volumeMode:
                                          type: string
                                        volumeName:
                                          type: string
                                      type: object
                                  required:
                                  - spec
                                  type: object
                              type: object
                            fc:
                              properties:
                                fsType:
                                  type: string
                                lun:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                readOnly:
                                  type: boolean
                                targetWWNs:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                wwids:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                              type: object
                            flexVolume:
                              properties:
                                driver:
                                  type: string
                                fsType:
                                  type: string
                                options:
                                  additionalProperties:
                                    type: string
                                  type: object
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                              required:
                              - driver
                              type: object
                            flocker:
                              properties:
                                datasetName:
                                  type: string
                                datasetUUID:
                                  type: string
                              type: object
                            gcePersistentDisk:
                              properties:
                                fsType:
                                  type: string
                                partition:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                pdName:
                                  type: string
                                readOnly:
                                  type: boolean
                              required:
                              - pdName
                              type: object
                            gitRepo:
                              properties:
                                directory:
                                  type: string
                                repository:
                                  type: string
                                revision:
                                  type: string
                              required:
                              - repository
                              type: object
                            glusterfs:
                              properties:
                                endpoints:
                                  type: string
                                path:
                                  type: string
                                readOnly:
                                  type: boolean
                              required:
                              - endpoints
                              - path
                              type: object
                            hostPath:
                              properties:
                                path:
                                  type: string
                                type:
                                  type: string
                              required:
                              - path
                              type: object
                            image:
                              properties:
                                pullPolicy:
                                  type: string
                                reference:
                                  type: string
                              type: object
                            iscsi:
                              properties:
                                chapAuthDiscovery:
                                  type: boolean
                                chapAuthSession:
                                  type: boolean
                                fsType:
                                  type: string
                                initiatorName:
                                  type: string
                                iqn:
                                  type: string
                                iscsiInterface:
                                  default: default
                                  type: string
                                lun:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                portals:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                targetPortal:
                                  type: string
                              required:
                              - iqn
                              - lun
                              - targetPortal
                              type: object
                            name:
                              type: string
                            nfs:
                              properties:
                                path:
                                  type: string
                                readOnly:
                                  type: boolean
                                server:
                                  type: string
                              required:
                              - path
                              - server
                              type: object
                            persistentVolumeClaim:
                              properties:
                                claimName:
                                  type: string
                                readOnly:
                                  type: boolean
                              required:
                              - claimName
                              type: object
                            photonPersistentDisk:
                              properties:
                                fsType:
                                  type: string
                                pdID:
                                  type: string
                              required:
                              - pdID
                              type: object
                            portworxVolume:
                              properties:
                                fsType:
                                  type: string
                                readOnly:
                                  type: boolean
                                volumeID:
                                  type: string
                              required:
                              - volumeID
                              type: object
                            projected:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                sources:
                                  items:
                                    properties:
                                      clusterTrustBundle:
                                        properties:
                                          labelSelector:
                                            properties:
                                              matchExpressions:
                                                items:
                                                  properties:
                                                    key:
                                                      type: string
                                                    operator:
                                                      type: string
                                                    values:
                                                      items:
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  type: string
                                                type: object
                                            type: object
                                            x-kubernetes-map-type: atomic
                                          name:
                                            type: string
                                          optional:
                                            type: boolean
                                          path:
                                            type: string
                                          signerName:
                                            type: string
                                          user:
                                            format: int64
                                            type: integer
                                        required:
                                        - path
                                        type: object
                                      configMap:
                                        properties:
                                          items:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                mode:
                                                  format: int32
                                                  maximum: 2147483647
                                                  minimum: -2147483648
                                                  type: integer
                                                path:
                                                  type: string
                                                user:
                                                  format: int64
                                                  type: integer
                                              required:
                                              - key
                                              - path
                                              type: object
                                            maxItems: 256
                                            type: array
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      downwardAPI:
                                        properties:
                                          items:
                                            items:
                                              properties:
                                                fieldRef:
                                                  properties:
                                                    apiVersion:
                                                      type: string
                                                    fieldPath:
                                                      type: string
                                                  required:
                                                  - fieldPath
                                                  type: object
                                                  x-kubernetes-map-type: atomic
                                                mode:
                                                  format: int32
                                                  maximum: 2147483647
                                                  minimum: -2147483648
                                                  type: integer
                                                path:
                                                  type: string
                                                resourceFieldRef:
                                                  properties:
                                                    containerName:
                                                      type: string
                                                    divisor:
                                                      anyOf:
                                                      - type: integer
                                                      - type: string
                                                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                                                      x-kubernetes-int-or-string: true
                                                    resource:
                                                      type: string
                                                  required:
                                                  - resource
                                                  type: object
                                                  x-kubernetes-map-type: atomic
                                                user:
                                                  format: int64
                                                  type: integer
                                              required:
                                              - path
                                              type: object
                                            maxItems: 256
                                            type: array
                                        type: object
                                      podCertificate:
                                        properties:
                                          certificateChainPath:
                                            type: string
                                          credentialBundlePath:
                                            type: string
                                          keyPath:
                                            type: string
                                          keyType:
                                            type: string
                                          maxExpirationSeconds:
                                            format: int32
                                            maximum: 2147483647
                                            minimum: -2147483648
                                            type: integer
                                          signerName:
                                            type: string
                                          user:
                                            format: int64
                                            type: integer
                                          userAnnotations:
                                            additionalProperties:
                                              type: string
                                            type: object
                                        required:
                                        - keyType
                                        - signerName
                                        type: object
                                      secret:
                                        properties:
                                          items:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                mode:
                                                  format: int32
                                                  maximum: 2147483647
                                                  minimum: -2147483648
                                                  type: integer
                                                path:
                                                  type: string
                                                user:
                                                  format: int64
                                                  type: integer
                                              required:
                                              - key
                                              - path
                                              type: object
                                            maxItems: 256
                                            type: array
                                          name:
                                            default: ""
                                            type: string
                                          optional:
                                            type: boolean
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      serviceAccountToken:
                                        properties:
                                          audience:
                                            type: string
                                          expirationSeconds:
                                            format: int64
                                            type: integer
                                          path:
                                            type: string
                                          user:
                                            format: int64
                                            type: integer
                                        required:
                                        - path
                                        type: object
                                    type: object
                                  maxItems: 32
                                  type: array
                              type: object
                            quobyte:
                              properties:
                                group:
                                  type: string
                                readOnly:
                                  type: boolean
                                registry:
                                  type: string
                                tenant:
                                  type: string
                                user:
                                  type: string
                                volume:
                                  type: string
                              required:
                              - registry
                              - volume
                              type: object
                            rbd:
                              properties:
                                fsType:
                                  type: string
                                image:
                                  type: string
                                keyring:
                                  default: /etc/ceph/keyring
                                  type: string
                                monitors:
                                  items:
                                    type: string
                                  maxItems: 256
                                  type: array
                                pool:
                                  default: rbd
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                user:
                                  default: admin
                                  type: string
                              required:
                              - image
                              - monitors
                              type: object
                            scaleIO:
                              properties:
                                fsType:
                                  default: xfs
                                  type: string
                                gateway:
                                  type: string
                                protectionDomain:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                sslEnabled:
                                  type: boolean
                                storageMode:
                                  default: ThinProvisioned
                                  type: string
                                storagePool:
                                  type: string
                                system:
                                  type: string
                                volumeName:
                                  type: string
                              required:
                              - gateway
                              - secretRef
                              - system
                              type: object
                            secret:
                              properties:
                                defaultMode:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  format: int64
                                  type: integer
                                items:
                                  items:
                                    properties:
                                      key:
                                        type: string
                                      mode:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - key
                                    - path
                                    type: object
                                  maxItems: 256
                                  type: array
                                optional:
                                  type: boolean
                                secretName:
                                  type: string
                              type: object
                            storageos:
                              properties:
                                fsType:
                                  type: string
                                readOnly:
                                  type: boolean
                                secretRef:
                                  properties:
                                    name:
                                      default: ""
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                volumeName:
                                  type: string
                                volumeNamespace:
                                  type: string
                              type: object
                            vsphereVolume:
                              properties:
                                fsType:
                                  type: string
                                storagePolicyID:
                                  type: string
                                storagePolicyName:
                                  type: string
                                volumePath:
                                  type: string
                              required:
                              - volumePath
                              type: object
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                    x-kubernetes-validations:
                    - message: 'members and Jobs share one ServiceAccount: specify
                        it in spec.serviceAccountName of the RaftCluster instead'
                      rule: '!has(self.serviceAccountName) && !has(self.serviceAccount)'
                    - message: 'remove hostname, hostnameOverride, subdomain and hostNetwork:
                        members find each other by the DNS names and ports of their
                        Pods'
                      rule: '!has(self.hostname) && !has(self.hostnameOverride) &&
                        !has(self.subdomain) && !(has(self.hostNetwork) && self.hostNetwork)'
                    - message: 'remove restartPolicy, activeDeadlineSeconds and ephemeralContainers:
                        the operator decides when its Pods run'
                      rule: '!has(self.restartPolicy) && !has(self.activeDeadlineSeconds)
                        && !has(self.ephemeralContainers)'
                    - message: 'terminationGracePeriodSeconds must be between 5 and
                        600: a leader needs the time to transfer its leadership'
                      rule: '!has(self.terminationGracePeriodSeconds) || (self.terminationGracePeriodSeconds
                        >= 5 && self.terminationGracePeriodSeconds <= 600)'
                    - message: 'the volumes data and raftsman-* belong to the operator:
                        choose another name'
                      rule: '!has(self.volumes) || self.volumes.all(v, v.name != ''data''
                        && !v.name.startsWith(''raftsman-''))'
                    - message: 'remove image, command and args of the member or raftsman
                        container: the operator derives the flags from the spec; for
                        another image, set spec.image instead'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !(has(c.image) || has(c.command)
                        || has(c.args)))'
                    - message: 'remove ports and probes of the member or raftsman
                        container: Services and rolling updates depend on the operator''s
                        ports and probes'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !(has(c.ports) || has(c.startupProbe)
                        || has(c.livenessProbe) || has(c.readinessProbe)))'
                    - message: 'remove the variables POD_NAME, POD_NAMESPACE and TMPDIR
                        of the member or raftsman container: the operator sets them'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !has(c.env) || c.env.all(e,
                        !(e.name in [''POD_NAME'', ''POD_NAMESPACE'', ''TMPDIR''])))'
                    - message: 'the operator mounts its volumes below /var/lib/raftsman,
                        /etc/raftsman and /run/raftsman: choose another mountPath'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !has(c.volumeMounts) ||
                        c.volumeMounts.all(m, !m.mountPath.startsWith(''/var/lib/raftsman'')
                        && !m.mountPath.startsWith(''/etc/raftsman'') && !m.mountPath.startsWith(''/run/raftsman'')))'
                    - message: 'mounts of the member or raftsman container need an
                        absolute path without //, /./ and /../: choose another mountPath'
                      rule: '!has(self.containers) || self.containers.all(c, !(c.name
                        in [''member'', ''raftsman'']) || !has(c.volumeMounts) ||
                        c.volumeMounts.all(m, !m.mountPath.matches(''^[^/]|/[.]{0,2}/'')))'
                type: object
                x-kubernetes-validations:
                - message: a sidecar needs an image; to change the container of the
                    member, name it member
                  rule: '!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(c,
                    c.name == ''member'' || has(c.image))'
                - message: set the resources of the member container in spec.resources
                    of the RaftCluster, from which the Job resources are also derived
                  rule: '!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(c,
                    c.name != ''member'' || !has(c.resources) || !(has(c.resources.requests)
                    || has(c.resources.limits) || has(c.resources.claims)))'
              progressDeadline:
                default: 10m
                description: |-
                  ProgressDeadline is how long an operation (scaling, rolling update, replacement and so on) may go without
                  progress before the Stalled condition becomes True with reason DeadlineExceeded. The operator keeps retrying
                  after the deadline.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: progressDeadline must be a duration between 30s and 24h
                  rule: duration(self) >= duration('30s') && duration(self) <= duration('24h')
                - message: 'a duration has the units ms, s, m and h: write 24h for
                    a day'
                  rule: '!self.contains(''d'')'
              recovery:
                description: |-
                  Recovery recovers from quorum loss by rebuilding the cluster from one surviving member after a majority has
                  permanently lost its data. Acknowledged writes may be lost. This field has no effect while the cluster has a
                  quorum.
                properties:
                  abandon:
                    description: Abandon lists the names of all other members. Their
                      data is never used again.
                    items:
                      description: ObjectName is the name of an object in the same
                        namespace.
                      maxLength: 253
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: set
                  acceptDataLoss:
                    description: |-
                      AcceptDataLoss permits a recovery that discards writes which may still exist, either on the volume of a member
                      that does not answer or in the archive. Without it, the operator rejects such a recovery. It does not override
                      the check for nodes that are not ready.
                    type: boolean
                  clusterID:
                    description: |-
                      ClusterID must match status.clusterID. The recovered cluster gets a new ID, so the request cannot be applied
                      twice.
                    maxLength: 16
                    pattern: ^[0-9a-f]{16}$
                    type: string
                  confirm:
                    description: |-
                      Confirm approves the recovery. Set it to the value of status.recovery.plan. The operator proceeds only while the
                      two values match.
                    maxLength: 64
                    type: string
                  survivor:
                    description: Survivor is the name of the member whose data is
                      kept.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - abandon
                - clusterID
                - survivor
                type: object
              replaceAfterNodeLoss:
                description: |-
                  ReplaceAfterNodeLoss is how long a member's node must be missing or not ready before the operator replaces the
                  member and deletes its PersistentVolumeClaim. Time without a quorum does not count. Replacement requires at least
                  two other voters, all of them healthy. Keep a spare node for the new member, and choose a duration longer than a
                  reboot or planned maintenance. If unset, the member waits for its node to return.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: replaceAfterNodeLoss must be a duration between 30s and
                    720h
                  rule: duration(self) >= duration('30s') && duration(self) <= duration('720h')
                - message: 'a duration has the units ms, s, m and h: write 24h for
                    a day'
                  rule: '!self.contains(''d'')'
              replicas:
                default: 3
                description: |-
                  Replicas is the number of voting members. Set it to 0 to hibernate the cluster: all Pods stop, but the membership
                  and volumes are kept.
                format: int32
                maximum: 15
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - rule: self == self
              requestLimits:
                description: RequestLimits configures limits for client requests.
                properties:
                  maxLeases:
                    description: MaxLeases is the maximum number of leases. A user
                      without the root role can use about half. Defaults to 200000.
                    format: int32
                    maximum: 2000000
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - rule: self == self
                  maxSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: MaxSize is the maximum size of a write request. Defaults
                      to 1536Ki.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: requestLimits.maxSize must be a size between 1Ki and
                        15Mi
                      rule: '!quantity(string(self)).isLessThan(quantity(''1Ki''))
                        && !quantity(string(self)).isGreaterThan(quantity(''15Mi''))'
                  maxTxnOperations:
                    description: MaxTxnOperations is the maximum number of operations
                      in a transaction. Defaults to 128.
                    format: int32
                    maximum: 65536
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - rule: self == self
                  maxTxnWork:
                    description: MaxTxnWork is the maximum number of repeated key
                      visits in a write transaction. Defaults to 1000000.
                    format: int32
                    maximum: 2147483647
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - rule: self == self
                type: object
              resources:
                description: |-
                  Resources are the compute resources of each member's container. If CPU or memory has neither a request nor a
                  limit, its request defaults to 100m or 128Mi, respectively. A member sizes its caches and queues based on its
                  memory limit.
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
                x-kubernetes-validations:
                - message: a member needs a memory limit of at least 96Mi, for example
                    512Mi or 2Gi
                  rule: '!has(self.limits) || !(''memory'' in self.limits) || !quantity(string(self.limits[''memory''])).isLessThan(quantity(''96Mi''))'
              restoreInPlace:
                description: |-
                  RestoreInPlace restores the cluster to an earlier state while keeping the RaftCluster, its Services and its CAs.
                  All later writes are lost. The kubectl raft restore command sets this field.
                properties:
                  acceptDataLoss:
                    description: |-
                      AcceptDataLoss permits a restore of the latest state of this cluster although a member does not answer, and may
                      have later writes on its volume. A request with time, revision or backupName does not need it.
                    type: boolean
                  backupName:
                    description: |-
                      BackupName is the name of the backup to restore. If time or revision is also set, the archive is replayed on top
                      of this backup.
                    maxLength: 512
                    pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                    type: string
                  branch:
                    description: |-
                      Branch selects a branch of the cluster's history. It is required if several branches contain the requested state,
                      in which case the status lists them. If backupName, time and revision are unset, the latest state of the branch
                      is restored.
                    maxLength: 64
                    pattern: ^[0-9a-f]{16}-[0-9]+(\.[0-9a-f]+)?$
                    type: string
                  cancel:
                    description: |-
                      Cancel aborts the restore and restarts the old members. Set it to the value of status.restoreInPlace.plan. It has
                      no effect once the restored member has started.
                    maxLength: 64
                    type: string
                  clusterID:
                    description: |-
                      ClusterID must match status.clusterID. The restored cluster gets a new ID, so the request cannot be applied
                      twice.
                    maxLength: 16
                    pattern: ^[0-9a-f]{16}$
                    type: string
                  confirm:
                    description: Confirm approves the restore. Set it to the value
                      of status.restoreInPlace.plan to start the restore.
                    maxLength: 64
                    type: string
                  file:
                    description: |-
                      File is a snapshot file in the backup location, created by etcdctl snapshot save from etcd or Raftsman. It can be
                      compressed as .zip, .gz or .zst. Because a snapshot contains a single state, you cannot combine file with the
                      fields that select a state.
                    maxLength: 512
                    pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                    type: string
                  from:
                    description: |-
                      From is the directory that contains the backups. A RaftCluster's directory is its backup target with
                      NAMESPACE/NAME appended to the prefix or path. Defaults to the directory of the RaftBackup in backupName, or
                      otherwise to this cluster's own directory.
                    properties:
                      azure:
                        properties:
                          caSecretName:
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          container:
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - message: 'container must be only the container name,
                                which has 3 to 63 lowercase letters, digits and single
                                hyphens: write the rest of the path as prefix'
                              rule: self.size() >= 3 && self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                          credentialsSecretName:
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          endpoint:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint must be a URL without a container
                                or a SAS token, for example https://example.blob.core.usgovcloudapi.net
                              rule: self.matches('^https?://[^/@?#[:space:]]+(/[a-z0-9]+)?/?$')
                          prefix:
                            maxLength: 512
                            pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                            type: string
                          storageAccount:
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
                        properties:
                          bucket:
                            maxLength: 222
                            pattern: ^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$
                            type: string
                            x-kubernetes-validations:
                            - message: 'bucket must be only the bucket name: remove
                                s3://, and write the rest of the path as prefix'
                              rule: '!self.contains(''/'')'
                          caSecretName:
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          credentialsSecretName:
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          endpoint:
                            maxLength: 512
                            pattern: ^https?://[^/@?#\s]+/?$
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint must be a URL, for example https://minio:9000
                              rule: self.startsWith('http://') || self.startsWith('https://')
                          objectLock:
                            properties:
                              mode:
                                enum:
                                - Governance
                                - Compliance
                                type: string
                              retention:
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
                            type: boolean
                          prefix:
                            maxLength: 512
                            pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                            type: string
                          region:
                            maxLength: 64
                            type: string
                          serverSideEncryption:
                            properties:
                              algorithm:
                                enum:
                                - AES256
                                - aws:kms
                                type: string
                              kmsKeyID:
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
                        properties:
                          claimName:
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          path:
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
                  identitySecretName:
                    description: |-
                      IdentitySecretName is the name of a Secret whose key "identity" contains age private keys, for encrypted backups.
                      Defaults to the Secret in the RaftBackup's spec, or otherwise the Secret in spec.backup.encryption.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  publicKeys:
                    description: |-
                      PublicKeys are the status.signing.publicKey values of the source clusters. The restore uses only objects that are
                      verified by one of these keys or by this cluster's own key. If from is unset, the restore also trusts the
                      RaftBackup's key, the keys in spec.backup.signing, or the key in a surviving NAME-backup-signing Secret. If there
                      is no key at all, signatures are not verified.
                    items:
                      description: |-
                        PublicKey is an Ed25519 public key that verifies backups and archives. It is the line between BEGIN and END in the
                        key's PEM file.
                      maxLength: 60
                      pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  revision:
                    description: Revision is the revision to restore to.
                    format: int64
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - rule: self == self
                  signingSecretName:
                    description: SigningSecretName is a Secret with a saved signing.key,
                      whose public key is added to publicKeys.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  skipHashCheck:
                    description: |-
                      SkipHashCheck accepts a file without a checksum, such as etcd's member/snap/db. Such a file may be missing the
                      latest writes.
                    type: boolean
                  time:
                    description: |-
                      Time is the target for point-in-time recovery, such as 2026-12-24T14:05:00Z. The state at the start of that
                      second is restored. Requires an archive.
                    maxLength: 25
                    pattern: ^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[-+]\d\d:\d\d)$
                    type: string
                  timeout:
                    default: 12h
                    description: Timeout is the time after which an unfinished restore
                      Job fails, measured from the creation of the Job.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: restore.timeout must be a duration between 1s and 720h
                      rule: duration(self) >= duration('1s') && duration(self) <=
                        duration('720h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
                      rule: '!self.contains(''d'')'
                type: object
                x-kubernetes-validations:
                - message: 'restoreInPlace needs both clusterID and the state to restore:
                    set time, revision, backupName, branch or file'
                  rule: has(self.clusterID) == (has(self.time) || has(self.revision)
                    || has(self.backupName) || has(self.branch) || has(self.file))
                - message: 'restore.time and restore.revision are mutually exclusive:
                    remove one'
                  rule: '!(has(self.time) && has(self.revision))'
                - message: 'restore.file has only one state: remove backupName, time,
                    revision and branch'
                  rule: '!has(self.file) || !(has(self.backupName) || has(self.time)
                    || has(self.revision) || has(self.branch))'
                - message: 'restore.file has no signature that could be verified:
                    remove publicKeys'
                  rule: '!(has(self.file) && has(self.publicKeys))'
                - message: 'restore.file needs a location: set restore.from'
                  rule: '!has(self.file) || has(self.from)'
                - message: 'restore.skipHashCheck applies only to restore.file: remove
                    it'
                  rule: has(self.file) || !has(self.skipHashCheck) || !self.skipHashCheck
              serviceAccountName:
                description: |-
                  ServiceAccountName is the name of an existing ServiceAccount for members and Jobs, instead of NAME-member. The
                  operator does not change it, and does not add its own image pull secrets to it.
                maxLength: 253
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
              serviceAccountTemplate:
                description: |-
                  ServiceAccountTemplate customizes the ServiceAccount NAME-member, for example with the annotation of a cloud
                  identity.
                properties:
                  metadata:
                    description: Metadata contains additional labels and annotations.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations are the annotations to add to the
                          object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the annotations raftsman.dev/*: the operator
                            keeps its state in them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels are the labels to add to the object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                            instance, component, managed-by and version: the operator
                            finds its objects by them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/')) &&
                            ['name', 'instance', 'component', 'managed-by', 'version'].all(name,
                            !('app.kubernetes.io/' + name in self))
                    type: object
                type: object
              serviceTemplate:
                description: ServiceTemplate customizes the Service for clients.
                properties:
                  metadata:
                    description: Metadata contains additional labels and annotations,
                      for instance those that configure a cloud's load balancer.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations are the annotations to add to the
                          object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the annotations raftsman.dev/*: the operator
                            keeps its state in them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels are the labels to add to the object.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                            instance, component, managed-by and version: the operator
                            finds its objects by them'
                          rule: self.all(key, !key.startsWith('raftsman.dev/')) &&
                            ['name', 'instance', 'component', 'managed-by', 'version'].all(name,
                            !('app.kubernetes.io/' + name in self))
                    type: object
                  spec:
                    description: |-
                      Spec is a Service spec; see kubectl explain service.spec. The types NodePort and LoadBalancer make the cluster
                      reachable from outside Kubernetes, so add the external host names to tls.extraHosts. ipFamilyPolicy also applies
                      to the headless Service of the members.
                    properties:
                      allocateLoadBalancerNodePorts:
                        type: boolean
                      clusterIP:
                        type: string
                      clusterIPs:
                        items:
                          type: string
                        maxItems: 256
                        type: array
                      externalIPs:
                        items:
                          type: string
                        maxItems: 256
                        type: array
                      externalName:
                        type: string
                      externalTrafficPolicy:
                        type: string
                      healthCheckNodePort:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      internalTrafficPolicy:
                        type: string
                      ipFamilies:
                        items:
                          type: string
                        maxItems: 256
                        type: array
                      ipFamilyPolicy:
                        type: string
                      loadBalancerClass:
                        type: string
                      loadBalancerIP:
                        type: string
                      loadBalancerSourceRanges:
                        items:
                          type: string
                        maxItems: 256
                        type: array
                      ports:
                        items:
                          properties:
                            appProtocol:
                              type: string
                            name:
                              type: string
                            nodePort:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            port:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            protocol:
                              default: TCP
                              type: string
                            targetPort:
                              anyOf:
                              - type: integer
                              - type: string
                              maximum: 2147483647
                              minimum: -2147483648
                              x-kubernetes-int-or-string: true
                          required:
                          - port
                          type: object
                        maxItems: 256
                        type: array
                        x-kubernetes-list-map-keys:
                        - port
                        - protocol
                        x-kubernetes-list-type: map
                      publishNotReadyAddresses:
                        type: boolean
                      selector:
                        additionalProperties:
                          type: string
                        type: object
                        x-kubernetes-map-type: atomic
                      sessionAffinity:
                        type: string
                      sessionAffinityConfig:
                        properties:
                          clientIP:
                            properties:
                              timeoutSeconds:
                                format: int32
                                maximum: 2147483647
                                minimum: -2147483648
                                type: integer
                            type: object
                        type: object
                      trafficDistribution:
                        type: string
                      type:
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: 'remove selector and publishNotReadyAddresses: the
                        Service must route to the members that serve clients'
                      rule: '!has(self.selector) && !(has(self.publishNotReadyAddresses)
                        && self.publishNotReadyAddresses)'
                    - message: 'ports can only add nodePort and appProtocol to port
                        2379: for other ports, create a Service of your own that selects
                        the label raftsman.dev/cluster'
                      rule: '!has(self.ports) || self.ports.all(p, p.port == 2379
                        && p.protocol == ''TCP'' && !has(p.targetPort) && (!has(p.name)
                        || p.name == ''client''))'
                    - message: 'nodePort applies only to external traffic: set type
                        to NodePort or LoadBalancer, or remove nodePort'
                      rule: '!has(self.ports) || self.ports.all(p, !has(p.nodePort))
                        || (has(self.type) && self.type != ''ClusterIP'')'
                    - message: 'the Service must route to the members: set type to
                        ClusterIP, NodePort or LoadBalancer, and remove externalName'
                      rule: '!has(self.externalName) && (!has(self.type) || self.type
                        in [''ClusterIP'', ''NodePort'', ''LoadBalancer''])'
                    - message: 'loadBalancerSourceRanges applies to a load balancer
                        only: set type to LoadBalancer, or remove the ranges'
                      rule: '!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size()
                        == 0 || (has(self.type) && self.type == ''LoadBalancer'')'
                    - message: 'remove externalIPs, with which a Service can take
                        over any address (CVE-2020-8554): set type to NodePort or
                        LoadBalancer instead'
                      rule: '!has(self.externalIPs)'
                    - message: 'externalTrafficPolicy applies only to external traffic:
                        set type to NodePort or LoadBalancer, or remove the policy'
                      rule: '!has(self.externalTrafficPolicy) || (has(self.type) &&
                        self.type != ''ClusterIP'')'
                type: object
              standby:
                description: |-
                  Standby closes the cluster to clients, and makes it follow the archive in bootstrap.restore.from, or else in its
                  own backup directory. On a serving cluster, true begins a switchover. False promotes a standby.
                type: boolean
              storage:
                default: {}
                description: Storage configures the volume of each member.
                properties:
                  accessMode:
                    default: ReadWriteOnce
                    description: |-
                      AccessMode of the volume. ReadWriteOncePod, if the storage driver supports it, prevents a second Pod from using
                      the volume.
                    enum:
                    - ReadWriteOnce
                    - ReadWriteOncePod
                    type: string
                  claimTemplate:
                    description: ClaimTemplate customizes the PersistentVolumeClaims,
                      including existing claims.
                    properties:
                      metadata:
                        description: Metadata contains additional labels and annotations.
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations are the annotations to add to
                              the object.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'remove the annotations raftsman.dev/*: the
                                operator keeps its state in them'
                              rule: self.all(key, !key.startsWith('raftsman.dev/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Labels are the labels to add to the object.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'remove the labels raftsman.dev/* and app.kubernetes.io/name,
                                instance, component, managed-by and version: the operator
                                finds its objects by them'
                              rule: self.all(key, !key.startsWith('raftsman.dev/'))
                                && ['name', 'instance', 'component', 'managed-by',
                                'version'].all(name, !('app.kubernetes.io/' + name
                                in self))
                        type: object
                    type: object
                  maxSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      MaxSize enables automatic volume expansion up to this size. When any volume is 75% full, the operator expands all
                      volumes by 50%, rounded up to a whole GiB. The StorageClass must allow expansion. If unset, volumes are expanded
                      only when you increase size.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                  retention:
                    default: {}
                    description: Retention selects what happens to volumes that are
                      no longer used.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: WhenDeleted applies to all volumes when the RaftCluster
                          is deleted.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Delete
                        description: |-
                          WhenScaled applies to the volume of a member that is removed by scaling in, or by a change of the StorageClass.
                          With Retain, such a change waits until the PersistentVolumes have the reclaim policy Retain. Neither policy
                          applies to a repair, which replaces a volume: a member replacement or an in-place restore.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    default: 1Gi
                    description: |-
                      Size is the minimum size of each volume. If the StorageClass allows expansion, increasing the size expands all
                      volumes while their Pods keep running. Decreasing it does not shrink existing volumes, and new members get
                      volumes of the same size as the others.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: storage.size must be at least 64Mi, and needs a unit
                        such as Mi or Gi, for example 8Gi
                      rule: isQuantity(string(self)) && !quantity(string(self)).isLessThan(quantity('64Mi'))
                  storageClassName:
                    description: |-
                      StorageClassName is the name of the StorageClass. Members with a volume of another class are replaced one at a
                      time, which needs at least three replicas. If unset, new volumes get the default class and existing volumes are
                      kept.
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: for volumes without a StorageClass, write an empty
                        string instead of a dash
                      rule: self != '-'
                  volumeAttributesClassName:
                    description: |-
                      VolumeAttributesClassName is the name of a VolumeAttributesClass, which sets attributes such as the IOPS and the
                      throughput of the volumes. Changing it modifies all volumes while their Pods keep running. If unset, new volumes
                      get no class and existing volumes keep theirs. It needs Kubernetes 1.34, or the feature gate
                      VolumeAttributesClass, and a CSI driver that can modify volumes.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'storage.accessMode is immutable: keep it, or create a
                    new cluster and copy the data'
                  rule: '!has(self.accessMode) || !has(oldSelf.accessMode) || self.accessMode
                    == oldSelf.accessMode'
                - message: 'storage.maxSize must be at least storage.size: raise it,
                    or remove it'
                  rule: '!has(self.maxSize) || !has(self.size) || !quantity(string(self.maxSize)).isLessThan(quantity(string(self.size)))'
              tls:
                description: TLS configures encryption and certificates. By default
                  all ports use TLS with certificates from the operator.
                properties:
                  caLifetime:
                    description: |-
                      CALifetime is how long a CA is valid. CA rotation starts after two thirds of this time. Defaults to 87600h (ten
                      years). Changing this field rotates the CAs.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: tls.caLifetime must be between 10m and 876000h
                      rule: duration(self) >= duration('10m') && duration(self) <=
                        duration('876000h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
                      rule: '!self.contains(''d'')'
                  certificateLifetime:
                    description: |-
                      CertificateLifetime is how long a certificate is valid. It is renewed after two thirds of this time. Defaults to
                      2160h (90 days).
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: tls.certificateLifetime must be between 1m and 21900h
                      rule: duration(self) >= duration('1m') && duration(self) <=
                        duration('21900h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
                      rule: '!self.contains(''d'')'
                  clientCASecretName:
                    description: |-
                      ClientCASecretName is the name of your own Secret whose ca.crt contains additional client CAs. These CAs can
                      issue a certificate for any user, including root. If a CA belongs to another RaftCluster, the Secret must also
                      contain client-grants.json and client.crl from that cluster's Secret NAME-member, which list its revocations.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  clients:
                    description: |-
                      Clients is the TLS mode of the client port. Require, the default, accepts only mutual TLS (mTLS). Allow accepts
                      both TLS and plain text, and status.tls lists the plain-text clients. Disable accepts only plain text. In every
                      mode, clients need a certificate or a password unless spec.anonymousAccess is true. Members and the operator
                      always use TLS.
                    enum:
                    - Require
                    - Allow
                    - Disable
                    type: string
                  extraHosts:
                    description: |-
                      ExtraHosts are the additional DNS names and IP addresses at which clients reach the cluster, such as the address
                      of a load balancer.
                    items:
                      maxLength: 253
                      pattern: ^((\*\.)?[-a-zA-Z0-9]+(\.[-a-zA-Z0-9]+)*|[0-9a-fA-F]*(:[0-9a-fA-F]*){2,7})$
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: set
                  memberSecretName:
                    description: |-
                      MemberSecretName is the name of your own Secret (tls.crt, tls.key, ca.crt) with the certificate of the peer and
                      admin ports. The certificate must have the URI SAN spiffe://raftsman.dev/cluster/NAMESPACE.NAME/member. Defaults
                      to a certificate issued by the operator.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  minVersion:
                    description: |-
                      MinVersion is the minimum TLS version on the client and metrics ports. Defaults to TLS1.3. Changing this field
                      triggers a rolling update.
                    enum:
                    - TLS1.2
                    - TLS1.3
                    type: string
                  revocationListSecretName:
                    description: |-
                      RevocationListSecretName is the name of your own Secret whose ca.crl lists revoked client certificates, in DER or
                      PEM. The operator reissues revoked certificates in the Secrets that it manages.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  serverSecretName:
                    description: |-
                      ServerSecretName is the name of your own Secret (tls.crt, tls.key, optionally ca.crt) with the certificate of the
                      client and metrics ports. If this field is unset, or a client requests a host name that the certificate does not
                      cover, the members present a certificate issued by the operator.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  sharedCASecretName:
                    description: |-
                      SharedCASecretName is the name of a Secret that the operator writes for a program that issues client certificates
                      itself, such as Kamaji. The first certificate in ca.crt is an additional client CA, ca.key is that CA's private
                      key, and tls.crt and tls.key belong to the root user. Removing the field revokes all certificates issued by that
                      CA.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: 'names with -client. are reserved for the Secrets for
                        ServiceAccounts: choose another tls.sharedCASecretName'
                      rule: '!self.contains(''-client.'')'
                  trustDelay:
                    description: |-
                      TrustDelay is how long clients have to load a new ca.crt before the members present a server certificate from the
                      new CA. For the CA in serverSecretName, the default is 2m, or 7m if spec.access lists a ServiceAccount. For the
                      operator's CA, the default is a third of certificateLifetime, but no less than those values.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: tls.trustDelay must be between 0s and 21900h
                      rule: duration(self) >= duration('0s') && duration(self) <=
                        duration('21900h')
                    - message: 'a duration has the units ms, s, m and h: write 24h
                        for a day'
                      rule: '!self.contains(''d'')'
                type: object
                x-kubernetes-validations:
                - message: tls.caLifetime must be at least 4 times tls.certificateLifetime
                    (default 2160h), so that a CA can be replaced in time; raise caLifetime
                    or lower certificateLifetime
                  rule: '!has(self.caLifetime) || duration(self.caLifetime).getSeconds()
                    >= 4 * (has(self.certificateLifetime) ? duration(self.certificateLifetime)
                    : duration(''2160h'')).getSeconds()'
                - message: tls.caLifetime must be at least 4 times tls.trustDelay,
                    or a CA expires while its successor waits; raise caLifetime or
                    lower trustDelay
                  rule: '!has(self.caLifetime) || !has(self.trustDelay) || duration(self.caLifetime).getSeconds()
                    >= 4 * duration(self.trustDelay).getSeconds()'
              watchProgressNotifyInterval:
                description: |-
                  WatchProgressNotifyInterval is the interval between progress notifications on idle watches that request them.
                  Defaults to 10m. We recommend 5s for kube-apiserver.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: watchProgressNotifyInterval must be between 1s and 1h
                  rule: duration(self) >= duration('1s') && duration(self) <= duration('1h')
                - message: 'a duration has the units ms, s, m and h: write 24h for
                    a day'
                  rule: '!self.contains(''d'')'
            type: object
            x-kubernetes-validations:
            - message: 'replicas must be odd (or 0 to hibernate): an even number of
                members tolerates no more failures than one member fewer; choose an
                odd number or set allowEvenReplicas: true'
              rule: '!has(self.replicas) || self.replicas % 2 == 1 || self.replicas
                == 0 || (has(self.allowEvenReplicas) && self.allowEvenReplicas)'
            - message: electionTimeout must be at least 5 times heartbeatInterval,
                or a few lost heartbeats cause an election although the leader is
                healthy; raise electionTimeout or lower heartbeatInterval
              rule: '!has(self.electionTimeout) || !has(self.heartbeatInterval) ||
                duration(self.electionTimeout) >= duration(self.heartbeatInterval)
                + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)
                + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)'
            - message: 'bootstrap.restore has no source: set its from or backupName
                field, or configure spec.backup'
              rule: '!has(self.bootstrap) || !has(self.bootstrap.restore) || has(self.bootstrap.restore.from)
                || has(self.bootstrap.restore.backupName) || has(self.backup)'
            - message: 'a standby needs an archive to follow: configure spec.backup
                with its archive, or set bootstrap.restore.from'
              rule: '!has(self.standby) || !self.standby || (has(self.backup) && self.backup.archive.enabled)
                || (has(self.bootstrap.restore) && has(self.bootstrap.restore.from))'
            - message: 'serviceAccountName and serviceAccountTemplate are mutually
                exclusive, because the operator does not change an existing ServiceAccount:
                remove one'
              rule: '!(has(self.serviceAccountName) && has(self.serviceAccountTemplate))'
            - message: 'a client with only a password cannot connect while tls.clients
                is Require: set tls.clients to Allow, or add certificate to its access
                entry'
              rule: '!has(self.access) || (has(self.tls) && ((has(self.tls.clients)
                && self.tls.clients != ''Require'') || has(self.tls.clientCASecretName)
                || has(self.tls.sharedCASecretName))) || self.access.all(e, !has(e.password)
                || has(e.certificate))'
            - message: 'certificates do not work while tls.clients is Disable: set
                it to Allow, or remove certificate from access and tls.sharedCASecretName'
              rule: '!(has(self.tls) && has(self.tls.clients) && self.tls.clients
                == ''Disable'') || !(has(self.tls.sharedCASecretName) || (has(self.access)
                && self.access.exists(e, has(e.certificate))))'
            - message: 'with passwords and without TLS, backups and administrators
                need the password of root: add an access entry with user: root and
                a password, or set tls.clients to Allow'
              rule: '!(has(self.tls) && has(self.tls.clients) && self.tls.clients
                == ''Disable'') || !has(self.access) || !self.access.exists(e, has(e.password))
                || self.access.exists(e, has(e.password) && has(e.user) && e.user
                == ''root'')'
            - message: 'tls.sharedCASecretName is also a certificate.secretName of
                access: choose another name'
              rule: '!has(self.access) || !has(self.tls) || !has(self.tls.sharedCASecretName)
                || self.access.all(e, !has(e.certificate) || e.certificate.secretName
                != self.tls.sharedCASecretName)'
            - message: 'with tls.clients: Allow, the keys of the shared CA''s users
                must be protected from anonymous clients: set it to Require, set anonymousAccess
                to false, or add an access entry with a password'
              rule: '!(has(self.tls) && has(self.tls.sharedCASecretName) && has(self.tls.clients)
                && self.tls.clients == ''Allow'') || (has(self.anonymousAccess) &&
                !self.anonymousAccess) || (has(self.access) && self.access.exists(e,
                has(e.password)))'
            - message: 'anonymous clients cannot connect while tls.clients is Require:
                remove anonymousAccess, or set tls.clients to Allow'
              rule: '!has(self.anonymousAccess) || !self.anonymousAccess || (has(self.tls)
                && has(self.tls.clients) && self.tls.clients != ''Require'')'
            - message: 'anonymousAccess disables authentication, so passwords would
                protect nothing: remove anonymousAccess, or the passwords in access'
              rule: '!has(self.anonymousAccess) || !self.anonymousAccess || !has(self.access)
                || !self.access.exists(e, has(e.password))'
            - message: 'without TLS and without a password, no client can authenticate:
                add an access entry with user: root and a password, or set anonymousAccess
                to true to give every client full access'
              optionalOldSelf: true
              rule: '!(has(self.tls) && has(self.tls.clients) && self.tls.clients
                == ''Disable'') || (has(self.anonymousAccess) && self.anonymousAccess)
                || (has(self.access) && self.access.exists(e, has(e.password))) ||
                (!has(self.anonymousAccess) && oldSelf.hasValue() && !has(oldSelf.value().anonymousAccess)
                && has(oldSelf.value().tls) && has(oldSelf.value().tls.clients) &&
                oldSelf.value().tls.clients == ''Disable'' && !(has(oldSelf.value().access)
                && oldSelf.value().access.exists(e, has(e.password))))'
          status:
            default:
              observedGeneration: 0
            description: Status is the observed state. It has a default, because Helm
              and Flux treat an object without a status as ready.
            properties:
              abandonedClusterIDs:
                description: |-
                  AbandonedClusterIDs are the IDs that the cluster had before its last recoveries and in-place restores. A member
                  of one of these clusters moves its data aside when it starts.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              archive:
                description: Archive is the state of continuous archiving.
                properties:
                  branch:
                    description: |-
                      Branch is the ID of the history that the leader archives. It changes if the target holds another history of this
                      cluster, for example after the volumes of all members were restored from snapshots.
                    type: string
                  earliestRestorableTime:
                    description: |-
                      EarliestRestorableTime is the earliest time to which the current branch can be restored. Later times can have
                      gaps, and other branches can have earlier times: kubectl raft list-backups shows both. After old backups were
                      deleted, it can be outdated for a minute, and then absent for a while. It follows any damage that a verified
                      backup has found.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  idle:
                    description: |-
                      Idle is true while archiving works and all writes are archived. LatestRestorableTime does not advance while the
                      archive is idle.
                    type: boolean
                  lastProofTime:
                    description: LastProofTime is when that period was last extended.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  latestRestorableTime:
                    description: |-
                      LatestRestorableTime is the time of the newest state that can be restored. Its age is the recovery point,
                      unless idle is true. It is absent while the leader knows of no such state.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  notice:
                    description: Notice reports that the current leader has begun
                      a new branch, or has found a gap in the archive.
                    type: string
                  provenFromTime:
                    description: ProvenFromTime is the start of the newest period
                      that verified backups have replayed. Other times are unchecked.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  provenUntilTime:
                    description: ProvenUntilTime is the end of that period.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  pruneProblem:
                    description: PruneProblem explains why the leader could not prune
                      the archive. The leader retries every hour.
                    type: string
                  replaySize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      ReplaySize is the uncompressed size of the changes that must be replayed on top of a backup to restore the latest
                      state, rounded up to a multiple of 1Mi. It is unset if the leader knows of no such backup.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                  revision:
                    description: Revision is the newest archived revision.
                    format: int64
                    type: integer
                  schedule:
                    description: |-
                      Schedule is the schedule that created the oldest scheduled backup in the target. While schedules take backups,
                      they prune the archive. Otherwise, the leader prunes it and keeps at least the last 7 days, unless a schedule
                      has no recorded limit.
                    type: string
                type: object
              clientSecretName:
                description: |-
                  ClientSecretName is the name of the Secret (tls.crt, tls.key, ca.crt) with a client certificate that has full
                  access. It is empty while the members accept no TLS from clients.
                type: string
              clusterID:
                description: |-
                  ClusterID is the ID of the cluster, 16 hex digits. It is set when the cluster is bootstrapped. Only a recovery or
                  an in-place restore changes it.
                type: string
              clusterVersion:
                description: |-
                  ClusterVersion is the minor version whose behavior and data formats the members use, such as 0.2. No earlier
                  release can run the cluster. This field lags behind version until an upgrade is finalized.
                type: string
              conditions:
                description: Conditions of the cluster. Package v1beta1 defines all
                  types and reasons.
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
              dataSize:
                anyOf:
                - type: integer
                - type: string
                description: DataSize is the size of the data and its history that
                  a leader last reported, rounded up to a multiple of 64Mi.
                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                x-kubernetes-int-or-string: true
              deferredImage:
                description: |-
                  DeferredImage is a new image that is not rolled out until the cluster serves again after an in-place restore or a
                  recovery.
                type: string
              details:
                description: Details are the full texts of condition messages that
                  were truncated to 900 characters.
                items:
                  description: ConditionDetails is the complete text of a message
                    that was too long for its conditions.
                  properties:
                    message:
                      description: Message is the complete text.
                      type: string
                    types:
                      description: Types are the types of the conditions that have
                        this message.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - message
                  - types
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              endpoint:
                description: Endpoint is the URL of the cluster for clients inside
                  Kubernetes.
                type: string
              failureTolerance:
                description: FailureTolerance is the number of additional voters that
                  can fail without quorum loss. It is unset if unknown.
                format: int32
                type: integer
              hibernatedReplicas:
                description: |-
                  HibernatedReplicas is the number of Pods that the cluster had before it was hibernated, 0 if it is not
                  hibernated.
                format: int32
                type: integer
              image:
                description: Image is the last image with which all members were healthy.
                  Backups, in-place restores and recoveries run it.
                type: string
              leader:
                description: Leader is the name of the member that is the Raft leader.
                type: string
              learners:
                description: Learners is the number of members that receive the log
                  but do not vote yet.
                format: int32
                type: integer
              members:
                description: Members are the Pods and the members of the Raft membership,
                  by name.
                items:
                  description: MemberStatus is the observed state of one member.
                  properties:
                    disk:
                      description: |-
                        Disk is the state of the member's disk: OK, Filling, Low or Full. Low means that free space is below the
                        threshold at which the data may no longer grow. Filling means that it is below twice that threshold. Full means
                        that only the space reserved for repairs is left.
                      type: string
                    id:
                      description: ID is the member ID, 16 hex digits.
                      type: string
                    lag:
                      description: 'Lag of the member behind the leader: None, Behind
                        or FarBehind.'
                      type: string
                    lastKnownState:
                      description: LastKnownState is the last known state of the member's
                        disk while the quorum is lost, from its newest report.
                      properties:
                        commitIndex:
                          description: CommitIndex is the highest index that the member
                            knows to be committed.
                          format: int64
                          type: integer
                        incarnation:
                          description: |-
                            Incarnation is the time of the member's last start, in milliseconds since 1970. It increases with every start on
                            this disk. It is 0 if the member does not report it.
                          format: int64
                          type: integer
                        lastIndex:
                          description: LastIndex is the index of the last entry in
                            the member's log.
                          format: int64
                          type: integer
                        lastSeenTime:
                          description: LastSeenTime is when the member last answered
                            the operator. It is not set while the member answers.
                          format: date-time
                          pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                          type: string
                        lastTerm:
                          description: |-
                            LastTerm is the term of the last entry in its log. The newest log has the highest LastTerm and, among equals, the
                            highest LastIndex.
                          format: int64
                          type: integer
                        revision:
                          description: Revision is the revision that the member's
                            store has applied.
                          format: int64
                          type: integer
                        term:
                          description: Term is the newest Raft term that the member
                            knows.
                          format: int64
                          type: integer
                      required:
                      - commitIndex
                      - lastIndex
                      - term
                      type: object
                    name:
                      description: Name of the member and of its Pod.
                      type: string
                    nodeName:
                      description: NodeName is the node on which the member's Pod
                        runs.
                      type: string
                    ready:
                      description: Ready is true if the member serves clients.
                      type: boolean
                    role:
                      description: |-
                        Role is Leader, Voter, Learner, Unjoined, Removed, Corrupt, Copied or Foreign. It is Unknown if the member does
                        not answer.
                      type: string
                    version:
                      description: Version that the member runs.
                      type: string
                    zone:
                      description: Zone is the value of the node's topology.kubernetes.io/zone
                        label.
                      type: string
                  required:
                  - name
                  - ready
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              migration:
                description: Migration is the state of spec.bootstrap.migration.
                properties:
                  copiedBytes:
                    description: CopiedBytes is how much of the snapshot is downloaded.
                    format: int64
                    type: integer
                  findings:
                    description: Findings are results of the pre-flight checks that
                      do not prevent the migration.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  lag:
                    description: Lag is how many revisions the copy was behind the
                      source when they were last compared.
                    format: int64
                    type: integer
                  phase:
                    description: |-
                      Phase is Checking, Copying, Comparing, Following (ready for the cut-over), CuttingOver or Complete; or Skipped,
                      if the volumes already held a cluster.
                    type: string
                  revision:
                    description: Revision is the revision of the copy.
                    format: int64
                    type: integer
                  snapshotBytes:
                    description: SnapshotBytes is the size of the snapshot.
                    format: int64
                    type: integer
                required:
                - phase
                type: object
              observedGeneration:
                description: |-
                  ObservedGeneration is the generation of the spec that this status refers to. It is 0 before the first
                  observation, and is always set, because Helm and Flux would otherwise treat the cluster as ready.
                format: int64
                type: integer
              operation:
                description: Operation is the operation in progress. It is recorded
                  before the operation starts.
                properties:
                  lastProgressTime:
                    description: |-
                      LastProgressTime is when the number of outdated Pods, voters or learners last changed during the operation.
                      spec.progressDeadline counts from this time.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  member:
                    description: Member that the current step concerns, if any.
                    type: string
                  startTime:
                    description: StartTime is when the operation began.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  startingMembers:
                    description: |-
                      StartingMembers lists the members that the operation has added or restarted, and that are not ready yet. They do
                      not make the cluster Degraded unless they fail to start, or the operation exceeds spec.progressDeadline.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  step:
                    description: Step that the operator is about to perform or waits
                      for.
                    type: string
                  type:
                    description: Type of the operation.
                    type: string
                required:
                - startTime
                - type
                type: object
              operatorNamespace:
                description: |-
                  OperatorNamespace is the namespace of the operator that manages this cluster. Other operators ignore the cluster.
                  To move it to another operator, set the annotation raftsman.dev/operator-namespace.
                type: string
              readyReplicas:
                description: ReadyReplicas is the number of members that serve clients.
                format: int32
                type: integer
              reason:
                description: |-
                  Reason summarizes what the operator is doing or waiting for, followed by any problems that require manual
                  intervention, for example RollingUpdate,ArchiveFailing. Otherwise, it is QuorumHealthy. Automation should use the
                  conditions instead.
                type: string
              recovery:
                description: Recovery is the plan for spec.recovery, and its progress.
                properties:
                  evidence:
                    description: Evidence describes the state of each member's volume,
                      one line per volume.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  mayBeLost:
                    description: MayBeLost describes the writes that the recovery
                      may lose.
                    type: string
                  newClusterID:
                    description: NewClusterID is the ID of the recovered cluster.
                      It is set when the recovery begins.
                    type: string
                  phase:
                    description: |-
                      Phase is Planned, Stopping, Running, Failed, Starting or Complete. Once the phase is Running, the survivor's
                      volume may have been changed, and the recovery can no longer be canceled.
                    type: string
                  plan:
                    description: |-
                      Plan is the hash to copy to spec.recovery.confirm. It changes when the member state on which the plan is based
                      changes.
                    type: string
                  planTime:
                    description: PlanTime is when the operator first observed the
                      state on which the plan is based.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  steps:
                    description: Steps are the actions that the operator performs
                      after you confirm.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  survivor:
                    description: Survivor is the name of the member whose data is
                      kept.
                    type: string
                  survivorID:
                    description: SurvivorID is the survivor's member ID in the old
                      cluster.
                    type: string
                required:
                - evidence
                - mayBeLost
                - phase
                - plan
                - planTime
                - steps
                - survivor
                - survivorID
                type: object
              replicas:
                description: Replicas is the number of Pods.
                format: int32
                type: integer
              requestedRestore:
                description: |-
                  RequestedRestore records which state spec.bootstrap.restore selected for this cluster. If you remove that field
                  after the restore, a rollback of the spec may add it again with the same selection.
                properties:
                  backupName:
                    description: BackupName is copied from spec.bootstrap.restore.
                    maxLength: 512
                    pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                    type: string
                  file:
                    description: File is copied from spec.bootstrap.restore.
                    maxLength: 512
                    pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                    type: string
                  revision:
                    description: Revision is copied from spec.bootstrap.restore.
                    format: int64
                    type: integer
                  time:
                    description: Time is copied from spec.bootstrap.restore.
                    maxLength: 25
                    type: string
                type: object
              restore:
                description: Restore is the state of the restore that bootstraps the
                  cluster.
                properties:
                  branch:
                    description: Branch is the ID of the history to which the restored
                      state belongs.
                    type: string
                  jobError:
                    description: JobError is the error of the Job while the restore
                      of a new cluster is in the phase Failed.
                    type: string
                  message:
                    description: |-
                      Message explains why the restore has failed, cannot run or was skipped. A failed restore continues once you fix
                      the cause.
                    type: string
                  newRevision:
                    description: NewRevision is the first revision of this cluster.
                    format: int64
                    type: integer
                  phase:
                    description: |-
                      Phase is Running, Failed, Starting or Complete; or Skipped, if the volumes already held a cluster. An in-place
                      restore also has Planned and Refused before it begins, CleaningUp before Complete, and Canceling and Canceled.
                    type: string
                  revision:
                    description: Revision is the revision of the restored state.
                    format: int64
                    type: integer
                  salvage:
                    description: |-
                      Salvage is set if the backup was salvaged from a damaged member. It says whether the restored state ever existed,
                      and what it lacks.
                    type: string
                  signaturesVerified:
                    description: SignaturesVerified is true if the restore has used
                      only objects that its public keys verify.
                    type: boolean
                  source:
                    description: Source is the snapshot from which the restore started.
                    type: string
                  startedEmpty:
                    description: StartedEmpty is true if the cluster's directory in
                      spec.backup.target had no backups, so nothing was restored.
                    type: boolean
                  targetInUse:
                    description: |-
                      TargetInUse is true while the restore of a new cluster waits, because its last attempt found that another cluster
                      owns the same directory in spec.backup.target.
                    type: boolean
                  time:
                    description: Time is the time of the restored state. It is absent
                      if the source does not record it.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  unused:
                    description: Unused describes newer data in the backup location
                      that was not restored.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  warnings:
                    description: Warnings lists problems that did not cause the restore
                      to fail, such as a damaged backup that was skipped.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - phase
                type: object
              restoreInPlace:
                description: RestoreInPlace is the plan for spec.restoreInPlace, and
                  its progress.
                properties:
                  branch:
                    description: Branch is the ID of the history to which the restored
                      state belongs.
                    type: string
                  jobError:
                    description: JobError is the error of the Job while the restore
                      of a new cluster is in the phase Failed.
                    type: string
                  message:
                    description: |-
                      Message explains why the restore has failed, cannot run or was skipped. A failed restore continues once you fix
                      the cause.
                    type: string
                  newClusterID:
                    description: NewClusterID is the ID of the restored cluster.
                    type: string
                  newRevision:
                    description: NewRevision is the first revision of this cluster.
                    format: int64
                    type: integer
                  oldClusterID:
                    description: OldClusterID is the ID of the cluster that is replaced.
                    type: string
                  oldVoters:
                    description: OldVoters is the number of voters when the restore
                      began, if all were healthy.
                    format: int32
                    type: integer
                  phase:
                    description: |-
                      Phase is Running, Failed, Starting or Complete; or Skipped, if the volumes already held a cluster. An in-place
                      restore also has Planned and Refused before it begins, CleaningUp before Complete, and Canceling and Canceled.
                    type: string
                  plan:
                    description: Plan is the hash to copy to confirm or cancel. It
                      is valid for one attempt on one RaftCluster.
                    type: string
                  request:
                    description: Request is the confirmed request, with its location
                      and its keys. It is set when the restore begins.
                    properties:
                      backupName:
                        type: string
                      branch:
                        type: string
                      file:
                        type: string
                      from:
                        properties:
                          azure:
                            properties:
                              caSecretName:
                                type: string
                              container:
                                type: string
                              credentialsSecretName:
                                type: string
                              endpoint:
                                type: string
                              prefix:
                                type: string
                              storageAccount:
                                type: string
                            type: object
                          s3:
                            properties:
                              bucket:
                                type: string
                              caSecretName:
                                type: string
                              credentialsSecretName:
                                type: string
                              endpoint:
                                type: string
                              objectLock:
                                properties:
                                  mode:
                                    type: string
                                  retention:
                                    type: string
                                type: object
                              pathStyle:
                                type: boolean
                              prefix:
                                type: string
                              region:
                                type: string
                              serverSideEncryption:
                                properties:
                                  algorithm:
                                    type: string
                                  kmsKeyID:
                                    type: string
                                type: object
                            type: object
                          volume:
                            properties:
                              claimName:
                                type: string
                              path:
                                type: string
                            type: object
                        type: object
                      identitySecretName:
                        type: string
                      publicKeys:
                        items:
                          type: string
                        type: array
                      revision:
                        type: integer
                      signingSecretName:
                        type: string
                      skipHashCheck:
                        type: boolean
                      time:
                        type: string
                      timeout:
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: 'restore.time and restore.revision are mutually exclusive:
                        remove one'
                      rule: '!(has(self.time) && has(self.revision))'
                    - message: 'restore.file has only one state: remove backupName,
                        time, revision and branch'
                      rule: '!has(self.file) || !(has(self.backupName) || has(self.time)
                        || has(self.revision) || has(self.branch))'
                    - message: 'restore.file has no signature that could be verified:
                        remove publicKeys'
                      rule: '!(has(self.file) && has(self.publicKeys))'
                    - message: 'restore.file needs a location: set restore.from'
                      rule: '!has(self.file) || has(self.from)'
                    - message: 'restore.skipHashCheck applies only to restore.file:
                        remove it'
                      rule: has(self.file) || !has(self.skipHashCheck) || !self.skipHashCheck
                  revision:
                    description: Revision is the revision of the restored state.
                    format: int64
                    type: integer
                  salvage:
                    description: |-
                      Salvage is set if the backup was salvaged from a damaged member. It says whether the restored state ever existed,
                      and what it lacks.
                    type: string
                  signaturesVerified:
                    description: SignaturesVerified is true if the restore has used
                      only objects that its public keys verify.
                    type: boolean
                  source:
                    description: Source is the snapshot from which the restore started.
                    type: string
                  startedEmpty:
                    description: StartedEmpty is true if the cluster's directory in
                      spec.backup.target had no backups, so nothing was restored.
                    type: boolean
                  targetInUse:
                    description: |-
                      TargetInUse is true while the restore of a new cluster waits, because its last attempt found that another cluster
                      owns the same directory in spec.backup.target.
                    type: boolean
                  time:
                    description: Time is the time of the restored state. It is absent
                      if the source does not record it.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  unused:
                    description: Unused describes newer data in the backup location
                      that was not restored.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  warnings:
                    description: Warnings lists problems that did not cause the restore
                      to fail, such as a damaged backup that was skipped.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - newClusterID
                - oldClusterID
                - phase
                - plan
                type: object
              rollout:
                description: Rollout is set while a cluster without spec.image changes
                  to a new image of the operator.
                properties:
                  blocking:
                    description: |-
                      Blocking is true if other clusters must wait until this cluster is healthy with the new image. It is false if
                      this cluster was already unhealthy before the rollout. Other clusters do not wait while a healthy cluster is
                      paused or its Pods are rejected.
                    type: boolean
                  image:
                    description: Image is the operator's image.
                    type: string
                required:
                - image
                type: object
              selector:
                description: Selector is the label selector of the members' Pods,
                  for the scale subresource.
                type: string
              signing:
                description: Signing describes the key that signs backups and the
                  archive.
                properties:
                  problem:
                    description: Problem explains why the key cannot be created, read
                      or used.
                    type: string
                  publicKey:
                    description: |-
                      PublicKey verifies the signatures of backups and the archive. Keep a copy outside Kubernetes, so that you can
                      specify it in spec.bootstrap.restore.publicKeys.
                    maxLength: 60
                    pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                    type: string
                type: object
              standby:
                description: Standby is the state of spec.standby.
                properties:
                  lagRevisions:
                    description: LagRevisions is the number of revisions that the
                      source has archived, and that the standby lacks.
                    format: int64
                    type: integer
                  phase:
                    description: Phase is Waiting, Loading, Following, Stalled, HandingOver,
                      HandedOver, Diverged or Promoted.
                    type: string
                  promotion:
                    description: Promotion is the outcome of the last promotion, including
                      which writes were lost.
                    type: string
                  revision:
                    description: Revision is the revision of the standby's data.
                    format: int64
                    type: integer
                  syncTime:
                    description: SyncTime is the time up to which the standby has
                      all of the source's writes. Its age is the lag.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                required:
                - phase
                type: object
              tls:
                description: TLS is the state of encryption and certificates.
                properties:
                  anonymousMetrics:
                    description: AnonymousMetrics is true if clients without a certificate
                      may read the members' metrics and status.
                    type: boolean
                  caExpirationTime:
                    description: CAExpirationTime is the earliest expiration time
                      of the operator's two signing CAs.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  certificateExpirationTime:
                    description: |-
                      CertificateExpirationTime is the earliest expiration time of any certificate that is in the cluster's Secrets or
                      in use by a member.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  clients:
                    description: Clients is the mode of the client port that all members
                      use.
                    enum:
                    - Require
                    - Allow
                    - Disable
                    type: string
                  message:
                    description: Message describes what the rotation is waiting for.
                    type: string
                  plainTextClients:
                    description: PlainTextClients are the IP addresses of clients
                      that connect without TLS, at most 32.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  problem:
                    description: Problem reports Secrets that cannot be used or written,
                      and certificates whose renewal is overdue.
                    type: string
                  rotation:
                    description: 'Rotation is the current step of a CA rotation: Trusting,
                      Issuing or Retiring.'
                    type: string
                  rotationRequest:
                    description: RotationRequest is the last value of the annotation
                      raftsman.dev/rotate-cas on which the operator has acted.
                    type: string
                type: object
              updatedReplicas:
                description: UpdatedReplicas is the number of Pods with the newest
                  revision of the StatefulSet's template.
                format: int32
                type: integer
              upgrade:
                description: |-
                  Upgrade describes a pending upgrade. It is set once all members run a new minor version, and cleared when the
                  upgrade is finalized.
                properties:
                  finalizationTime:
                    description: FinalizationTime is when the operator will finalize
                      the upgrade if the members stay healthy.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  finalizing:
                    description: |-
                      Finalizing is set before the operator sends the request to the members. From then on, the operator rejects a
                      rollback.
                    type: boolean
                  healthyStartTime:
                    description: HealthyStartTime is the time from which spec.autoFinalize.after
                      counts.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  interruptionTime:
                    description: InterruptionTime is set while a member is unhealthy
                      or not up to date, or the cluster is paused.
                    format: date-time
                    pattern: ^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                    type: string
                  problem:
                    description: Problem explains why the operator does not finalize
                      the upgrade, not even on request.
                    type: string
                  targetVersion:
                    description: TargetVersion is the cluster version after the finalization,
                      such as 0.3.
                    type: string
                required:
                - targetVersion
                type: object
              version:
                description: |-
                  Version is the version that all members run. It keeps its previous value while the members run different versions
                  or no member responds.
                type: string
              volumeSize:
                anyOf:
                - type: integer
                - type: string
                description: VolumeSize is the largest size that any member's volume
                  claim requests. It may exceed storage.size.
                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                x-kubernetes-int-or-string: true
              votingMembers:
                description: VotingMembers is the number of voters in the Raft membership.
                format: int32
                type: integer
            type: object
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 45 characters: a lower case letter
            first, then letters, digits and dashes; choose another name, because Services
            and Pods are named after it'
          rule: self.metadata.name.size() <= 45 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'bootstrap.restore cannot be removed before it is complete, because
            the cluster would start empty: correct it, or delete the RaftCluster'
          rule: has(self.spec.bootstrap.restore) || !has(oldSelf.spec.bootstrap.restore)
            || has(oldSelf.status.standby) || (has(oldSelf.status) && has(oldSelf.status.restore)
            && oldSelf.status.restore.phase in ['Complete', 'Skipped'])
        - message: 'bootstrap.restore cannot select another state, because the cluster
            already has data: use kubectl raft restore for that, or remove bootstrap.restore'
          rule: '!has(self.spec.bootstrap.restore) || (has(oldSelf.spec.bootstrap.restore)
            && self.spec.bootstrap.restore == oldSelf.spec.bootstrap.restore) || !(has(self.spec.bootstrap.restore.time)
            || has(self.spec.bootstrap.restore.revision) || has(self.spec.bootstrap.restore.backupName)
            || has(self.spec.bootstrap.restore.file)) || !(has(oldSelf.status) &&
            has(oldSelf.status.restore) && oldSelf.status.restore.phase in [''Complete'',
            ''Skipped'']) || (has(oldSelf.status.requestedRestore) && (has(self.spec.bootstrap.restore.time)
            ? has(oldSelf.status.requestedRestore.time) && self.spec.bootstrap.restore.time
            == oldSelf.status.requestedRestore.time : !has(oldSelf.status.requestedRestore.time))
            && (has(self.spec.bootstrap.restore.revision) ? has(oldSelf.status.requestedRestore.revision)
            && self.spec.bootstrap.restore.revision == oldSelf.status.requestedRestore.revision
            : !has(oldSelf.status.requestedRestore.revision)) && (has(self.spec.bootstrap.restore.backupName)
            ? has(oldSelf.status.requestedRestore.backupName) && self.spec.bootstrap.restore.backupName
            == oldSelf.status.requestedRestore.backupName : !has(oldSelf.status.requestedRestore.backupName))
            && (has(self.spec.bootstrap.restore.file) ? has(oldSelf.status.requestedRestore.file)
            && self.spec.bootstrap.restore.file == oldSelf.status.requestedRestore.file
            : !has(oldSelf.status.requestedRestore.file)))'
        - message: 'bootstrap.migration cannot be removed before it is complete, because
            the cluster would start empty: correct it, or delete the RaftCluster'
          rule: has(self.spec.bootstrap.migration) || !has(oldSelf.spec.bootstrap.migration)
            || has(oldSelf.status.standby) || (has(oldSelf.status) && has(oldSelf.status.migration)
            && oldSelf.status.migration.phase in ['Complete', 'Skipped'])
        - message: 'bootstrap.restore and bootstrap.migration cannot be added to an
            existing RaftCluster, because they never replace data: create a new RaftCluster
            with them, or use kubectl raft restore'
          rule: 'has(oldSelf.spec.bootstrap.restore) || has(oldSelf.spec.bootstrap.migration)
            || (has(self.spec.standby) && self.spec.standby) || !(has(self.spec.bootstrap.restore)
            || has(self.spec.bootstrap.migration)) || (has(self.spec.bootstrap.restore)
            && has(oldSelf.status) && has(oldSelf.status.restore) && (oldSelf.status.restore.phase
            in [''Running'', ''Failed''] || !(has(self.spec.bootstrap.restore.from)
            || has(self.spec.bootstrap.restore.backupName) || has(self.spec.bootstrap.restore.branch)
            || has(self.spec.bootstrap.restore.time) || has(self.spec.bootstrap.restore.revision))))
            || (has(oldSelf.status) && (has(self.spec.bootstrap.restore) ? has(oldSelf.status.requestedRestore)
            : has(oldSelf.status.migration)))'
        - message: 'a restore has begun: correct spec.backup or set bootstrap.restore;
            to start empty, delete the RaftCluster and its volume claims, and apply
            it with bootstrap.empty'
          rule: '!(has(oldSelf.status) && has(oldSelf.status.restore) && oldSelf.status.restore.phase
            in [''Running'', ''Failed'']) || has(self.spec.bootstrap.restore) || (has(self.spec.backup)
            && !has(self.spec.bootstrap.empty))'
        - message: 'the operator already writes the Secrets NAME-client, NAME-member,
            NAME-metrics and NAME-backup-signing: choose another name in certificate.secretName
            or tls.sharedCASecretName'
          rule: '[self.metadata.name + ''-client'', self.metadata.name + ''-member'',
            self.metadata.name + ''-metrics'', self.metadata.name + ''-backup-signing''].all(own,
            !(has(self.spec.tls) && has(self.spec.tls.sharedCASecretName) && self.spec.tls.sharedCASecretName
            == own) && !(has(self.spec.access) && self.spec.access.exists(e, has(e.certificate)
            && e.certificate.secretName == own)))'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
