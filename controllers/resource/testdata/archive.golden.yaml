---
apiVersion: v1
kind: Service
metadata:
  annotations:
    raftsman.dev/applied: a035c91a44be202c
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive-peer
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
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
    raftsman.dev/cluster: archive
status:
  loadBalancer: {}
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    raftsman.dev/applied: 8d4fb89f68044e56
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
spec:
  ipFamilyPolicy: SingleStack
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  selector:
    raftsman.dev/cluster: archive
  type: ClusterIP
status:
  loadBalancer: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  annotations:
    raftsman.dev/applied: 14ec0be9a174d78c
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
spec:
  minAvailable: 1
  selector:
    matchLabels:
      raftsman.dev/cluster: archive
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
    raftsman.dev/applied: aa85a2b0b2788319
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 2
  selector:
    matchLabels:
      raftsman.dev/cluster: archive
  serviceName: archive-peer
  template:
    metadata:
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/instance: archive
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        app.kubernetes.io/version: 0.2.0
        raftsman.dev/cluster: archive
        team: blue
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: archive
                  raftsman.dev/cluster: archive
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
        - --initial-advertise-peer-urls=https://$(POD_NAME).archive-peer.$(POD_NAMESPACE).svc:2380
        - --advertise-client-urls=http://$(POD_NAME).archive-peer.$(POD_NAMESPACE).svc:2379
        - --discover=archive-peer.$(POD_NAMESPACE).svc:2380
        - --managed
        - --election-timeout=1s
        - --heartbeat-interval=100ms
        - --tls-dir=/etc/raftsman/tls
        - --archive=s3://backups/team/blue/default/archive?ca=%2Frun%2Fraftsman%2Fca-secret%2Fca.crt&credentials=%2Frun%2Fraftsman%2Fcredentials-secret&endpoint=https%3A%2F%2Fs3.example%3A9000&kmsKeyID=arn%3Aaws%3Akms%3Aeu-1%3A111122223333%3Akey%2Fbackups&lockDays=30&lockMode=compliance&pathStyle=true&region=eu-1&sse=aws%3Akms
        - --archive-interval=5s
        - --archive-signing-key=/run/raftsman/signing-secret/signing.key
        - --archive-recipient=age1first
        - --archive-recipient=age1second
        - --abandoned-clusters=00000000000000c0,00000000000000c1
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
        - name: HTTPS_PROXY
          value: http://proxy:3128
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
          limits:
            memory: 2Gi
          requests:
            cpu: 100m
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
        - mountPath: /token
          name: token
        - mountPath: /var/lib/raftsman
          name: data
        - mountPath: /etc/raftsman/tls
          name: raftsman-tls
          readOnly: true
        - mountPath: /run/raftsman/credentials-secret
          name: raftsman-credentials-secret
          readOnly: true
        - mountPath: /run/raftsman/ca-secret
          name: raftsman-ca-secret
          readOnly: true
        - mountPath: /run/raftsman/signing-secret
          name: raftsman-signing-secret
          readOnly: true
      - image: logs
        name: logs
        resources: {}
        volumeMounts:
        - mountPath: /buffer
          name: buffer
      enableServiceLinks: false
      nodeSelector:
        pool: storage
      priorityClassName: high
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: cloud-identity
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: archive
            raftsman.dev/cluster: archive
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - emptyDir: {}
        name: buffer
      - name: token
        secret:
          secretName: token
      - name: raftsman-tls
        secret:
          defaultMode: 292
          secretName: archive-member
      - name: raftsman-credentials-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: s3
      - name: raftsman-ca-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: s3-ca
      - name: raftsman-signing-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: archive-backup-signing
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/cluster: archive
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
    raftsman.dev/applied: 7fc5dcecd8d27934
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive-member
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          raftsman.dev/cluster: archive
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
      raftsman.dev/cluster: archive
  policyTypes:
  - Ingress
