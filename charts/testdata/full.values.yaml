replicas: 2
image: {tag: v9, pullPolicy: Always}
imagePullSecrets: [{name: registry}]
fullnameOverride: keeper
rbac: {aggregate: false}
serviceAccount: {name: keeper-account, annotations: {team: blue}}
operator: {concurrency: 8, logLevel: debug, pollInterval: 30s, networkPolicies: false, extraArgs: [--leader-elect=false]}
metrics:
  port: 9090
  tlsSecret: keeper-tls
  serviceMonitor: {enabled: true, interval: 15s, labels: {release: prometheus}}
  podMonitor: {enabled: true, interval: 15s, labels: {release: prometheus}, relabelings: [{action: labeldrop, regex: container}]}
podLabels: {team: blue}
podAnnotations: {note: hello}
nodeSelector: {disk: fast}
tolerations: [{key: dedicated, operator: Exists}]
affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: []}}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
priorityClassName: high
podDisruptionBudget: {enabled: true}
extraEnv: [{name: TZ, value: UTC}]
