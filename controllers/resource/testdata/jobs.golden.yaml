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
      labels:
        app.kubernetes.io/component: job
        app.kubernetes.io/instance: archive
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/job-of: archive
        team: blue
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - restore
        - --advertise-peer=archive-0.archive-peer.default.svc:2380
        - --cluster-id=00000000000000c2
        - --result-file=/dev/termination-log
        - --data-dir=/mnt/data
        - --name=archive-0
        - --managed
        - --download-dir=$(TMPDIR)
        - --from=/mnt/backups/team/blue
        - --from-cluster=
        - --branch=00000000000000c1-2
        - --backup=
        - --file=
        - --time=2026-12-24T14:05:00Z
        - --revision=0
        - --keep-revision=false
        - --skip-hash-check=false
        - --identity=/mnt/identity-secret/identity
        - --public-key=/mnt/public-keys/keys.pem
        env:
        - name: TMPDIR
          value: /mnt/scratch
        image: raftsman.dev/raftsman:0.2.0
        imagePullPolicy: IfNotPresent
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
        - mountPath: /mnt/scratch
          name: scratch
        - mountPath: /mnt/data
          name: data
        - mountPath: /mnt/backups
          name: backups
          readOnly: true
        - mountPath: /mnt/identity-secret
          name: identity-secret
          readOnly: true
        - mountPath: /mnt/public-keys
          name: public-keys
          readOnly: true
      enableServiceLinks: false
      priorityClassName: high
      readinessGates:
      - conditionType: raftsman.dev/never-ready
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: archive-member
      terminationGracePeriodSeconds: 30
      volumes:
      - emptyDir: {}
        name: scratch
      - name: data
        persistentVolumeClaim:
          claimName: data-archive-0
      - name: backups
        persistentVolumeClaim:
          claimName: old-backups
      - name: identity-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: keys
      - downwardAPI:
          items:
          - fieldRef:
              fieldPath: metadata.annotations['raftsman.dev/trusted-keys']
            path: keys.pem
        name: public-keys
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
  podReplacementPolicy: Failed
  template:
    metadata:
      labels:
        app.kubernetes.io/component: job
        app.kubernetes.io/instance: archive
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
        raftsman.dev/job-of: archive
        team: blue
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - new-cluster
        - --advertise-peer=archive-1.archive-peer.default.svc:2380
        - --cluster-id=00000000000000c3
        - --result-file=/dev/termination-log
        - --data-dir=/mnt/data
        - --member-id=00000000000000a1
        env:
        - name: TMPDIR
          value: /mnt/scratch
        image: raftsman.dev/raftsman:0.2.0
        imagePullPolicy: IfNotPresent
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
        - mountPath: /mnt/scratch
          name: scratch
        - mountPath: /mnt/data
          name: data
      enableServiceLinks: false
      priorityClassName: high
      readinessGates:
      - conditionType: raftsman.dev/never-ready
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: archive-member
      terminationGracePeriodSeconds: 30
      volumes:
      - emptyDir: {}
        name: scratch
      - name: data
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
  podReplacementPolicy: Failed
  template:
    metadata:
      labels:
        app.kubernetes.io/component: job
        app.kubernetes.io/instance: archive
        app.kubernetes.io/managed-by: raftsman-operator
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/part-of: raftsman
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
        - --to=s3://backups/team/blue/default/archive?ca=%2Fmnt%2Fca-secret%2Fca.crt&credentials=%2Fmnt%2Fcredentials-secret&endpoint=https%3A%2F%2Fs3.example%3A9000&lockDays=30&lockMode=compliance&pathStyle=true&region=eu-1
        - --signing-key=/mnt/signing-secret/signing.key
        - --cacert=/mnt/client-secret/ca.crt
        - --cert=/mnt/client-secret/tls.crt
        - --key=/mnt/client-secret/tls.key
        - --endpoints=https://archive-0.archive-peer.default.svc:2379,https://archive-1.archive-peer.default.svc:2379
        - --recipient=age1first
        - --recipient=age1second
        - --bytes-per-second=4294967296
        - --verify
        - --identity=/mnt/identity-secret/identity
        - --schedule=daily
        - --keep=7
        - --keep-for=720h0m0s
        env:
        - name: TMPDIR
          value: /mnt/scratch
        image: raftsman.dev/raftsman:0.2.0
        imagePullPolicy: IfNotPresent
        name: raftsman
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /mnt/scratch
          name: scratch
        - mountPath: /mnt/credentials-secret
          name: credentials-secret
          readOnly: true
        - mountPath: /mnt/ca-secret
          name: ca-secret
          readOnly: true
        - mountPath: /mnt/signing-secret
          name: signing-secret
          readOnly: true
        - mountPath: /mnt/client-secret
          name: client-secret
          readOnly: true
        - mountPath: /mnt/identity-secret
          name: identity-secret
          readOnly: true
      enableServiceLinks: false
      readinessGates:
      - conditionType: raftsman.dev/never-ready
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: archive-member
      terminationGracePeriodSeconds: 30
      volumes:
      - emptyDir: {}
        name: scratch
      - name: credentials-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: s3
      - name: ca-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: s3-roots
      - name: signing-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: archive-backup-signing
      - name: client-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: archive-client
      - name: identity-secret
        secret:
          defaultMode: 292
          optional: true
          secretName: keys
status: {}
