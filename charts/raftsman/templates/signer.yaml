{{- if and .Values.rbac.create (eq (include "raftsman.signer" .) "true") }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "raftsman.fullname" . }}-signer
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
rules:
{{ include "raftsman.signerRules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "raftsman.fullname" . }}-signer
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "raftsman.fullname" . }}-signer
subjects:
  - kind: ServiceAccount
    name: {{ include "raftsman.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
