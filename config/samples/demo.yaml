# A three-member demo cluster. To create it, run: kubectl apply -f config/samples/demo.yaml
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: demo
spec:
  replicas: 3
  storage:
    size: 1Gi
