---
# Source: raftsman/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftsman
  namespace: raftsman-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
---
# Source: raftsman/templates/metrics-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-metrics-auth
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
  name: raftsman-metrics-reader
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
  name: raftsman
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
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-edit
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [raftsman.dev]
    resources: [raftclusters, raftclusters/scale, raftbackups, raftbackupschedules]
    verbs: [create, delete, deletecollection, patch, update]
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-view
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: raftsman
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: raftsman-0.4.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [raftsman.dev]
    resources: [raftclusters, raftclusters/status, raftclusters/scale, raftbackups, raftbackupschedules]
    verbs: [get, list, watch]
---
# Source: raftsman/templates/signer.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-signer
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
  name: raftsman-metrics-auth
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
  name: raftsman-metrics-auth
subjects:
  - kind: ServiceAccount
    name: raftsman
    namespace: raftsman-system
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: raftsman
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
  name: raftsman
subjects:
  - kind: ServiceAccount
    name: raftsman
    namespace: raftsman-system
---
# Source: raftsman/templates/signer.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: raftsman-signer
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
  name: raftsman-signer
subjects:
  - kind: ServiceAccount
    name: raftsman
    namespace: raftsman-system
---
# Source: raftsman/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftsman-lease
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
  name: raftsman-lease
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
  name: raftsman-lease
subjects:
  - kind: ServiceAccount
    name: raftsman
    namespace: raftsman-system
---
# Source: raftsman/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: raftsman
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
      port: 8080
      targetPort: metrics
---
# Source: raftsman/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raftsman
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
  replicas: 1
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
    spec:
      serviceAccountName: raftsman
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
          image: "localhost/raftsman:0.4.0"
          imagePullPolicy: IfNotPresent
          command: [/raftsman-operator]
          args:
            - --leader-elect
            - --lease-name=raftsman
            - --health-address=:8081
            - --metrics-address=:8080
            - --network-policies
            - --concurrency=4
            - --log-level=info
            - --poll-interval=10s
            - --signer=true
          env:
            - name: RAFTSMAN_MEMBER_IMAGE
              value: "localhost/raftsman:0.4.0"
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: health
              containerPort: 8081
            - name: metrics
              containerPort: 8080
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
---
# Source: raftsman/templates/tests/ready.yaml
# helm test: the operator answers through its Service that it is ready.
apiVersion: v1
kind: Pod
metadata:
  name: raftsman-test-ready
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
  securityContext:
    fsGroup: 65532
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: ready
      image: "localhost/raftsman:0.4.0"
      imagePullPolicy: IfNotPresent
      command: [/raftsman-operator]
      args: [probe, "http://raftsman.raftsman-system.svc:8081/readyz", --timeout=30s]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {cpu: 500m, memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
