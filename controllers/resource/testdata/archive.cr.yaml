apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: archive
  namespace: default
  uid: 00000000-0000-0000-0000-000000000003
spec:
  replicas: 3
  electionTimeout: 1s
  heartbeatInterval: 100ms
  storage:
    size: 1Gi
  resources:
    limits: {memory: 2Gi}
  serviceAccountName: cloud-identity
  podTemplate:
    metadata:
      labels: {team: blue}
    spec:
      priorityClassName: high
      nodeSelector: {pool: storage}
      containers:
        - name: logs
          image: logs
          volumeMounts: [{name: buffer, mountPath: /buffer}]
        - name: member
          env: [{name: HTTPS_PROXY, value: "http://proxy:3128"}]
          volumeMounts: [{name: token, mountPath: /token}]
      volumes:
        - {name: buffer, emptyDir: {}}
        - {name: token, secret: {secretName: token}}
  jobPodTemplate:
    metadata:
      annotations: {sidecar.istio.io/inject: "false"}
    spec:
      nodeSelector: {pool: batch}
      containers:
        - name: raftsman
          imagePullPolicy: Always
  backup:
    archive: {interval: 5s}
    encryption:
      recipients: [age1first, age1second]
      identitySecretName: keys
    target:
      s3:
        bucket: backups
        prefix: team/blue
        endpoint: https://s3.example:9000
        region: eu-1
        pathStyle: true
        credentialsSecretName: s3
        caSecretName: s3-ca
        objectLock: {mode: Compliance, retention: 720h}
        serverSideEncryption: {algorithm: "aws:kms", kmsKeyID: "arn:aws:kms:eu-1:111122223333:key/backups"}
  bootstrap:
    restore:
      from:
        volume: {claimName: old-backups, path: team/blue}
      time: "2026-12-24T14:05:00Z"
      identitySecretName: keys
      branch: 00000000000000c1-2
      timeout: 10m
      publicKeys:
      - MCowBQYDK2VwAyEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
      - MCowBQYDK2VwAyEABBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA=
status:
  signing: {publicKey: MCowBQYDK2VwAyEACCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCA=}
  clusterID: 00000000000000c2
  abandonedClusterIDs: [00000000000000c0, 00000000000000c1]
  tls: {clients: Require}
  members: [{name: archive-0}, {name: archive-1}]
  recovery:
    survivor: archive-1
    survivorID: 00000000000000a1
    newClusterID: 00000000000000c3
