# Number of operator Pods. Only one is active (leader election); a second one takes over sooner if it fails.
replicas: 1

podDisruptionBudget:
  # Create a PodDisruptionBudget for the operator's Pods, which is useful with several replicas. It has maxUnavailable: 1, unless
  # you set either minAvailable or maxUnavailable here.
  enabled: false

# Values that a parent chart shares with its dependencies. This chart reads only the following.
global:
  # Replaces the registry of image.repository, for example by a mirror.
  imageRegistry: ""

image:
  # The image of the operator. Members of RaftClusters without spec.image use it as well: if it changes, also by an upgrade of
  # the chart, these members are restarted with the new image, one at a time. Other members are not restarted.
  # Required, as REGISTRY/REPOSITORY. The chart of a release has it set; docs/guides/install.md shows how to build your own.
  repository: ""
  # The image's tag; empty means the chart's appVersion.
  tag: ""
  # Pins the image, as sha256:HEX. The tag must still name its version: the operator checks upgrades by the tag.
  digest: ""
  # When to pull the operator's image: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Secrets to pull the operator's image, each as {name: NAME}. New member Pods of RaftClusters without their own use
# them as well: create Secrets with the same names in the namespaces of these RaftClusters.
imagePullSecrets: []

# Replaces the chart's name in the names of the objects.
nameOverride: ""
# Replaces the whole name of the objects.
fullnameOverride: ""

# For all objects of this chart, and those that the operator creates outside the namespaces of RaftClusters. The objects of a
# RaftCluster get its spec.commonMetadata.
commonMetadata:
  # Their further labels.
  labels: {}
  # Their further annotations.
  annotations: {}

crds:
  # Install the three CRDs with the release, and upgrade them with every upgrade.
  enabled: true
  # Keep the CRD, and with it every RaftCluster, when the release is uninstalled. Argo CD and Flux then keep it as well.
  keep: true

# The namespaces whose RaftClusters the operator manages. Empty means all namespaces, with a ClusterRole. Otherwise the operator
# gets a Role in each of them and in its own namespace; see also signer.enabled and metrics.clusterRoles. The permissions include
# reading Secrets. All of these namespaces must exist, or the operator does not start: remove a namespace here before you delete it.
watchNamespaces: []

signer:
  # Sign the certificates that Pods project from raftsman.dev/client (Kubernetes 1.37 and later). This needs a ClusterRole. If
  # false, the operator writes a Secret for each entry of spec.access. auto means true unless watchNamespaces is set.
  enabled: auto

rbac:
  # Create the roles and their bindings. If false, you must create them yourself.
  create: true
  # Add permissions for RaftClusters to the default roles view, edit and admin.
  aggregate: true

serviceAccount:
  # Create the operator's ServiceAccount.
  create: true
  # Its name; empty means the name of the release's objects.
  name: ""
  # Its annotations.
  annotations: {}

operator:
  # Number of RaftClusters that are reconciled concurrently.
  concurrency: 4
  # Log level: debug, info, warn or error.
  logLevel: info
  # Interval at which the status of the members is polled while no operation is in progress, as a Go duration.
  pollInterval: 10s
  # Create a NetworkPolicy for each RaftCluster (see its spec.networkPolicy). If false, the operator deletes its policies.
  networkPolicies: true
  # Further flags of `raftsman-operator`, for example ["--leader-elect=false"].
  extraArgs: []

metrics:
  # Serve the operator's metrics at /metrics: over TLS, to users who have the ClusterRole NAME-metrics-reader.
  enabled: true
  # The port on which they are served.
  port: 8080
  # Serve them in plain text to every client instead.
  insecure: false
  # A Secret with ca.crt, tls.crt and tls.key for the host NAME.NAMESPACE.svc. Empty means a self-signed certificate, which the
  # ServiceMonitor cannot verify.
  tlsSecret: ""
  # Create the ClusterRoles for the metrics even with watchNamespaces. Without them the operator cannot check tokens, and
  # rejects all requests for metrics.
  clusterRoles: false
  serviceMonitor:
    # Create a ServiceMonitor (needs the CRDs of the Prometheus operator), and a ServiceAccount with a token for it.
    enabled: false
    # The scrape interval.
    interval: 30s
    # Labels of the ServiceMonitor, if your Prometheus selects ServiceMonitors by labels.
    labels: {}
  podMonitor:
    # Make the operator create a PodMonitor for each RaftCluster (needs the CRDs of the Prometheus operator). It scrapes the
    # members with the cluster's certificate, as the job etcd/NAMESPACE/NAME. If false, the operator deletes its PodMonitors.
    enabled: false
    # The scrape interval.
    interval: 30s
    # Labels of the PodMonitors, if your Prometheus selects PodMonitors by labels.
    labels: {}
    # Further relabelings of the members' targets. Do not add labels whose values differ between the members of a cluster.
    relabelings: []
  prometheusRule:
    # Create a PrometheusRule with the alerts (needs the CRDs of the Prometheus operator).
    enabled: false
    # Labels of the PrometheusRule, if your Prometheus selects rules by labels.
    labels: {}
    # Further labels of every alert, for example to route it.
    alertLabels: {}
    # Names of alerts to leave out.
    disabled: []
    # Where docs/guides/runbooks.md is published. Each alert links to its section; if empty, the alerts have no link.
    runbookURL: ""
  dashboards:
    # Create a ConfigMap with two dashboards for the sidecar of Grafana.
    enabled: false
    # Its namespace; empty means the namespace of the release.
    namespace: ""
    # The labels by which the sidecar finds it.
    labels: {grafana_dashboard: "1"}
    # Its annotations, for example to choose a folder.
    annotations: {}

# Further environment variables of the operator's container, as in a Pod.
extraEnv: []

# Resources of the operator's container.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# Additional labels on the operator's Pods.
podLabels: {}
# Annotations on the operator's Pods.
podAnnotations: {}
# Security context of the operator's Pods. Together with securityContext it meets the restricted Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
# Security context of the operator's container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Labels of the nodes on which the operator may run.
nodeSelector: {}
# Tolerations of the operator's Pods.
tolerations: []
# Affinity of the operator's Pods.
affinity: {}
# Topology spread constraints of the operator's Pods.
topologySpreadConstraints: []
# Priority class of the operator's Pods.
priorityClassName: ""
