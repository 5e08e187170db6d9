apiVersion: v2
name: raftsman
description: Kubernetes operator for Raftsman, a Raft-replicated key-value store with the etcd v3 API.
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.30.0-0"
keywords: [raft, etcd, key-value, operator]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/crds: |
    - kind: RaftCluster
      version: v1beta1
      name: raftclusters.raftsman.dev
      displayName: RaftCluster
      description: A replicated key-value store with the etcd v3 API.
    - kind: RaftBackup
      version: v1beta1
      name: raftbackups.raftsman.dev
      displayName: RaftBackup
      description: One backup of a RaftCluster.
    - kind: RaftBackupSchedule
      version: v1beta1
      name: raftbackupschedules.raftsman.dev
      displayName: RaftBackupSchedule
      description: Regular backups of a RaftCluster, and the deletion of old ones.
