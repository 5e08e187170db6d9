---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    cloud.example/role: backups
    raftsman.dev/applied: f9d183aa016ed07f
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: full
  name: full-member
  namespace: prod
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: full
    uid: 00000000-0000-0000-0000-000000000002
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    raftsman.dev/applied: 2b4ae478fb3061a0
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: full
  name: full-peer
  namespace: prod
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: full
    uid: 00000000-0000-0000-0000-000000000002
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  - name: peer
    port: 2380
    protocol: TCP
    targetPort: peer
  - name: metrics
    port: 2381
    protocol: TCP
    targetPort: metrics
  - name: admin
    port: 2382
    protocol: TCP
    targetPort: admin
  publishNotReadyAddresses: true
  selector:
    raftsman.dev/cluster: full
status:
  loadBalancer: {}
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    cloud.example/internal: "true"
    raftsman.dev/applied: e1bda05312372375
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    exposed: "true"
    raftsman.dev/cluster: full
  name: full
  namespace: prod
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: full
    uid: 00000000-0000-0000-0000-000000000002
spec:
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  selector:
    raftsman.dev/cluster: full
  trafficDistribution: PreferClose
  type: LoadBalancer
status:
  loadBalancer: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  annotations:
    raftsman.dev/applied: ac2d8ff366027a42
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: full
  name: full
  namespace: prod
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: full
    uid: 00000000-0000-0000-0000-000000000002
spec:
  maxUnavailable: 1
status:
  currentHealthy: 0
  desiredHealthy: 0
  disruptionsAllowed: 0
  expectedPods: 0
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    raftsman.dev/applied: fc96680c2f4307f3
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: full
  name: full
  namespace: prod
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: full
    uid: 00000000-0000-0000-0000-000000000002
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 2
  selector:
    matchLabels:
      raftsman.dev/cluster: full
  serviceName: full-peer
  template:
    metadata:
      annotations:
        note: "yes"
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/instance: full
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        app.kubernetes.io/version: 1.2.3
        raftsman.dev/cluster: full
        team: blue
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchExpressions:
              - key: raftsman.dev/auxiliary
                operator: DoesNotExist
              matchLabels:
                raftsman.dev/cluster: full
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - args:
        - node
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/raftsman
        - --listen-client-urls=https://0.0.0.0:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --listen-metrics-urls=https://0.0.0.0:2381
        - --listen-admin-urls=https://0.0.0.0:2382
        - --initial-advertise-peer-urls=https://$(POD_NAME).full-peer.$(POD_NAMESPACE).svc:2380
        - --advertise-client-urls=http://$(POD_NAME).full-peer.$(POD_NAMESPACE).svc:2379
        - --discover=full-peer.$(POD_NAMESPACE).svc:2380
        - --managed
        - --election-timeout=2s
        - --heartbeat-interval=200ms
        - --auto-compaction-mode=revision
        - --auto-compaction-retention=10000
        - --watch-progress-notify-interval=5s
        - --max-request-bytes=10485760
        - --max-txn-ops=1024
        - --max-txn-work=5000000
        - --max-leases=500000
        - --tls-min-version=TLS1.2
        - --log-level=debug
        - --audit-writes
        - --tls-dir=/etc/raftsman/tls
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.namespace
        image: registry.example/raftsman:1.2.3
        imagePullPolicy: Always
        livenessProbe:
          failureThreshold: 3
          httpGet:
            path: /livez
            port: metrics
            scheme: HTTPS
          periodSeconds: 10
          successThreshold: 1
          timeoutSeconds: 2
        name: member
        ports:
        - containerPort: 2379
          name: client
          protocol: TCP
        - containerPort: 2380
          name: peer
          protocol: TCP
        - containerPort: 2381
          name: metrics
          protocol: TCP
        - containerPort: 2382
          name: admin
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: metrics
            scheme: HTTPS
          periodSeconds: 1
          successThreshold: 1
          timeoutSeconds: 2
        resizePolicy:
        - resourceName: memory
          restartPolicy: RestartContainer
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: "1"
            memory: 1Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 600
          httpGet:
            path: /livez
            port: metrics
            scheme: HTTPS
          periodSeconds: 1
          successThreshold: 1
          timeoutSeconds: 2
        volumeMounts:
        - mountPath: /var/lib/raftsman
          name: data
        - mountPath: /etc/raftsman/tls
          name: raftsman-tls
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: pull
      nodeSelector:
        disk: fast
      priorityClassName: high
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: full-member
      terminationGracePeriodSeconds: 60
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: kv
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: full
            raftsman.dev/cluster: full
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: raftsman-tls
        secret:
          defaultMode: 292
          secretName: full-member
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - metadata:
      annotations:
        raftsman.dev/added-metadata: '{"labels":["snapshots"]}'
        raftsman.dev/requested-attributes-class: gold
        raftsman.dev/requested-storage-class: fast
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/cluster: full
        snapshots: daily
      name: data
    spec:
      accessModes:
      - ReadWriteOncePod
      resources:
        requests:
          storage: 20Gi
      storageClassName: fast
      volumeAttributesClassName: gold
    status: {}
status:
  availableReplicas: 0
  replicas: 0
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    raftsman.dev/applied: c5e77b0e44c1add6
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: full
  name: full-member
  namespace: prod
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: full
    uid: 00000000-0000-0000-0000-000000000002
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          raftsman.dev/cluster: full
    ports:
    - port: 2380
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: raftsman-system
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/name: raftsman
    ports:
    - port: 2382
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          app: shop
    ports:
    - port: 2379
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          raftsman.dev/job-of: full
    ports:
    - port: 2379
      protocol: TCP
    - port: 2381
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    ports:
    - port: 2381
      protocol: TCP
  podSelector:
    matchLabels:
      raftsman.dev/cluster: full
  policyTypes:
  - Ingress
