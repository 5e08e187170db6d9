{{- if and .Values.metrics.enabled .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "raftsman.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" . "labels" .Values.metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "raftsman.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      # The label namespace of a series is its RaftCluster's namespace, not the operator's.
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
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $reader }}
  namespace: {{ .Release.Namespace }}
  # Kubernetes deletes this Secret if it is created before its ServiceAccount.
  {{- $annotations := dict "kubernetes.io/service-account.name" $reader "argocd.argoproj.io/sync-wave" "1" }}
  {{- include "raftsman.metadata" (dict "top" . "annotations" $annotations) | nindent 2 }}
type: kubernetes.io/service-account-token
{{- end }}
{{- end }}
