# Whether to create the cluster. A parent chart can use this value as the condition for its dependency.
enabled: true

# Name of the RaftCluster, which is also used for its Service and its directory in the backup target. Defaults to RELEASE-CHART,
# where CHART is raftcluster or the dependency's alias. Changing the name creates a different cluster.
name: ""
# Additional labels for the RaftCluster and its backup schedules.
labels: {}
# Annotations for the RaftCluster.
annotations: {}

# The RaftCluster spec, including backup and access settings. Run kubectl explain raftcluster.spec to list all fields. Strings
# can contain Helm templates, such as "{{ .Release.Name }}". Templates for other tools, such as Vault, are left unchanged.
# If a string contains both kinds, escape the other tool's braces: {{ "{{" }} with secret "kv/{{ .Release.Name }}" }}
spec:
  # Number of members. Use an odd number.
  replicas: 3
  storage:
    # Size of each member's volume.
    size: 1Gi
    # VolumeAttributesClass that sets the IOPS and throughput of cloud volumes. For example:
    # volumeAttributesClassName: fast-iops
  # How long an updated Pod must stay ready before a rolling update restarts the next one. The default is:
  # minReadySeconds: 30
  # Labels and annotations for all objects that this chart or the operator creates. For example:
  # commonMetadata:
  #   labels: {team: shop}
  # Users and the key prefixes that they can access. For example:
  # access:
  #   - user: shop
  #     prefixes: [/shop/]
  #     # The operator creates and renews this Secret. You can set the key names that your application expects.
  #     certificate: {secretName: "{{ .Release.Name }}-etcd-tls", caKey: ca.pem}
  #     # You create this Secret yourself. If the client has no certificate, also set tls.clients to Allow.
  #     password: {secretName: "{{ .Release.Name }}-etcd-login", key: password}
  # To give every client that can connect full access without credentials, set tls.clients to Allow or Disable, and:
  # anonymousAccess: true
  # To serve the metrics without a client certificate, which gives no access to keys:
  # anonymousMetrics: true

# Backup schedules. Each key is used as the suffix of a RaftBackupSchedule's name, and each value is that schedule's spec
# without backup.clusterName. A new schedule needs keep.count or keep.maxAge, or keep.all to keep everything. For example:
#   nightly: {schedule: "30 2 * * *", keep: {count: 14}}
schedules: {}

podMonitor:
  # Create a PodMonitor for the members. Requires the Prometheus Operator CRDs. Leave this disabled if you set
  # metrics.podMonitor.enabled in the operator chart, because that setting already covers all clusters.
  enabled: false
  # The scrape interval.
  interval: 30s
  # Labels for the PodMonitor. Set these if your Prometheus selects PodMonitors by label.
  labels: {}

test:
  # Image for the helm test Pod, used if spec.image is not set. If neither value is set, the chart has no test. Released charts
  # set this value by default.
  image: ""

# Global values, which a parent chart shares with its dependencies. This chart only uses global.imageRegistry.
global:
  # Overrides the registry in spec.image and test.image. If spec.image is not set, the members use the operator's image.
  imageRegistry: ""
