apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "raftsman.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "raftsman.metadata" (dict "top" .) | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "raftsman.selector" . | nindent 6 }}
  template:
    metadata:
      {{- $labels := merge (dict "raftsman.dev/auxiliary" "operator") (.Values.podLabels | default dict) }}
      {{- include "raftsman.metadata" (dict "top" . "labels" $labels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "raftsman.serviceAccount" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- include "raftsman.podSecurityContext" . | nindent 8 }}
      terminationGracePeriodSeconds: 15
      containers:
        - name: operator
          image: {{ include "raftsman.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/raftsman-operator]
          args:
            - --leader-elect
            - --lease-name={{ include "raftsman.fullname" . }}
            - --health-address=:8081
            - --metrics-address={{ if .Values.metrics.enabled }}:{{ .Values.metrics.port }}{{ else }}0{{ end }}
            {{- if .Values.metrics.insecure }}
            - --metrics-insecure
            {{- end }}
            {{- if .Values.metrics.tlsSecret }}
            - --metrics-cert-dir=/etc/raftsman/metrics
            {{- end }}
            {{- if .Values.operator.networkPolicies }}
            - --network-policies
            {{- end }}
            {{- if (.Values.metrics.podMonitor).enabled }}
            - --pod-monitors
            {{- with .Values.metrics.podMonitor.interval }}
            - --pod-monitor-interval={{ . }}
            {{- end }}
            {{- range $key, $value := .Values.metrics.podMonitor.labels }}
            - {{ printf "--pod-monitor-labels=%s=%s" $key $value | quote }}
            {{- end }}
            {{- with .Values.metrics.podMonitor.relabelings }}
            - {{ printf "--pod-monitor-relabelings=%s" (toJson .) | quote }}
            {{- end }}
            {{- end }}
            {{- with .Values.commonMetadata }}
            {{- if or .labels .annotations }}
            - {{ printf "--common-metadata=%s" (toJson .) | quote }}
            {{- end }}
            {{- end }}
            - --concurrency={{ .Values.operator.concurrency }}
            - --log-level={{ .Values.operator.logLevel }}
            - --poll-interval={{ .Values.operator.pollInterval }}
            - --signer={{ include "raftsman.signer" . }}
            {{- with .Values.imagePullSecrets }}
            - --member-image-pull-secrets={{ range $i, $s := . }}{{ if $i }},{{ end }}{{ $s.name }}{{ end }}
            {{- end }}
            {{- with .Values.watchNamespaces }}
            - --watch-namespaces={{ join "," . }}
            {{- end }}
            {{- range .Values.operator.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: RAFTSMAN_MEMBER_IMAGE
              value: {{ include "raftsman.image" . | quote }}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: health
              containerPort: 8081
            {{- if .Values.metrics.enabled }}
            - name: metrics
              containerPort: {{ .Values.metrics.port }}
            {{- end }}
          # On a busy node the operator responds slowly, and a restart would only add load. It is therefore restarted
          # only if it has not started after five minutes, or has not responded for two.
          startupProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
      {{- with .Values.metrics.tlsSecret }}
          volumeMounts:
            - {name: metrics-tls, mountPath: /etc/raftsman/metrics, readOnly: true}
      volumes:
        - name: metrics-tls
          secret: {secretName: {{ . | quote }}}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
