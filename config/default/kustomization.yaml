# The operator with its CRD and roles. It names no image, so kustomize rejects it as it is. To render it with yours:
#   make release RUN=manifest IMG=REGISTRY/REPOSITORY:TAG
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../manager
  - ../crd
  - ../rbac
labels:
  - pairs:
      app.kubernetes.io/part-of: raftsman
      app.kubernetes.io/managed-by: kustomize
replacements:
  - source:
      kind: Deployment
      name: raftsman-operator
      fieldPath: spec.template.spec.containers.[name=operator].image
    targets:
      - select:
          kind: Deployment
          name: raftsman-operator
        fieldPaths:
          - spec.template.spec.containers.[name=operator].env.[name=RAFTSMAN_MEMBER_IMAGE].value
