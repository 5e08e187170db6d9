{{- if .Values.enabled }}
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  name: {{ include "raftcluster.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- merge (include "raftcluster.labels" . | fromYaml) .Values.labels | toYaml | nindent 4 }}
  {{- with .Values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "raftcluster.spec" . | nindent 2 }}
{{- end }}
