{{- if .Values.enabled }}
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: {{ include "raftcluster.name" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftcluster.metadata" (dict "top" . "labels" .Values.labels "annotations" .Values.annotations) | nindent 2 }}
spec:
  {{- include "raftcluster.spec" . | nindent 2 }}
{{- end }}
