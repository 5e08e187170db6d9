# A production cluster with nightly backups. See docs/guides/production.md.
#
# Requires three nodes and the Secrets s3, backup-identity and backup-signing (see
# docs/guides/recovery.md). Keep copies of the last two Secrets outside Kubernetes. If the
# bucket already has backups of this cluster and no volumes exist, the operator restores the backups.
#
# To use the raftcluster chart instead, put the RaftCluster's spec under `spec` in the chart's values,
# and the schedule's spec under `schedules.nightly`. Omit the schedule's `backup.clusterName`. Set the
# Helm value `name: production`, to match the anti-affinity selectors below.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: production
  labels: {team: platform}
spec:
  replicas: 3
  # Pin the image so that upgrading the operator does not restart the members.
  image: registry.example/raftsman:0.4.0
  # These labels are added to all objects that the operator creates.
  commonMetadata:
    labels: {team: platform}
  storage:
    # Volumes grow automatically up to maxSize. The StorageClass must allow volume expansion.
    size: 20Gi
    maxSize: 100Gi
  # Cache sizes are based on the memory limit. Avoid a CPU limit, because it can delay heartbeats.
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  podTemplate:
    spec:
      affinity:
        podAntiAffinity:
          # Require a separate node for each member, and prefer separate zones.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {raftsman.dev/cluster: production}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {raftsman.dev/cluster: production}
  # Give each application a certificate that grants access only to its own keys. The operator
  # creates the Secret and renews the certificate.
  access:
    - user: shop
      prefixes: [shop/]
      certificate: {secretName: production-shop}
  # Specify the namespaces in which your applications and Prometheus run.
  networkPolicy:
    clients:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: shop}
    metrics:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
  # By default, the operator issues all certificates. To use your own server certificate, set:
  # tls: {serverSecretName: production-server}
  # All changes are archived to this bucket every few seconds.
  backup:
    target:
      s3:
        bucket: backups
        region: eu-central-1
        credentialsSecretName: s3
    encryption:
      # Replace this with the public key that age-keygen prints.
      recipients: [age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq]
      identitySecretName: backup-identity
    signing:
      secretName: backup-signing
---
apiVersion: raftsman.dev/v1beta1
kind: RaftBackupSchedule
metadata:
  name: production-nightly
  labels: {team: platform}
spec:
  schedule: "30 2 * * *"
  keep:
    count: 14
  backup:
    clusterName: production
    verify: true
