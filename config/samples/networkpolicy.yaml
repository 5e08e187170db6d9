# A cluster that accepts connections only from selected Pods. The operator creates a NetworkPolicy named
# private-member, which also allows traffic from the other members and from the operator. The policy takes
# effect only if your network plugin enforces NetworkPolicies.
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
