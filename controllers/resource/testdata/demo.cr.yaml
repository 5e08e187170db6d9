apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: demo
  namespace: default
  uid: 00000000-0000-0000-0000-000000000001
spec:
  replicas: 3
  electionTimeout: 1s
  heartbeatInterval: 100ms
  storage:
    size: 1Gi
    retention:
      whenDeleted: Retain
      whenScaled: Delete
