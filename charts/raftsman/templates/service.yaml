apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftsman.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
spec:
  selector:
    {{- include "raftsman.selector" . | nindent 4 }}
  ports:
    - name: health
      port: 8081
      targetPort: health
    {{- if .Values.metrics.enabled }}
    - name: metrics
      port: {{ .Values.metrics.port }}
      targetPort: metrics
    {{- end }}
