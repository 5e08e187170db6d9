apiVersion: v2
name: raftcluster
description: A Raftsman cluster, a replicated key-value store with the etcd v3 API, with its backups. Needs the Raftsman operator.
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.30.0-0"
keywords: [raft, etcd, key-value]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
