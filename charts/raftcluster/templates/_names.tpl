{{/* The name is never cut: two releases must not share a cluster or its backups. */}}
{{- define "raftcluster.name" -}}
{{- .Values.name | default (printf "%s-%s" .Release.Name (lower .Chart.Name)) -}}
{{- end -}}

{{- define "raftcluster.labels" -}}
app.kubernetes.io/name: raftcluster
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{/*
The labels and annotations of an object: those of the chart, the given ones, and those of spec.commonMetadata. Earlier ones take
precedence. The argument is a dict of top, and optionally labels and annotations.
*/}}
{{- define "raftcluster.metadata" -}}
{{- $common := (include "raftcluster.spec" .top | fromYaml).commonMetadata | default dict -}}
labels:
  {{- merge (include "raftcluster.labels" .top | fromYaml) (.labels | default dict) ($common.labels | default dict) | toYaml | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) ($common.annotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The spec of the RaftCluster, with its templates expanded. */}}
{{- define "raftcluster.spec" -}}
{{- tpl (toYaml .Values.spec) . -}}
{{- end -}}
