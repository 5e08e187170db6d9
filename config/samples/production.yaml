# A cluster for production. Every field has a default; docs/api.md describes all fields.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: production
spec:
  replicas: 3
  # With a fixed image, an upgrade of the operator does not restart the members. Name your own registry.
  image: registry.example/raftsman:0.2.0
  storage:
    size: 20Gi
    retention:
      whenDeleted: Retain
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  # How long old revisions of changed and deleted keys are kept; one hour by default.
  autoCompaction:
    retention: 24h
  # For a kube-apiserver that uses this cluster as its store.
  watchProgressNotifyInterval: 5s
  # backup.yaml shows how to add backups, and templates.yaml how to adapt Pods, Service and claims to your platform.
