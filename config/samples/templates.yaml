# A cluster that uses all five templates. Each template has the same structure as the object that it customizes.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: adapted
spec:
  storage:
    size: 20Gi
    storageClassName: fast
    claimTemplate:
      metadata:
        labels: {snapshots: daily}
  podTemplate:
    metadata:
      labels: {team: platform}
    spec:
      priorityClassName: high
      nodeSelector: {pool: storage}
      containers:
        # The operator fills in the rest of this container. Any additional containers run as sidecars.
        - name: member
          env:
            - {name: GOMAXPROCS, value: "4"}
  # Backup, restore and recovery Jobs inherit podTemplate. Use jobPodTemplate to override the inherited settings.
  jobPodTemplate:
    metadata:
      annotations: {sidecar.istio.io/inject: "false"}
  serviceTemplate:
    spec:
      type: LoadBalancer
      externalTrafficPolicy: Local
  # To use an existing ServiceAccount, set serviceAccountName instead.
  serviceAccountTemplate:
    metadata:
      annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/backups"}
