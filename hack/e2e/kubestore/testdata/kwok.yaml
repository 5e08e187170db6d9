# What kwok does in the place of the kubelets, besides renewing the nodes' Leases.

# A kubelet reports an unchanged status every five minutes. The delay is random, so that the reports are spread out.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: report-node}
spec:
  resourceRef: {apiGroup: v1, kind: Node}
  selector:
    matchExpressions:
      - {key: '.status.conditions[] | select(.type == "Ready").status', operator: In, values: ["True"]}
  delay: {durationMilliseconds: 1000, jitterDurationMilliseconds: 600000}
  next:
    statusTemplate: |
      conditions:
        - {type: Ready, status: "True", lastHeartbeatTime: "{{ Now }}"}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: start-node}
spec:
  resourceRef: {apiGroup: v1, kind: Node}
  selector:
    matchExpressions:
      - {key: '.status.conditions[] | select(.type == "Ready").status', operator: NotIn, values: ["True"]}
  next:
    statusTemplate: |
      conditions:
        - {type: Ready, status: "True", lastHeartbeatTime: "{{ Now }}", lastTransitionTime: "{{ Now }}"}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: start-pod}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
      - {key: '.status.conditions[] | select(.type == "Ready").status', operator: NotIn, values: ["True"]}
      - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
  next:
    statusTemplate: |
      phase: Running
      conditions:
        - {type: Ready, status: "True", lastTransitionTime: "{{ Now }}"}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: stop-pod}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
      - {key: .metadata.deletionTimestamp, operator: Exists}
  next: {delete: true}
