{{- with (.Values.metrics).dashboards }}
{{- if .enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "raftsman.fullname" $ }}-dashboards
  namespace: {{ default $.Release.Namespace .namespace }}
  {{- include "raftsman.metadata" (dict "top" $ "labels" .labels "annotations" .annotations) | nindent 2 }}
data:
  {{- ($.Files.Glob "monitoring/*.json").AsConfig | nindent 2 }}
{{- end }}
{{- end }}
