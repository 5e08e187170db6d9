apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - demo.yaml
  - production.yaml
  - backup.yaml
  - templates.yaml
  - networkpolicy.yaml
