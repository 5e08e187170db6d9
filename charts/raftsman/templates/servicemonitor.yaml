{{- if and .Values.metrics.enabled .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "raftsman.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- with .Values.metrics.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- include "raftsman.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "raftsman.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      # The label namespace of a series is that of its RaftCluster, not that of the operator.
      honorLabels: true
      interval: {{ .Values.metrics.serviceMonitor.interval }}
{{- if not .Values.metrics.insecure }}
{{- $reader := printf "%s-metrics-reader" (include "raftsman.fullname" .) }}
      scheme: https
      authorization:
        credentials: {name: {{ $reader }}, key: token}
      tlsConfig:
        {{- if .Values.metrics.tlsSecret }}
        serverName: {{ include "raftsman.fullname" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ .Values.metrics.tlsSecret | quote }}, key: ca.crt}
        {{- else }}
        insecureSkipVerify: true
        {{- end }}
---
# Prometheus sends the token of this account, which can read only metrics, instead of its own.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $reader }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "raftsman.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $reader }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "raftsman.labels" . | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: {{ $reader }}
    # Kubernetes deletes this Secret if it is created before its ServiceAccount.
    argocd.argoproj.io/sync-wave: "1"
type: kubernetes.io/service-account-token
{{- end }}
{{- end }}
