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
{{- $labels := include "raftcluster.withoutNulls" .labels | fromJson -}}
{{- $annotations := include "raftcluster.withoutNulls" .annotations | fromJson -}}
labels:
  {{- merge (include "raftcluster.labels" .top | fromYaml) $labels ($common.labels | default dict) | toYaml | nindent 2 }}
{{- with merge $annotations ($common.annotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A dict as JSON, without the entries that a later values file has set to null. The dict itself may be null. */}}
{{- define "raftcluster.withoutNulls" -}}
{{- $kept := dict -}}
{{- range $key, $value := . -}}
  {{- if not (kindIs "invalid" $value) -}}
    {{- $_ := set $kept $key $value -}}
  {{- end -}}
{{- end -}}
{{- toJson $kept -}}
{{- end -}}

{{/* The spec of the RaftCluster, with its templates expanded. */}}
{{- define "raftcluster.spec" -}}
{{- $spec := include "raftcluster.expand" (list . .Values.spec) | fromJson -}}
{{- with $spec.image -}}
{{- $_ := set $spec "image" (include "raftcluster.inRegistry" (list $ .)) -}}
{{- end -}}
{{- toYaml $spec -}}
{{- end -}}

{{/*
A value as JSON with its templates expanded, from a list of the top context and the value. Other programs have templates with the
same braces, so a string is expanded only if it uses one of Helm's objects or include, or quotes braces:

  {{ .Release.Name }}-tls                        shop-tls
  {{ with secret "x" }}{{ .Data.a }}{{ end }}    unchanged, for Vault

A field that is null is left out. A later values file removes a field in this way, but Helm itself drops the null only if the
chart has a default for the field.
*/}}
{{- define "raftcluster.expand" -}}
{{- $top := index . 0 -}}
{{- $value := index . 1 -}}
{{- $usesHelm := `\{\{([^}]*[^\w})])?(\.(Release|Values|Chart|Capabilities|Files|Template)\b|include\s+["(])|\{\{-?\s*["\x60]\{\{` -}}
{{- $parts := list -}}
{{- if kindIs "map" $value -}}
  {{- range $key, $field := $value -}}
    {{- if not (kindIs "invalid" $field) -}}
      {{- $name := include "raftcluster.expand" (list $top $key) -}}
      {{- $parts = append $parts (printf "%s:%s" $name (include "raftcluster.expand" (list $top $field))) -}}
    {{- end -}}
  {{- end -}}
  {{- printf "{%s}" (join "," $parts) -}}
{{- else if kindIs "slice" $value -}}
  {{- range $element := $value -}}
    {{- $parts = append $parts (include "raftcluster.expand" (list $top $element)) -}}
  {{- end -}}
  {{- printf "[%s]" (join "," $parts) -}}
{{- else if regexMatch $usesHelm (toString $value) -}}
  {{- tpl $value $top | toJson -}}
{{- else -}}
  {{- toJson $value -}}
{{- end -}}
{{- end -}}

{{/*
An image in the registry global.imageRegistry, if that is set, from a list of the top context and the image. As for a container
runtime, the first part of a name is a registry if it has a dot or a port, or is localhost.
*/}}
{{- define "raftcluster.inRegistry" -}}
{{- $image := index . 1 -}}
{{- with ((index . 0).Values.global).imageRegistry -}}
{{- printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $image "") -}}
{{- else -}}
{{- $image -}}
{{- end -}}
{{- end -}}
