# Without this binding the operator does not sign the certificates of Pods, and writes Secrets for spec.access instead.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: raftsman-operator-signer
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: raftsman-operator-signer
subjects:
  - kind: ServiceAccount
    name: raftsman-operator
    namespace: raftsman-system
