# Adds permissions for RaftClusters to the default roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [raftsman.dev]
    resources: [raftclusters, raftclusters/scale, raftbackups, raftbackupschedules]
    verbs: [create, delete, deletecollection, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [raftsman.dev]
    resources: [raftclusters, raftclusters/status, raftclusters/scale, raftbackups, raftbackupschedules]
    verbs: [get, list, watch]
