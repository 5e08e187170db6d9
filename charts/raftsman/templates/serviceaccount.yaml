{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "raftsman.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" . "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
{{- end }}
