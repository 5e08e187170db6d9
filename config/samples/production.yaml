# A cluster for production, with nightly backups and monitoring: see docs/guides/production.md.
#
# It needs three nodes, and three Secrets (docs/guides/disaster-recovery.md): s3, backup-identity
# and backup-signing. Keep copies of the last two outside Kubernetes. Applied to an empty
# namespace, this file restores the newest data.
#
# With the chart raftcluster, the first spec is the value spec, the second spec is
# schedules.nightly without its clusterName, and podMonitor.enabled stands for the PodMonitor.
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
---
# For the Prometheus operator. Omit it if Raftsman's chart has metrics.podMonitor.enabled, which
# covers all clusters. That chart also has the alerts and dashboards, see docs/guides/monitoring.md.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: production
  labels: {team: platform}
spec:
  selector:
    matchLabels: {raftsman.dev/cluster: production}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      interval: 30s
      tlsConfig:
        # This name is valid in every namespace.
        serverName: production
        ca:
          secret: {name: production-metrics, key: ca.crt}
        cert:
          secret: {name: production-metrics, key: tls.crt}
        keySecret: {name: production-metrics, key: tls.key}
      relabelings:
        - action: replace
          targetLabel: job
          sourceLabels: [__meta_kubernetes_namespace]
          replacement: etcd/$1/production
        - {action: replace, targetLabel: name, replacement: production}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
