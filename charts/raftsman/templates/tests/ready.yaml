# helm test: the operator answers through its Service that it is ready.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "raftsman.fullname" . }}-test-ready
  namespace: {{ .Release.Namespace }}
  {{- $own := dict "app.kubernetes.io/name" "raftsman-test" "app.kubernetes.io/instance" .Release.Name }}
  {{- $labels := dict "app.kubernetes.io/component" "test" "raftsman.dev/auxiliary" "test" }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- include "raftsman.metadata" (dict "top" . "own" $own "labels" $labels "annotations" $hook) | nindent 2 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- include "raftsman.podSecurityContext" . | nindent 4 }}
  containers:
    - name: ready
      image: {{ include "raftsman.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/raftsman-operator]
      args: [probe, "http://{{ include "raftsman.fullname" . }}.{{ .Release.Namespace }}.svc:8081/readyz", --timeout=30s]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {cpu: 500m, memory: 128Mi}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
