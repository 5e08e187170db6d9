{{/* The name is never cut: two releases must not share a cluster or its backups. */}}
{{- define "raftcluster.name" -}}
{{- .Values.name | default (printf "%s-%s" .Release.Name (lower .Chart.Name)) -}}
{{- end -}}

{{- define "raftcluster.labels" -}}
app.kubernetes.io/name: raftcluster
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{/* The spec of the RaftCluster, with its templates expanded. */}}
{{- define "raftcluster.spec" -}}
{{- tpl (toYaml .Values.spec) . -}}
{{- end -}}
