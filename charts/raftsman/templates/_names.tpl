{{- define "raftsman.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 53 | trimSuffix "-" -}}
{{- end -}}

{{- define "raftsman.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 53 | trimSuffix "-" -}}
{{- else -}}
{{- $name := include "raftsman.name" . -}}
{{- if contains $name .Release.Name -}}
{{- .Release.Name | trunc 53 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 53 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "raftsman.serviceAccount" -}}
{{- if .Values.serviceAccount.name -}}
{{- .Values.serviceAccount.name -}}
{{- else if .Values.serviceAccount.create -}}
{{- include "raftsman.fullname" . -}}
{{- else -}}
default
{{- end -}}
{{- end -}}

{{- define "raftsman.image" -}}
{{- $ask := "this chart names no image: add --set image.repository=REGISTRY/REPOSITORY (docs/guides/install.md shows how to build the image)" -}}
{{- $repository := include "raftsman.inRegistry" (list . (required $ask .Values.image.repository)) -}}
{{- $tag := default .Chart.AppVersion .Values.image.tag -}}
{{- printf "%s:%s" $repository $tag -}}
{{- with .Values.image.digest -}}
{{- /* A digest overrides the tag. With the digest of a release, another tag would still run that release. */ -}}
{{- $released := index $.Chart.Annotations "raftsman.dev/image" -}}
{{- if and (hasSuffix . $released) (not (hasSuffix (printf ":%s@%s" $tag .) $released)) -}}
{{- fail (printf "image.tag is %s, but image.digest still pins %s: set image.digest to the digest of your image, or to an empty string" $tag $released) -}}
{{- end -}}
@{{ . }}
{{- end -}}
{{- end -}}

{{/*
An image in the registry global.imageRegistry, if that is set, from a list of the top context and the image. As for a container
runtime, the first part of a name is a registry if it has a dot or a port, or is localhost.
*/}}
{{- define "raftsman.inRegistry" -}}
{{- $image := index . 1 -}}
{{- with ((index . 0).Values.global).imageRegistry -}}
{{- printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $image "") -}}
{{- else -}}
{{- $image -}}
{{- end -}}
{{- end -}}

{{/*
OpenShift assigns the IDs and rejects the chart's default, so that default is left out there. Users could not reliably remove it
themselves, because some Helm versions ignore a null for a value of a subchart.
*/}}
{{- define "raftsman.podSecurityContext" -}}
{{- $context := .Values.podSecurityContext | default dict -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- range $id := list "runAsUser" "runAsGroup" "fsGroup" -}}
{{- if eq (get $context $id | int64) 65532 -}}
{{- $context = omit $context $id -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $context -}}
{{- end -}}

{{- define "raftsman.selector" -}}
app.kubernetes.io/name: raftsman
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{- define "raftsman.labels" -}}
{{ include "raftsman.selector" . }}
app.kubernetes.io/part-of: raftsman
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{/*
The labels and annotations of an object come from the chart, the arguments and commonMetadata. Earlier ones take
precedence. The argument is a dict of top, and optionally labels and annotations. With own, these labels replace the chart's.
*/}}
{{- define "raftsman.metadata" -}}
{{- $common := .top.Values.commonMetadata | default dict -}}
{{- $own := hasKey . "own" | ternary .own (include "raftsman.labels" .top | fromYaml) -}}
{{- with merge (dict) $own (.labels | default dict) ($common.labels | default dict) -}}
labels:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with merge (dict) (.annotations | default dict) ($common.annotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Whether the operator is the signer of Pod certificates: true or false. After helm upgrade --reuse-values the value may be missing. */}}
{{- define "raftsman.signer" -}}
{{- $enabled := (.Values.signer).enabled -}}
{{- if kindIs "bool" $enabled }}{{ $enabled }}{{ else }}{{ empty .Values.watchNamespaces }}{{ end -}}
{{- end -}}
