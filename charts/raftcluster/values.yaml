# Create the cluster. A parent chart can name this value as the condition of its dependency.
enabled: true

# Name of the RaftCluster, of its Service and of its directory in the backup target. Empty means RELEASE-CHART, where CHART is
# raftcluster or the alias of the dependency. Another name is another cluster.
name: ""
# Further labels of the RaftCluster and its schedules.
labels: {}
# Annotations of the RaftCluster.
annotations: {}

# The spec of the RaftCluster, with backups, access and all other fields: see kubectl explain raftcluster.spec. Its strings
# may use templates, such as "{{ .Release.Name }}". Templates of other programs, such as Vault, stay as they are.
# In a string with both kinds, quote the other program's braces: {{ "{{" }} with secret "kv/{{ .Release.Name }}" }}
spec:
  # Number of members; odd.
  replicas: 3
  storage:
    # Size of each member's volume.
    size: 1Gi
  # Labels and annotations of all objects that this chart or the operator creates. For example:
  # commonMetadata:
  #   labels: {team: shop}
  # Who may use which keys. For example:
  # access:
  #   - user: shop
  #     prefixes: [/shop/]
  #     # A Secret that the operator writes and renews, with the keys that your program expects.
  #     certificate: {secretName: "{{ .Release.Name }}-etcd-tls", caKey: ca.pem}
  #     # Your own Secret. For clients without a certificate, also set tls.clients to Allow.
  #     password: {secretName: "{{ .Release.Name }}-etcd-login", key: password}

# RaftBackupSchedules, by the end of their name. Each is the spec of one, without backup.clusterName. For example:
#   nightly: {schedule: "30 2 * * *", keep: {count: 14}}
schedules: {}

podMonitor:
  # Create a PodMonitor for the members (needs the CRDs of the Prometheus operator). Leave it off if the operator's chart
  # has metrics.podMonitor.enabled, which covers all clusters.
  enabled: false
  # The scrape interval.
  interval: 30s
  # Labels of the PodMonitor, if your Prometheus selects PodMonitors by labels.
  labels: {}

test:
  # Image of the Pod of helm test, if spec.image is not set. Without either there is no test; the chart of a release has this one set.
  image: ""

# Values that a parent chart shares with its dependencies. This chart reads only the following.
global:
  # Replaces the registry of spec.image and test.image. Members without spec.image use the operator's image.
  imageRegistry: ""
