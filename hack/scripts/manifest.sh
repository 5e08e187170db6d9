#!/usr/bin/env bash
# Renders config/default with the given image into one file: hack/scripts/manifest.sh IMAGE FILE. It sets the image in a temporary
# overlay.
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

# The image is NAME:TAG, NAME@DIGEST or NAME:TAG@DIGEST. NAME can contain the port of a registry.
IFS=@ read -r name digest <<< "$image"
tag=
if [[ ${name##*/} == *:* ]]; then
  tag=${name##*:}
  name=${name%:*}
fi
cat > "$top/kustomization.yaml" <<END
resources: [config/default]
images:
  - {name: localhost/raftsman, newName: "$name", newTag: "$tag", digest: "$digest"}
END

mkdir -p "$(dirname "$file")"
"$kubectl" kustomize "$top" > "$file.new"
mv "$file.new" "$file"
echo "wrote $file with image $image"
