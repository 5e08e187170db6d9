{{- with (.Values.metrics).dashboards }}
{{- if .enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "raftsman.fullname" $ }}-dashboards
  namespace: {{ default $.Release.Namespace .namespace }}
  labels:
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- include "raftsman.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{- ($.Files.Glob "monitoring/*.json").AsConfig | nindent 2 }}
{{- end }}
{{- end }}
