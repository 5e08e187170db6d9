apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: archive
  namespace: default
  uid: 00000000-0000-0000-0000-000000000003
spec:
  replicas: 3
  imagePullPolicy: IfNotPresent
  electionTimeout: 1s
  heartbeatInterval: 100ms
  terminationGracePeriodSeconds: 30
  storage:
    size: 1Gi
  resources:
    limits: {memory: 2Gi}
  labels: {team: blue}
  priorityClassName: high
  archive:
    intervalSeconds: 5
    recipients: [age1first, age1second]
    target:
      s3:
        bucket: backups
        prefix: team/blue
        endpoint: https://s3.example:9000
        region: eu-1
        pathStyle: true
        credentialsSecret: s3
        caSecret: s3-roots
        objectLock: {mode: Compliance, days: 30}
  restore:
    from:
      volume: {claimName: old-backups, path: team/blue}
    time: "2026-12-24T14:05:00Z"
    identitySecret: keys
    branch: 00000000000000c1-2
    deadlineSeconds: 600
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
