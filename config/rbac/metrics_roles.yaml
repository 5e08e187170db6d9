# Lets the operator check the tokens of requests for its metrics.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-operator-metrics-auth
rules:
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: raftsman-operator-metrics-auth
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: raftsman-operator-metrics-auth
subjects:
  - kind: ServiceAccount
    name: raftsman-operator
    namespace: raftsman-system
---
# Bind this role to the ServiceAccount that reads the operator's metrics.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: raftsman-operator-metrics-reader
rules:
  - nonResourceURLs: [/metrics]
    verbs: [get]
