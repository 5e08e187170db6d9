# A cluster that archives all changes, and is backed up every night.
# It needs three Secrets: see docs/guides/disaster-recovery.md.
# Applied to an empty namespace, it restores its newest state. It begins empty only if it has never been backed up.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: shop
spec:
  replicas: 3
  backup:
    target:
      s3:
        bucket: backups
        region: eu-central-1
        credentialsSecretName: s3
    encryption:
      # Replace this with the public key that age-keygen prints.
      recipients: [age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq]
      identitySecretName: backup-identity
    signing:
      secretName: backup-signing
---
apiVersion: raftsman.dev/v1beta1
kind: RaftBackupSchedule
metadata:
  name: shop-nightly
spec:
  schedule: "30 2 * * *"
  keep:
    count: 14
    maxAge: 720h
  backup:
    clusterName: shop
    verify: true
