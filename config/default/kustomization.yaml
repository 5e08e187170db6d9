# The operator with its CRDs and roles. The image is a placeholder. Specify yours with `make deploy IMG=...`, or in an
# overlay. Both also set the default image of the members:
#
#   images:
#     - name: localhost/raftsman
#       newName: registry.example/raftsman
#       newTag: VERSION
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
