# Scrapes the cluster of production.yaml, and needs the CRDs of the Prometheus operator. In the chart
# raftcluster, podMonitor.enabled stands for this file. Omit it if the operator's chart has
# metrics.podMonitor.enabled, which covers all clusters: see docs/guides/monitoring.md.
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
        # This name is valid in every namespace.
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
