# A cluster that is adapted to its platform. Each template has the form of the object that it customizes.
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
        # The operator completes this container. Further ones are sidecars.
        - name: member
          env:
            - {name: GOMAXPROCS, value: "4"}
  # Backups, restores and recoveries inherit podTemplate. This changes what they inherit.
  jobPodTemplate:
    metadata:
      annotations: {sidecar.istio.io/inject: "false"}
  serviceTemplate:
    spec:
      type: LoadBalancer
      externalTrafficPolicy: Local
  # For a ServiceAccount that exists already, set serviceAccountName instead.
  serviceAccountTemplate:
    metadata:
      annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/backups"}
