{{- if and .Values.enabled (or .Values.spec.image .Values.test.image) }}
{{- $name := include "raftcluster.name" . }}
{{- $spec := include "raftcluster.spec" . | fromYaml }}
{{- $pod := ($spec.podTemplate).spec | default dict }}
{{- $image := $spec.image | default (include "raftcluster.inRegistry" (list . .Values.test.image)) }}
# helm test: a quorum serves, and all members are healthy. The certificate gives no access to keys.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test-status
  namespace: {{ .Release.Namespace }}
  {{- $labels := dict "app.kubernetes.io/component" "test" "raftsman.dev/auxiliary" "test" "raftsman.dev/job-of" $name }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- include "raftcluster.metadata" (dict "top" . "labels" $labels "annotations" $hook) | nindent 2 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  # Services and disruption budgets ignore a Pod that is not ready.
  readinessGates: [{conditionType: raftsman.dev/never-ready}]
  # The members' account has their pull secrets.
  serviceAccountName: {{ $spec.serviceAccountName | default (printf "%s-member" $name) }}
  {{- with pick $pod "imagePullSecrets" "nodeSelector" "tolerations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: status
      image: {{ $image | quote }}
      imagePullPolicy: IfNotPresent
      args:
        - status
        - --endpoints=https://{{ $name }}-0.{{ $name }}-peer.{{ .Release.Namespace }}.svc:2381
        - --cacert=/certs/ca.crt
        - --cert=/certs/tls.crt
        - --key=/certs/tls.key
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {cpu: 500m, memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: certs, mountPath: /certs, readOnly: true}
  volumes:
    - name: certs
      secret: {secretName: {{ $name }}-metrics}
{{- end }}
