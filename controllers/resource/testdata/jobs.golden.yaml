---
metadata:
  labels:
    app.kubernetes.io/component: job
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive-restore
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
spec:
  activeDeadlineSeconds: 600
  backoffLimit: 3
  podFailurePolicy:
    rules:
    - action: Ignore
      onPodConditions:
      - status: "True"
        type: DisruptionTarget
  podReplacementPolicy: Failed
  template:
    metadata:
      annotations:
        raftsman.dev/trusted-keys: |
          -----BEGIN PUBLIC KEY-----
          MCowBQYDK2VwAyEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
          -----END PUBLIC KEY-----
          -----BEGIN PUBLIC KEY-----
          MCowBQYDK2VwAyEABBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA=
          -----END PUBLIC KEY-----
        sidecar.istio.io/inject: "false"
      labels:
        app.kubernetes.io/component: job
        app.kubernetes.io/instance: archive.job
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman-job
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/auxiliary: job
        raftsman.dev/job-of: archive
        team: blue
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - restore
        - --initial-advertise-peer-urls=https://archive-0.archive-peer.default.svc:2380
        - --cluster-id=00000000000000c2
        - --result-file=/dev/termination-log
        - --data-dir=/run/raftsman/data
        - --name=archive-0
        - --managed
        - --download-dir=$(TMPDIR)
        - --from=/run/raftsman/backups/team/blue
        - --from-cluster=
        - --branch=00000000000000c1-2
        - --backup=
        - --file=
        - --time=2026-12-24T14:05:00Z
        - --revision=0
        - --keep-revision=false
        - --skip-hash-check=false
        - --identity=/run/raftsman/identity-secret/identity
        - --public-key=/run/raftsman/public-keys/keys.pem
        env:
        - name: HTTPS_PROXY
          value: http://proxy:3128
        - name: TMPDIR
          value: /run/raftsman/scratch
        image: localhost/raftsman:0.2.0
        imagePullPolicy: Always
        name: raftsman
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
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /token
          name: token
        - mountPath: /run/raftsman/scratch
          name: raftsman-scratch
        - mountPath: /run/raftsman/data
          name: raftsman-data
        - mountPath: /run/raftsman/backups
          name: raftsman-backups
          readOnly: true
        - mountPath: /run/raftsman/identity-secret
          name: raftsman-identity-secret
          readOnly: true
        - mountPath: /run/raftsman/public-keys
          name: raftsman-public-keys
          readOnly: true
      enableServiceLinks: false
      nodeSelector:
        pool: storage
      priorityClassName: high
      readinessGates:
      - conditionType: raftsman.dev/never-ready
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: cloud-identity
      terminationGracePeriodSeconds: 30
      volumes:
      - name: token
        secret:
          secretName: token
      - emptyDir: {}
        name: raftsman-scratch
      - name: raftsman-data
        persistentVolumeClaim:
          claimName: data-archive-0
      - name: raftsman-backups
        persistentVolumeClaim:
          claimName: old-backups
      - name: raftsman-identity-secret
        secret:
          defaultMode: 292
          secretName: keys
      - downwardAPI:
          items:
          - fieldRef:
              fieldPath: metadata.annotations['raftsman.dev/trusted-keys']
            path: keys.pem
        name: raftsman-public-keys
status: {}
---
metadata:
  labels:
    app.kubernetes.io/component: job
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: archive-recovery
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    blockOwnerDeletion: true
    controller: true
    kind: RaftCluster
    name: archive
    uid: 00000000-0000-0000-0000-000000000003
spec:
  backoffLimit: 3
  podFailurePolicy:
    rules:
    - action: Ignore
      onPodConditions:
      - status: "True"
        type: DisruptionTarget
  podReplacementPolicy: Failed
  template:
    metadata:
      annotations:
        sidecar.istio.io/inject: "false"
      labels:
        app.kubernetes.io/component: job
        app.kubernetes.io/instance: archive.job
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman-job
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/auxiliary: job
        raftsman.dev/job-of: archive
        team: blue
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - new-cluster
        - --initial-advertise-peer-urls=https://archive-1.archive-peer.default.svc:2380
        - --cluster-id=00000000000000c3
        - --result-file=/dev/termination-log
        - --data-dir=/run/raftsman/data
        - --member-id=00000000000000a1
        env:
        - name: HTTPS_PROXY
          value: http://proxy:3128
        - name: TMPDIR
          value: /run/raftsman/scratch
        image: localhost/raftsman:0.2.0
        imagePullPolicy: Always
        name: raftsman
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
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /token
          name: token
        - mountPath: /run/raftsman/scratch
          name: raftsman-scratch
        - mountPath: /run/raftsman/data
          name: raftsman-data
      enableServiceLinks: false
      nodeSelector:
        pool: storage
      priorityClassName: high
      readinessGates:
      - conditionType: raftsman.dev/never-ready
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: cloud-identity
      terminationGracePeriodSeconds: 30
      volumes:
      - name: token
        secret:
          secretName: token
      - emptyDir: {}
        name: raftsman-scratch
      - name: raftsman-data
        persistentVolumeClaim:
          claimName: data-archive-1
status: {}
---
metadata:
  annotations:
    raftsman.dev/public-key: MCowBQYDK2VwAyEACCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCA=
  labels:
    app.kubernetes.io/component: job
    app.kubernetes.io/instance: archive
    app.kubernetes.io/managed-by: raftsman-operator
    app.kubernetes.io/name: raftsman
    app.kubernetes.io/part-of: raftsman
    raftsman.dev/cluster: archive
  name: daily-20261224030000-backup
  namespace: default
  ownerReferences:
  - apiVersion: raftsman.dev/v1beta1
    controller: true
    kind: RaftBackup
    name: daily-20261224030000
    uid: 00000000-0000-0000-0000-000000000004
spec:
  backoffLimit: 3
  podFailurePolicy:
    rules:
    - action: Ignore
      onPodConditions:
      - status: "True"
        type: DisruptionTarget
  podReplacementPolicy: Failed
  template:
    metadata:
      annotations:
        sidecar.istio.io/inject: "false"
      labels:
        app.kubernetes.io/component: job
        app.kubernetes.io/instance: archive.job
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman-job
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/auxiliary: job
        raftsman.dev/job-of: archive
        team: blue
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - backup
        - create
        - --name=daily-20261224030000
        - --request-id=00000000-0000-0000-0000-000000000004
        - --result-file=/dev/termination-log
        - --to=s3://backups/team/blue/default/archive?ca=%2Frun%2Fraftsman%2Fca-secret%2Fca.crt&credentials=%2Frun%2Fraftsman%2Fcredentials-secret&endpoint=https%3A%2F%2Fs3.example%3A9000&kmsKeyID=arn%3Aaws%3Akms%3Aeu-1%3A111122223333%3Akey%2Fbackups&lockDays=30&lockMode=compliance&pathStyle=true&region=eu-1&sse=aws%3Akms
        - --signing-key=/run/raftsman/signing-secret/signing.key
        - --cacert=/run/raftsman/client-secret/ca.crt
        - --cert=/run/raftsman/client-secret/tls.crt
        - --key=/run/raftsman/client-secret/tls.key
        - --endpoints=https://archive-0.archive-peer.default.svc:2379,https://archive-1.archive-peer.default.svc:2379
        - --recipient=age1first
        - --recipient=age1second
        - --bytes-per-second=4294967296
        - --verify
        - --identity=/run/raftsman/identity-secret/identity
        - --schedule=daily
        - --keep=7
        - --keep-for=720h0m0s
        - --start-before=2026-12-24T15:00:00Z
        env:
        - name: HTTPS_PROXY
          value: http://proxy:3128
        - name: TMPDIR
          value: /run/raftsman/scratch
        image: localhost/raftsman:0.2.0
        imagePullPolicy: Always
        name: raftsman
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: 100m
            ephemeral-storage: 256Mi
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /token
          name: token
        - mountPath: /run/raftsman/scratch
          name: raftsman-scratch
        - mountPath: /run/raftsman/credentials-secret
          name: raftsman-credentials-secret
          readOnly: true
        - mountPath: /run/raftsman/ca-secret
          name: raftsman-ca-secret
          readOnly: true
        - mountPath: /run/raftsman/signing-secret
          name: raftsman-signing-secret
          readOnly: true
        - mountPath: /run/raftsman/client-secret
          name: raftsman-client-secret
          readOnly: true
        - mountPath: /run/raftsman/identity-secret
          name: raftsman-identity-secret
          readOnly: true
      enableServiceLinks: false
      nodeSelector:
        pool: batch
      readinessGates:
      - conditionType: raftsman.dev/never-ready
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: cloud-identity
      terminationGracePeriodSeconds: 30
      volumes:
      - name: token
        secret:
          secretName: token
      - emptyDir: {}
        name: raftsman-scratch
      - name: raftsman-credentials-secret
        secret:
          defaultMode: 292
          secretName: s3
      - name: raftsman-ca-secret
        secret:
          defaultMode: 292
          secretName: s3-ca
      - name: raftsman-signing-secret
        secret:
          defaultMode: 292
          secretName: archive-backup-signing
      - name: raftsman-client-secret
        secret:
          defaultMode: 292
          secretName: archive-client
      - name: raftsman-identity-secret
        secret:
          defaultMode: 292
          secretName: keys
status: {}
