#!/usr/bin/env bash
# Renders config/default with the given image into one file: hack/scripts/manifest.sh IMAGE FILE. It sets the image in a temporary
# copy of config.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -eq 2 ] || { echo "usage: hack/scripts/manifest.sh REPOSITORY:TAG FILE" >&2; exit 2; }
image=$1 file=$2
case ${image##*/} in
  "") echo "hack/scripts/manifest.sh: no image: set IMG=REPOSITORY:TAG to one that your cluster can pull" >&2; exit 2 ;;
  *:*) ;;
  *) echo "hack/scripts/manifest.sh: invalid image $image: use the form REPOSITORY:TAG" >&2; exit 2 ;;
esac
kubectl=$(command -v kubectl) || kubectl=$(go run -C hack/devcluster . tool kubectl)
top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT
cp -r config "$top/config"
cat >> "$top/config/default/kustomization.yaml" <<END
patches:
  - target: {kind: Deployment, name: raftsman-operator}
    patch: '[{"op": "add", "path": "/spec/template/spec/containers/0/image", "value": "$image"}]'
END
mkdir -p "$(dirname "$file")"
"$kubectl" kustomize "$top/config/default" > "$file.new"
mv "$file.new" "$file"
echo "wrote $file with image $image"
