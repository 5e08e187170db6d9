---
# Source: raftsman/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: keeper
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: raftsman
      app.kubernetes.io/instance: raftsman
      app.kubernetes.io/component: operator
---
# Source: raftsman/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: keeper-account
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
  annotations:
    team: blue
---
# Source: raftsman/templates/servicemonitor.yaml
# Prometheus sends the token of this account, which can read only metrics, instead of its own.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: keeper-metrics-reader
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
automountServiceAccountToken: false
---
# Source: raftsman/templates/servicemonitor.yaml
apiVersion: v1
kind: Secret
metadata:
  name: keeper-metrics-reader
  namespace: raftsman-system
  # Kubernetes deletes this Secret if it is created before its ServiceAccount.
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
  annotations:
    argocd.argoproj.io/sync-wave: "1"
    kubernetes.io/service-account.name: keeper-metrics-reader
type: kubernetes.io/service-account-token
---
# Source: raftsman/templates/metrics-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: keeper-metrics-auth
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
rules:
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
# Source: raftsman/templates/metrics-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: keeper-metrics-reader
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
rules:
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: keeper
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
rules:
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims
  - pods
  - serviceaccounts
  - services
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - ""
  resources:
  - pods/log
  verbs:
  - get
- apiGroups:
  - ""
  resources:
  - pods/eviction
  verbs:
  - create
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - create
  - delete
  - get
  - list
  - update
  - watch
- apiGroups:
  - ""
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
  - update
- apiGroups:
  - apps
  resources:
  - statefulsets
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - create
  - delete
  - get
  - patch
- apiGroups:
  - monitoring.coreos.com
  resources:
  - podmonitors
  verbs:
  - create
  - delete
  - get
  - patch
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - raftsman.dev
  resources:
  - raftbackups
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- apiGroups:
  - raftsman.dev
  resources:
  - raftbackups/status
  - raftbackupschedules/status
  - raftclusters/finalizers
  - raftclusters/status
  verbs:
  - update
- apiGroups:
  - raftsman.dev
  resources:
  - raftbackupschedules
  verbs:
  - list
  - watch
- apiGroups:
  - raftsman.dev
  resources:
  - raftclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - get
  - list
- apiGroups:
  - ""
  resources:
  - persistentvolumes
  verbs:
  - get
- apiGroups:
  - storage.k8s.io
  resources:
  - storageclasses
  verbs:
  - get
---
# Source: raftsman/templates/signer.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: keeper-signer
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
rules:
- apiGroups:
  - certificates.k8s.io
  resources:
  - clustertrustbundles
  verbs:
  - create
  - delete
  - get
  - list
  - update
  - watch
- apiGroups:
  - certificates.k8s.io
  resources:
  - podcertificaterequests
  verbs:
  - list
  - watch
- apiGroups:
  - certificates.k8s.io
  resources:
  - podcertificaterequests/status
  verbs:
  - update
- apiGroups:
  - certificates.k8s.io
  resourceNames:
  - raftsman.dev/client
  resources:
  - signers
  verbs:
  - attest
  - sign
---
# Source: raftsman/templates/metrics-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: keeper-metrics-auth
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: keeper-metrics-auth
subjects:
  - kind: ServiceAccount
    name: keeper-account
    namespace: raftsman-system
---
# Source: raftsman/templates/metrics-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: keeper-metrics-reader
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: keeper-metrics-reader
subjects:
  - kind: ServiceAccount
    name: keeper-metrics-reader
    namespace: raftsman-system
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: keeper
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: keeper
subjects:
  - kind: ServiceAccount
    name: keeper-account
    namespace: raftsman-system
---
# Source: raftsman/templates/signer.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: keeper-signer
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: keeper-signer
subjects:
  - kind: ServiceAccount
    name: keeper-account
    namespace: raftsman-system
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: keeper-lease
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
rules:
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - create
  - delete
  - get
  - list
  - update
- apiGroups:
  - ""
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
  - update
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - get
  - update
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: keeper-lease
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: keeper-lease
subjects:
  - kind: ServiceAccount
    name: keeper-account
    namespace: raftsman-system
---
# Source: raftsman/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: keeper
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
spec:
  selector:
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/component: operator
  ports:
    - name: health
      port: 8081
      targetPort: health
    - name: metrics
      port: 9090
      targetPort: metrics
---
# Source: raftsman/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: keeper
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: raftsman
      app.kubernetes.io/instance: raftsman
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: raftsman
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        app.kubernetes.io/version: 0.4.0
        helm.sh/chart: raftsman-0.4.0
        raftsman.dev/auxiliary: operator
        team: blue
      annotations:
        note: hello
    spec:
      serviceAccountName: keeper-account
      imagePullSecrets:
        - name: registry
      priorityClassName: high
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 15
      containers:
        - name: operator
          image: "localhost/raftsman:v9"
          imagePullPolicy: Always
          command: [/raftsman-operator]
          args:
            - --leader-elect
            - --lease-name=keeper
            - --health-address=:8081
            - --metrics-address=:9090
            - --metrics-cert-dir=/etc/raftsman/metrics
            - --pod-monitors
            - --pod-monitor-interval=15s
            - "--pod-monitor-labels=release=prometheus"
            - "--pod-monitor-relabelings=[{\"action\":\"labeldrop\",\"regex\":\"container\"}]"
            - --concurrency=8
            - --log-level=debug
            - --poll-interval=30s
            - --signer=true
            - --member-image-pull-secrets=registry
            - "--leader-elect=false"
          env:
            - name: RAFTSMAN_MEMBER_IMAGE
              value: "localhost/raftsman:v9"
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: TZ
              value: UTC
          ports:
            - name: health
              containerPort: 8081
            - name: metrics
              containerPort: 9090
          # On a busy node the operator responds slowly, and a restart would only add load. It is therefore restarted
          # only if it has not started after five minutes, or has not responded for two.
          startupProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: metrics-tls, mountPath: /etc/raftsman/metrics, readOnly: true}
      volumes:
        - name: metrics-tls
          secret: {secretName: "keeper-tls"}
      nodeSelector:
        disk: fast
      tolerations:
        - key: dedicated
          operator: Exists
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: []
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: zone
          whenUnsatisfiable: ScheduleAnyway
---
# Source: raftsman/templates/servicemonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: keeper
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: raftsman
      app.kubernetes.io/instance: raftsman
      app.kubernetes.io/component: operator
  endpoints:
    - port: metrics
      # The label namespace of a series is its RaftCluster's namespace, not the operator's.
      honorLabels: true
      interval: 15s
      scheme: https
      authorization:
        credentials: {name: keeper-metrics-reader, key: token}
      tlsConfig:
        serverName: keeper.raftsman-system.svc
        ca:
          secret: {name: "keeper-tls", key: ca.crt}
---
# Source: raftsman/templates/tests/ready.yaml
# helm test: the operator answers through its Service that it is ready.
apiVersion: v1
kind: Pod
metadata:
  name: keeper-test-ready
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/name: raftsman-test
    raftsman.dev/auxiliary: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  imagePullSecrets:
    - name: registry
  securityContext:
    fsGroup: 65532
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: ready
      image: "localhost/raftsman:v9"
      imagePullPolicy: Always
      command: [/raftsman-operator]
      args: [probe, "http://keeper.raftsman-system.svc:8081/readyz", --timeout=30s]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {cpu: 500m, memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
  nodeSelector:
    disk: fast
  tolerations:
    - key: dedicated
      operator: Exists
