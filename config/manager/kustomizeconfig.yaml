# Makes `images:` also override the default image of the members, here and in every overlay.
#
# The image is in an annotation because a path cannot select one environment variable. A path to all variables would
# also affect the other Deployments of an overlay: it would turn DB_HOST=postgres into DB_HOST=postgres:17.
images:
  - kind: Deployment
    path: spec/template/metadata/annotations/raftsman.dev\/member-image
