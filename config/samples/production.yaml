# A cluster for production, with nightly backups: see docs/guides/production.md.
#
# It needs three nodes, and three Secrets (docs/guides/disaster-recovery.md): s3, backup-identity
# and backup-signing. Keep copies of the last two outside Kubernetes. Applied to an empty
# namespace, this file restores the newest data.
#
# With the chart raftcluster, set the value name to production, as in the selectors below. The first
# spec is the value spec, and the second spec is schedules.nightly without its clusterName.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: production
  labels: {team: platform}
spec:
  replicas: 3
  # With a fixed image, an upgrade of the operator does not restart the members.
  image: registry.example/raftsman:0.2.0
  # For all objects that the operator creates.
  commonMetadata:
    labels: {team: platform}
  storage:
    # The volumes begin with this size, and grow when they fill. Their StorageClass must allow that.
    size: 20Gi
    maxSize: 100Gi
  # A member sizes its caches from the memory limit. A CPU limit would delay heartbeats.
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  podTemplate:
    spec:
      affinity:
        podAntiAffinity:
          # Never two members on one node, and if possible not in one zone.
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
  # Each application gets a certificate for its own keys. The operator writes and renews the Secret.
  access:
    - user: shop
      prefixes: [shop/]
      certificate: {secretName: production-shop}
  # Name the namespaces of your applications and of your Prometheus.
  networkPolicy:
    clients:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: shop}
    metrics:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
  # The operator issues all certificates. To present your own to clients:
  # tls: {serverSecretName: production-server}
  # All changes are archived here every few seconds.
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
