{{- if .Values.rbac.create }}
{{- $top := . }}
{{- if .Values.watchNamespaces }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "raftsman.fullname" $top }}
  namespace: {{ . }}
  {{- include "raftsman.metadata" (dict "top" $top) | nindent 2 }}
rules:
{{ include "raftsman.clusterRules" $top }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "raftsman.fullname" $top }}
  namespace: {{ . }}
  {{- include "raftsman.metadata" (dict "top" $top) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "raftsman.fullname" $top }}
subjects:
  - kind: ServiceAccount
    name: {{ include "raftsman.serviceAccount" $top }}
    namespace: {{ $top.Release.Namespace }}
{{- end }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "raftsman.fullname" . }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
rules:
{{ include "raftsman.clusterRules" . }}
{{ include "raftsman.clusterScopedRules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "raftsman.fullname" . }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "raftsman.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "raftsman.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "raftsman.fullname" . }}-lease
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
rules:
{{ include "raftsman.ownRules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "raftsman.fullname" . }}-lease
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "raftsman.fullname" . }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ include "raftsman.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- if .Values.rbac.aggregate }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "raftsman.fullname" . }}-edit
  {{- $edit := dict "rbac.authorization.k8s.io/aggregate-to-edit" "true" "rbac.authorization.k8s.io/aggregate-to-admin" "true" }}
  {{- include "raftsman.metadata" (dict "top" . "labels" $edit) | nindent 2 }}
rules:
  - apiGroups: [raftsman.dev]
    resources: [raftclusters, raftclusters/scale, raftbackups, raftbackupschedules]
    verbs: [create, delete, deletecollection, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "raftsman.fullname" . }}-view
  {{- include "raftsman.metadata" (dict "top" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-view" "true")) | nindent 2 }}
rules:
  - apiGroups: [raftsman.dev]
    resources: [raftclusters, raftclusters/status, raftclusters/scale, raftbackups, raftbackupschedules]
    verbs: [get, list, watch]
{{- end }}
{{- end }}
