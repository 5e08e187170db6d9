# A cluster for production. Every field has a default; `kubectl explain raftcluster.spec` describes all fields.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: production
spec:
  replicas: 3
  # With a fixed image, an upgrade of the operator does not restart the members.
  image: raftsman.dev/raftsman:0.2.0
  storage:
    size: 20Gi
    retention:
      whenDeleted: Retain
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  # How long old revisions of changed and deleted keys are kept; one hour by default.
  autoCompaction:
    mode: Periodic
    retention: 24h
  # Uploads all changes every few seconds. Use the target of your RaftBackupSchedule; see docs/backup.md.
  # archive:
  #   target:
  #     s3: {bucket: backups, prefix: production, credentialsSecret: s3}
  # For a kube-apiserver that uses this cluster as its store.
  watchProgressNotifyInterval: 5s
  service:
    type: ClusterIP
    ipFamilyPolicy: PreferDualStack
  # Set None if you create your own PodDisruptionBudget.
  disruptionBudget: Quorum
  # For platforms that assign user IDs by namespace. On OpenShift this is the default.
  # podSecurityContext:
  #   runAsNonRoot: true
  #   seccompProfile: {type: RuntimeDefault}
