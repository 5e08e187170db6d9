{{/*
A valid name of at most some characters, from a list of the wanted name and that number. A name that has to change ends with a hash
of the wanted one: two releases must not share a cluster or its backups. For the same reason the result must never change.
*/}}
{{- define "raftcluster.fit" -}}
{{- $wanted := index . 0 -}}
{{- $most := index . 1 -}}
{{- $valid := regexReplaceAll "^[^a-z]" (regexReplaceAll "[^a-z0-9]" $wanted "-") "r${0}" -}}
{{- if and (eq $valid $wanted) (le (len $wanted) $most) -}}
{{- $wanted -}}
{{- else -}}
{{- printf "%s-%.8s" ($valid | trunc (sub $most 9 | int) | trimAll "-") (sha256sum $wanted) -}}
{{- end -}}
{{- end -}}

{{- define "raftcluster.name" -}}
{{- .Values.name | default (include "raftcluster.fit" (list (printf "%s-%s" .Release.Name (lower .Chart.Name)) 45)) -}}
{{- end -}}

{{- define "raftcluster.labels" -}}
app.kubernetes.io/name: raftcluster
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{/*
The labels and annotations of an object come from the chart, the arguments and spec.commonMetadata. Earlier ones take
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
