---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    raftsman.dev/applied: f1728734b961a84b
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: demo
  name: demo-member
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: demo
    uid: 00000000-0000-0000-0000-000000000001
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    raftsman.dev/applied: 0325cd4ed79efd36
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: demo
  name: demo-peer
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: demo
    uid: 00000000-0000-0000-0000-000000000001
spec:
  clusterIP: None
  ipFamilyPolicy: SingleStack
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
    raftsman.dev/cluster: demo
status:
  loadBalancer: {}
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    raftsman.dev/applied: 69c9419292fa2f8f
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: demo
  name: demo
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: demo
    uid: 00000000-0000-0000-0000-000000000001
spec:
  ipFamilyPolicy: SingleStack
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  selector:
    raftsman.dev/cluster: demo
  type: ClusterIP
status:
  loadBalancer: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  annotations:
    raftsman.dev/applied: e257ebb93ad8125e
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: demo
  name: demo
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: demo
    uid: 00000000-0000-0000-0000-000000000001
spec:
  minAvailable: 1
  selector:
    matchLabels:
      raftsman.dev/cluster: demo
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
    raftsman.dev/applied: 84e4ba270d445f86
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: demo
  name: demo
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: demo
    uid: 00000000-0000-0000-0000-000000000001
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 2
  selector:
    matchLabels:
      raftsman.dev/cluster: demo
  serviceName: demo-peer
  template:
    metadata:
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/instance: demo
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        app.kubernetes.io/version: 0.2.0
        raftsman.dev/cluster: demo
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: demo
                  raftsman.dev/cluster: demo
              topologyKey: topology.kubernetes.io/zone
            weight: 100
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
        - --initial-advertise-peer-urls=https://$(POD_NAME).demo-peer.$(POD_NAMESPACE).svc:2380
        - --advertise-client-urls=http://$(POD_NAME).demo-peer.$(POD_NAMESPACE).svc:2379
        - --discover=demo-peer.$(POD_NAMESPACE).svc:2380
        - --managed
        - --election-timeout=1s
        - --heartbeat-interval=100ms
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
        image: localhost/raftsman:0.2.0
        imagePullPolicy: IfNotPresent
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
          requests:
            cpu: 100m
            memory: 128Mi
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
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: demo-member
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: demo
            raftsman.dev/cluster: demo
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: raftsman-tls
        secret:
          defaultMode: 292
          secretName: demo-member
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/cluster: demo
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Gi
    status: {}
status:
  availableReplicas: 0
  replicas: 0
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    raftsman.dev/applied: 8b7962111a3d5a7d
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: demo
  name: demo-member
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: demo
    uid: 00000000-0000-0000-0000-000000000001
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          raftsman.dev/cluster: demo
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
  - ports:
    - port: 2379
      protocol: TCP
  - ports:
    - port: 2381
      protocol: TCP
  podSelector:
    matchLabels:
      raftsman.dev/cluster: demo
  policyTypes:
  - Ingress
