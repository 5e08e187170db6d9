apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - service_account.yaml
  - metrics_roles.yaml
  - role.yaml
  - role_binding.yaml
  - signer_role.yaml
  - signer_role_binding.yaml
  - aggregate_roles.yaml
