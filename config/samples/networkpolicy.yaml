# A cluster that only chosen Pods can connect to. The operator creates the NetworkPolicy private-member for it, which also admits
# the other members and the operator. It has an effect only if the network plugin enforces policies.
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: private
spec:
  replicas: 3
  networkPolicy:
    clients:
      - podSelector:
          matchLabels: {app: shop}
    metrics:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
