{{- with (.Values.metrics).prometheusRule }}
{{- if .enabled }}
{{- $options := . }}
{{- $groups := list }}
{{- $known := list }}
{{- range ($.Files.Get "monitoring/alerts.yaml" | fromYaml).groups }}
  {{- $rules := list }}
  {{- range .rules }}
    {{- $known = append $known .alert }}
    {{- if not (has .alert $options.disabled) }}
      {{- if $options.runbookURL }}
        {{- $_ := set .annotations "runbook_url" (printf "%s#%s" $options.runbookURL (lower .alert)) }}
      {{- end }}
      {{- $_ := set . "labels" (merge (dict) .labels $options.alertLabels) }}
      {{- $rules = append $rules . }}
    {{- end }}
  {{- end }}
  {{- if $rules }}
    {{- $groups = append $groups (dict "name" .name "rules" $rules) }}
  {{- end }}
{{- end }}
{{- range .disabled }}
  {{- if not (has . $known) }}
    {{- fail (printf "metrics.prometheusRule.disabled names the unknown alert %s: choose from %s" . (join ", " $known)) }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "raftsman.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" $ "labels" .labels) | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
