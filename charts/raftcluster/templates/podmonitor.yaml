{{- if and .Values.enabled .Values.podMonitor.enabled }}
{{- $name := include "raftcluster.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftcluster.metadata" (dict "top" . "labels" .Values.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      raftsman.dev/cluster: {{ $name }}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      interval: {{ .Values.podMonitor.interval }}
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ $name }}-metrics, key: ca.crt}
        cert:
          secret: {name: {{ $name }}-metrics, key: tls.crt}
        keySecret: {name: {{ $name }}-metrics, key: tls.key}
      relabelings:
        - {action: replace, targetLabel: job, replacement: etcd/{{ .Release.Namespace }}/{{ $name }}}
        - {action: replace, targetLabel: name, replacement: {{ $name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
