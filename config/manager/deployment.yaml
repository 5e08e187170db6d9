apiVersion: apps/v1
kind: Deployment
metadata:
  name: raftsman-operator
  namespace: raftsman-system
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: raftsman
      app.kubernetes.io/instance: raftsman
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: raftsman
        app.kubernetes.io/instance: raftsman
        app.kubernetes.io/component: operator
        raftsman.dev/auxiliary: operator
      annotations:
        # The default image of the members: see kustomizeconfig.yaml.
        raftsman.dev/member-image: localhost/raftsman:latest
    spec:
      serviceAccountName: raftsman-operator
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 15
      containers:
        - name: operator
          image: localhost/raftsman:latest
          imagePullPolicy: IfNotPresent
          command: [/raftsman-operator]
          args:
            - --leader-elect
            - --network-policies
            - --health-address=:8081
            - --metrics-address=:8080
          env:
            - name: RAFTSMAN_MEMBER_IMAGE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['raftsman.dev/member-image']
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: health
              containerPort: 8081
            - name: metrics
              containerPort: 8080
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
            requests:
              cpu: 50m
              memory: 64Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
