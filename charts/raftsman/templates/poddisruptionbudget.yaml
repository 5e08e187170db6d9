{{- if (.Values.podDisruptionBudget).enabled }}
{{- $limit := pick .Values.podDisruptionBudget "minAvailable" "maxUnavailable" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "raftsman.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
spec:
  {{- $limit | default (dict "maxUnavailable" 1) | toYaml | nindent 2 }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "raftsman.selector" . | nindent 6 }}
{{- end }}
