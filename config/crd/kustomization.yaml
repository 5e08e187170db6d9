apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - bases/raftsman.dev_raftclusters.yaml
  - bases/raftsman.dev_raftbackups.yaml
  - bases/raftsman.dev_raftbackupschedules.yaml
# If the CRD is removed from the source of a GitOps tool, the tool must not delete it, and with it every RaftCluster.
commonAnnotations:
  argocd.argoproj.io/sync-options: Prune=false,Delete=false
  kustomize.toolkit.fluxcd.io/prune: disabled
