# A PodMonitor for the cluster in production.yaml. Requires the Prometheus Operator CRDs. If you use the
# raftcluster chart, set podMonitor.enabled instead. You do not need this file if you set
# metrics.podMonitor.enabled in the operator chart, which covers all clusters. See docs/guides/monitoring.md.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: production
  labels: {team: platform}
spec:
  selector:
    matchLabels: {raftsman.dev/cluster: production}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      interval: 30s
      tlsConfig:
        # The server certificate is valid for this name regardless of the namespace.
        serverName: production
        ca:
          secret: {name: production-metrics, key: ca.crt}
        cert:
          secret: {name: production-metrics, key: tls.crt}
        keySecret: {name: production-metrics, key: tls.key}
      relabelings:
        - action: replace
          targetLabel: job
          sourceLabels: [__meta_kubernetes_namespace]
          replacement: etcd/$1/production
        - {action: replace, targetLabel: name, replacement: production}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
