{{- if .Values.password }}
apiVersion: v1
kind: Secret
metadata: {name: {{ .Release.Name }}-login}
stringData: {password: {{ .Values.password }}, root: of-root}
---
{{- end }}
apiVersion: v1
kind: Pod
metadata:
  # A new password makes a new Pod, because variables are read at the start.
  name: {{ .Release.Name }}-{{ .Values.password | default "app" }}
spec:
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
  terminationGracePeriodSeconds: 1
  containers:
    - name: app
      image: {{ .Values.image }}
      imagePullPolicy: Never
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: etcd, mountPath: /etcd, readOnly: true}]
  {{- if .Values.password }}
      env:
        - name: PASSWORD
          valueFrom: {secretKeyRef: {name: {{ .Release.Name }}-login, key: password}}
        - {name: ETCDCTL_USER, value: "shop:$(PASSWORD)"}
  volumes:
    - name: etcd
      secret: {secretName: {{ .Release.Name }}-etcd-metrics, items: [{key: ca.crt, path: ca.crt}]}
  {{- else }}
  volumes:
    - name: etcd
      secret: {secretName: {{ .Release.Name }}-etcd-tls}
  {{- end }}
