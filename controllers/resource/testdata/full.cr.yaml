apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: full
  namespace: prod
  uid: 00000000-0000-0000-0000-000000000002
spec:
  replicas: 5
  image: registry.example/raftsman:1.2.3
  imagePullPolicy: Always
  imagePullSecrets:
    - name: pull
  electionTimeout: 2s
  heartbeatInterval: 200ms
  terminationGracePeriodSeconds: 60
  storage:
    size: 20Gi
    storageClassName: fast
    accessMode: ReadWriteOncePod
    retention:
      whenDeleted: Delete
      whenScaled: Retain
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 2Gi}
  labels: {team: blue}
  annotations: {note: "yes"}
  nodeSelector: {disk: fast}
  tolerations:
    - key: dedicated
      operator: Equal
      value: kv
      effect: NoSchedule
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {raftsman.dev/cluster: full}
  priorityClassName: high
  podSecurityContext:
    runAsNonRoot: true
  securityContext:
    allowPrivilegeEscalation: false
  autoCompaction:
    revisions: 10000
  requestLimits: {maxSize: 10Mi, maxTxnOperations: 1024}
  watchProgressNotifyInterval: 5s
  disruptionBudget: {enabled: false}
  service:
    type: LoadBalancer
    annotations: {cloud.example/internal: "true"}
    loadBalancerSourceRanges: [10.0.0.0/8]
    ipFamilyPolicy: PreferDualStack
  networkPolicy:
    clients: [{podSelector: {matchLabels: {app: shop}}}]
    metrics: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
