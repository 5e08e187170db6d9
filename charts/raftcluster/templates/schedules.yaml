{{- if .Values.enabled }}
{{- $cluster := include "raftcluster.name" . }}
{{- range $name, $spec := include "raftcluster.withoutNulls" .Values.schedules | fromJson }}
{{- if not (or $.Values.spec.backup ($spec.backup).target) }}
{{- fail (printf "the schedule %s has no target: set spec.backup.target" $name) }}
{{- end }}
{{- if not (or $.Values.spec.backup $.Values.spec.bootstrap) }}
{{- fail (printf "after a disaster the cluster would begin empty beside the backups of the schedule %s: set spec.backup, or spec.bootstrap" $name) }}
{{- end }}
---
apiVersion: raftsman.dev/v1beta1
kind: RaftBackupSchedule
metadata:
  name: {{ include "raftcluster.fit" (list (printf "%s-%s" $cluster $name) 63) }}
  namespace: {{ $.Release.Namespace }}
  {{- include "raftcluster.metadata" (dict "top" $ "labels" $.Values.labels) | nindent 2 }}
spec:
  {{- $expanded := include "raftcluster.expand" (list $ $spec) | fromJson }}
  {{- merge (dict "backup" (dict "clusterName" $cluster)) $expanded | toYaml | nindent 2 }}
{{- end }}
{{- end }}
