# Number of operator replicas. Leader election ensures that only one replica is active. A second replica speeds up failover.
replicas: 1

podDisruptionBudget:
  # Create a PodDisruptionBudget for the operator Pods, which is useful if you run multiple replicas. The budget defaults to
  # maxUnavailable: 1. To override the default, set either minAvailable or maxUnavailable here.
  enabled: false

# Global values, which a parent chart shares with its dependencies. This chart only uses global.imageRegistry.
global:
  # Overrides the registry in image.repository, for example to use a mirror.
  imageRegistry: ""

image:
  # Operator image, in the format REGISTRY/REPOSITORY. This value is required, and is already set in released charts. To build
  # your own image, see docs/guides/install.md. RaftClusters that do not set spec.image also use this image, so any image
  # change, including a chart upgrade, triggers a rolling update of those clusters. Other clusters are not restarted.
  repository: ""
  # Image tag. Defaults to the chart's appVersion.
  tag: ""
  # Image digest, in the format sha256:HEX. If you pin the image by digest, the tag must still specify the image's version,
  # because the operator uses the tag to validate upgrades.
  digest: ""
  # Pull policy for the operator image: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Pull secrets for the operator image, each in the format {name: NAME}. If a RaftCluster does not specify its own pull secrets,
# its new member Pods also use this list, so create Secrets with the same names in that RaftCluster's namespace.
imagePullSecrets: []

# Overrides the chart name in the generated object names.
nameOverride: ""
# Overrides the full name that is used for the chart's objects.
fullnameOverride: ""

# Metadata for all objects in this chart, and for objects that the operator creates outside the RaftCluster namespaces. For
# objects that belong to a RaftCluster, use spec.commonMetadata in that RaftCluster instead.
commonMetadata:
  # Additional labels for these objects.
  labels: {}
  # Additional annotations for these objects.
  annotations: {}

crds:
  # Install and upgrade the three CRDs as part of the release.
  enabled: true
  # Keep the CRDs, and therefore all RaftClusters, when the release is uninstalled. This also prevents Argo CD and Flux from
  # deleting the CRDs.
  keep: true

# Namespaces in which the operator manages RaftClusters. If the list is empty, the operator watches all namespaces and uses a
# ClusterRole. Otherwise, it gets a Role in each listed namespace and in its own namespace (see also signer.enabled and
# metrics.clusterRoles). In both cases, the permissions include reading Secrets. The operator does not start if a listed
# namespace is missing, so remove a namespace from this list before you delete it.
watchNamespaces: []

signer:
  # Run the raftsman.dev/client signer, which issues client certificates for projected Pod volumes. Requires Kubernetes 1.37 or
  # later and a ClusterRole. If false, the operator creates a Secret for each entry in spec.access instead. If auto, the signer
  # is enabled unless watchNamespaces is set.
  enabled: auto

rbac:
  # Create the RBAC roles and role bindings. If false, you must create them yourself.
  create: true
  # Add RaftCluster permissions to the built-in view, edit and admin roles.
  aggregate: true

serviceAccount:
  # Create the operator's ServiceAccount.
  create: true
  # Name of the ServiceAccount. Defaults to the full name that is used for the chart's other objects.
  name: ""
  # Annotations for the ServiceAccount.
  annotations: {}

operator:
  # Number of RaftClusters that are reconciled concurrently.
  concurrency: 4
  # Log level: debug, info, warn or error.
  logLevel: info
  # How often the operator polls the member status while no operation is in progress, as a Go duration.
  pollInterval: 10s
  # Create a NetworkPolicy for each RaftCluster, as configured in spec.networkPolicy. If false, the operator deletes the
  # policies that it has created.
  networkPolicies: true
  # Additional command-line flags for `raftsman-operator`, for example ["--leader-elect=false"].
  extraArgs: []

metrics:
  # Serve the operator's metrics at /metrics. The endpoint uses TLS, and clients need the NAME-metrics-reader ClusterRole.
  enabled: true
  # Port for the metrics endpoint.
  port: 8080
  # Serve the metrics over plain HTTP, without authentication.
  insecure: false
  # Name of a Secret that contains ca.crt, tls.crt and tls.key for the hostname NAME.NAMESPACE.svc. If empty, the operator uses
  # a self-signed certificate, which the ServiceMonitor cannot verify.
  tlsSecret: ""
  # Create the ClusterRoles for metrics authentication even if watchNamespaces is set. Without these roles, the operator cannot
  # verify tokens, and rejects all metrics requests.
  clusterRoles: false
  serviceMonitor:
    # Create a ServiceMonitor for the operator, along with a ServiceAccount and token for scraping. Requires the Prometheus
    # Operator CRDs.
    enabled: false
    # The scrape interval.
    interval: 30s
    # Labels for the ServiceMonitor. Set these if your Prometheus selects ServiceMonitors by label.
    labels: {}
  podMonitor:
    # Have the operator create a PodMonitor for each RaftCluster. Requires the Prometheus Operator CRDs. Prometheus scrapes the
    # members using the cluster's certificate, with the job label etcd/NAMESPACE/NAME. If false, the operator deletes the
    # PodMonitors that it has created.
    enabled: false
    # The scrape interval.
    interval: 30s
    # Labels for the PodMonitors. Set these if your Prometheus selects PodMonitors by label.
    labels: {}
    # Additional relabeling rules for the member targets. Do not add labels whose values differ between members of the same
    # cluster.
    relabelings: []
  prometheusRule:
    # Create a PrometheusRule that contains the alerting rules. Requires the Prometheus Operator CRDs.
    enabled: false
    # Labels for the PrometheusRule. Set these if your Prometheus selects rules by label.
    labels: {}
    # Additional labels for every alert, for example for alert routing.
    alertLabels: {}
    # Names of the alerts to disable.
    disabled: []
    # URL at which docs/guides/runbooks.md is published. Each alert links to its section on that page. If empty, the alerts have
    # no runbook links.
    runbookURL: ""
  dashboards:
    # Create a ConfigMap that contains two dashboards for the Grafana sidecar to load.
    enabled: false
    # Namespace for the ConfigMap. Defaults to the release namespace.
    namespace: ""
    # Labels that the Grafana sidecar uses to discover the ConfigMap.
    labels: {grafana_dashboard: "1"}
    # Annotations for the ConfigMap, for example to select a Grafana folder.
    annotations: {}

# Additional environment variables for the operator container, in the same format as in a Pod spec.
extraEnv: []

# Resource requests and limits for the operator container.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# Additional labels for the operator Pods.
podLabels: {}
# Annotations for the operator Pods.
podAnnotations: {}
# Security context for the operator Pods. The defaults for this value and securityContext comply with the restricted Pod
# Security Standard. On OpenShift, the chart omits each ID that is 65532.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
# Security context for the operator container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Node selector for the operator Pods.
nodeSelector: {}
# Tolerations for the operator Pods.
tolerations: []
# Affinity rules for the operator Pods.
affinity: {}
# Topology spread constraints for the operator Pods.
topologySpreadConstraints: []
# Priority class for the operator Pods.
priorityClassName: ""
